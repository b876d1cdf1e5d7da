"""Read short summaries of runs from the bus.

They need only the events of runs and rounds, and not the many events of single tasks.
"""

from __future__ import annotations

from dataclasses import dataclass
from datetime import datetime

from fedbus.agents.core.schemas.events import (
    ModelEvaluated,
    ModelPublished,
    RoundFailed,
    RoundPlanned,
    RoundStarted,
    RunFinished,
    RunStarted,
)
from fedbus.agents.core.schemas.measures import ACCURACY
from fedbus.agents.core.views.best import name_of
from fedbus.agents.core.views.chance import NO_CLEAR_CHANGE
from fedbus.agents.core.views.metric import epsilon_text
from fedbus.agents.core.views.status import BEFORE_TRAINING, RunSummary
from fedbus.bus.interface import stored_events
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.subjects import events_of_type
from fedbus.cli.shared.bus_commands import reached
from fedbus.runs.lookup import find_run

SUMMARISED_EVENTS = (RunStarted, RoundStarted, RoundPlanned, RoundFailed, ModelPublished, ModelEvaluated, RunFinished)
"""Event types that ``update_summaries`` needs."""


@dataclass
class ListedRun(RunSummary):
    """The state of a run as the commands list it.

    ``RunSummary.fold`` keeps the status, the number of ``models`` and the newest ``score``. ``update_summaries`` keeps
    the attributes below.

    Attributes:
        code: the error code of the first failed round that the run could not survive.
        epsilon: the ε of differential privacy that the run has spent so far, if it adds noise.
        evaluator: the name of an evaluator of the user's own, if one scores the run.
    """

    started: RunStarted
    time: datetime
    rounds_started: int = 0
    code: str | None = None
    epsilon: float | None = None
    evaluator: str = ""

    @property
    def accuracy(self) -> float | None:
        """Accuracy or R² of the newest evaluated model."""
        return self.score.value if self.score else None

    @property
    def quality(self) -> str:
        """The main measure of its result as text for a list of runs, such as "74.2%", or an empty string."""
        if (result := self.result) is None:
            return ""
        metric = result.score.metric
        value = metric.of(result.score)
        return metric.text(value) if metric is ACCURACY else metric.named(value)

    @property
    def spent(self) -> str:
        """The ε so far as text. It is empty for a run without a privacy budget, and before the first model."""
        return epsilon_text(self.epsilon) if self.has.masks and self.models else ""

    def of_rounds(self, count: int) -> str:
        """Return a text such as "3/10", or only the count if the run has no last round."""
        return f"{count}/{self.rounds}" if self.started.config.planned_rounds else str(count)


def result_note(summary: ListedRun) -> str:
    """Say whose score a list shows, such as ``round 2, no clear change``, with the criterion unless that is shown."""
    result = summary.result
    if result is None or not summary.has.interim_models:
        return ""
    parts = [name_of(result.round) if result.round else "base"]
    if further := result.further_figure(summary.started.config.criterion):
        parts.append(further)
    elif result.change == "unclear":
        parts.append(NO_CLEAR_CHANGE)
    return ", ".join(parts)


async def read_summaries(run: str) -> list[ListedRun]:
    """Return the summary of the run with this name, or for ``*`` those of all runs, oldest first.

    Raises:
        RunUnknownError: the bus has no run of this name.
    """
    summaries: dict[str, ListedRun] = {}
    async with reached("cli") as bus:
        if run != "*":
            await find_run(bus, run)
        async for stored in stored_events(bus, [events_of_type(event.TYPE, run) for event in SUMMARISED_EVENTS]):
            update_summaries(summaries, stored)
        # The status of an open run also depends on its labelling. Those events are many, so finished runs skip them.
        for name in [name for name, summary in summaries.items() if summary.finished is None]:
            async for stored in stored_events(bus, [events_of_type(event.TYPE, name) for event in BEFORE_TRAINING]):
                update_summaries(summaries, stored)
    return list(summaries.values())


def update_summaries(summaries: dict[str, ListedRun], stored: Stored) -> None:
    """Apply an event to the summaries, which are stored by the name of the run."""
    data = stored.event.data
    if isinstance(data, RunStarted):
        summaries.setdefault(data.run, ListedRun(data, stored.time))
    if (summary := summaries.get(data.run)) is None:
        return
    summary.fold(stored)
    match data:
        case RoundStarted():
            summary.rounds_started += 1
        case ModelEvaluated():
            summary.evaluator = data.evaluator or ""
        case ModelPublished():
            summary.epsilon = data.privacy.epsilon if data.privacy else None
        # A run with the visitors of a website survives some failures: it drops the round and goes on.
        case RoundFailed() if not summary.has.survives(data.code):
            summary.code = summary.code or data.code
