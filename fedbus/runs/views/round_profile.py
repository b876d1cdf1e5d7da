"""Summarise where the time of one round went, for ``fedbus profile``."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from statistics import median

from fedbus.agents.core.schemas.events import AGGREGATOR, DISPATCHER, EVALUATOR, LABELLER, RoundPayload
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.payload import GATEWAY
from fedbus.runs.views.round import RoundView
from fedbus.runs.views.run import RunView
from fedbus.runs.views.steps import STEPS, StepName, TimedStep, round_steps, task_steps

AGENTS = (LABELLER, DISPATCHER, GATEWAY, AGGREGATOR, EVALUATOR)
"""The agents whose CPU time is reported, in this order."""


@dataclass(frozen=True)
class Phase:
    """The durations of one step over all tasks whose updates count, or of a step of the round itself.

    Attributes:
        tasks: the number of these tasks for which the step was measured, or 1 for a step of the round.
        began_s: when the first task began the step, in seconds since the start of the round.
        first_s: when the first task finished it.
        last_s: when the last task finished it.
        median_s: the median duration.
        slowest_s: the longest duration.
        total_s: the sum of all durations.
    """

    name: StepName
    tasks: int
    began_s: float
    first_s: float
    last_s: float
    median_s: float
    slowest_s: float
    total_s: float


@dataclass(frozen=True)
class Profile:
    """How long the steps of one round took, and how much CPU time each agent used.

    Attributes:
        seconds: the time from the start of the round to the end of its last step.
        tasks: the number of tasks whose updates count.
        phases: the steps in their usual order, without those that were not measured.
        cpu_s: seconds of CPU time by agent. Empty if the events do not state any.
    """

    run: str
    round: int
    seconds: float
    tasks: int
    phases: tuple[Phase, ...]
    cpu_s: dict[str, float]


def newest_complete(view: RunView) -> int | None:
    """Return the latest round with scores, or else the latest one with a model, or None."""
    for phase in ("evaluated", "published"):
        numbers = [number for number, round_ in view.rounds.items() if round_.phase == phase]
        if numbers:
            return max(numbers)
    return None


def profile_of(events: Sequence[Stored], view: RunView, number: int) -> Profile:
    """Return the profile of a round from the run's events and its view."""
    round_ = view.rounds[number]
    counted = [task for task in round_.tasks.values() if task.counts]
    steps = [*round_steps(round_), *(step for task in counted for step in task_steps(round_, task))]
    by_name = defaultdict[StepName, list[TimedStep]](list)
    for step in steps:
        by_name[step.name].append(step)
    return Profile(
        run=view.run,
        round=number,
        seconds=max((step.ended_s for step in steps), default=0.0),
        tasks=len(counted),
        phases=tuple(_phase(name, by_name[name]) for name in STEPS if name in by_name),
        cpu_s=_cpu_s(events, round_),
    )


def _phase(name: StepName, steps: Sequence[TimedStep]) -> Phase:
    durations = [step.ended_s - step.began_s for step in steps]
    ends = [step.ended_s for step in steps]
    return Phase(
        name=name,
        tasks=len(steps),
        began_s=min(step.began_s for step in steps),
        first_s=min(ends),
        last_s=max(ends),
        median_s=median(durations),
        slowest_s=max(durations),
        total_s=sum(durations),
    )


def _cpu_s(events: Iterable[Stored], round_: RoundView) -> dict[str, float]:
    """Return each agent's CPU time, summed over the events of the round and other events of the run during the round.

    An event states the CPU time that its agent used since its previous event, including other work.
    """
    spent_ms = Counter[str]()
    for stored in events:
        event = stored.event
        data = event.data
        if isinstance(data, RoundPayload):
            is_of_round = data.round == round_.number
        else:
            is_of_round = (
                round_.started_at is not None
                and round_.started_at <= stored.time
                and (round_.published_at is None or stored.time <= round_.published_at)
            )
        if is_of_round and event.cpums is not None:
            # The source begins with ``fedbus/AGENT``, and ``cpums`` is the CPU time in milliseconds.
            agent = event.source.removeprefix("fedbus/").partition("/")[0]
            spent_ms[agent] += event.cpums
    return {agent: spent_ms[agent] / 1000 for agent in AGENTS if agent in spent_ms}
