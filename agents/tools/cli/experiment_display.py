"""Show how far a sweep, comparison or cross-validation is: live in a terminal, and as a line per run elsewhere."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Sequence
from typing import Annotated

import typer
from rich.console import Console, ConsoleOptions, RenderResult
from rich.live import Live

from fedbus.agents.core.schemas.counting import number_of
from fedbus.agents.tools.cli.console import errors, one_line
from fedbus.agents.tools.cli.interruption import Interruption
from fedbus.agents.tools.cli.run_options import print_notices
from fedbus.agents.tools.cli.terminal_layout import bar, clock, is_plain
from fedbus.agents.tools.experiments.execution import ExperimentProgress, RunDone, RunElsewhere, Step, simulate_runs
from fedbus.agents.tools.experiments.measures import FORMS, measures_of
from fedbus.agents.tools.experiments.planned_run import PlannedRun, notices_of
from fedbus.agents.tools.experiments.recordings import RunRecordings
from fedbus.bus.errors import FedbusError

BAR = 24
"""Characters of the progress bar."""
PER_SECOND = 4
"""How often the display is drawn again."""
SHOWN = 12
"""Running runs that are shown, so that the display fits into a small terminal."""


def _known(names: list[str] | None) -> list[str] | None:
    try:
        measures_of(names)
    except FedbusError as error:
        raise typer.BadParameter(f"{error.message}: {error.hint}") from None
    return names


MetricNames = Annotated[
    list[str] | None,
    typer.Option(
        "--metric",
        metavar="NAME",
        callback=_known,
        help=f"What to show: {FORMS}. Can be repeated. Default: the accuracy, and more if a class is rare.",
    ),
]
Central = Annotated[
    bool,
    typer.Option("--central", help="Add the baseline: the same model, trained on all users' examples in one place."),
]


def simulate_and_show(
    runs: Sequence[PlannedRun],
    recordings: RunRecordings,
    workers: int | None,
    summary: Callable[[ExperimentProgress], str],
    after_step: Callable[[ExperimentProgress], None] = lambda progress: None,
) -> tuple[ExperimentProgress, bool]:
    """Simulate runs and show their progress. Return the results, and whether Ctrl-C has ended the runs early.

    Args:
        summary: returns a text about the results so far, such as the best settings. It is called again only after a
            run has ended, because it can take long in a large sweep.
    """
    print_notices(notices_of(runs))
    display = ExperimentDisplay(runs, summary)
    live = Live(display, console=errors, refresh_per_second=PER_SECOND, transient=True)
    with Interruption() as interruption, live if errors.is_terminal and runs else contextlib.nullcontext():
        for step in simulate_runs(runs, recordings, workers, stop=interruption.is_noted):
            display.apply(step)
            after_step(display.progress)
    return display.progress, interruption.is_noted()


class ExperimentDisplay:
    """The progress of runs, for rich to draw. ``simulate_and_show`` explains the arguments."""

    def __init__(self, runs: Sequence[PlannedRun], summary: Callable[[ExperimentProgress], str]) -> None:
        self.progress = ExperimentProgress(runs)
        self._summary, self._began = summary, time.monotonic()
        self._summarised: tuple[int, str] = (0, "")
        """The number of ended runs at the last call of ``summary``, and its text."""

    def apply(self, step: Step) -> None:
        """Show a step."""
        self.progress.apply(step)
        if isinstance(step, RunElsewhere):
            errors.print(
                "another command simulates the same runs in this folder, so both share the work", soft_wrap=True
            )
        if isinstance(step, RunDone) and (step.problem or not errors.is_terminal):
            errors.print(self.progress.line(step), soft_wrap=True)

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        state = self.progress
        left = state.remaining_s(time.monotonic() - self._began)
        full, empty = bar(state.ended, state.total, BAR, plain=is_plain(options))
        parts = [f"{state.ended}/{state.total} runs", *([f"{clock(left)} left"] if left is not None else [])]
        if state.problems:
            parts.append(f"{len(state.problems)} failed")
        yield one_line((full, "green"), (empty, "dim"), f" {', '.join(parts)}")
        running = list(state.running.values())
        for each in running[:SHOWN]:
            score = "" if each.score is None else f", {each.score:.3f}"
            yield one_line(f"  {each.run.name}: round {each.round} of {each.run.config.rounds}{score}")
        if len(running) > SHOWN:
            yield one_line(f"  and {number_of(len(running) - SHOWN, 'runs')} more")
        if (ended := state.ended) != self._summarised[0]:
            self._summarised = ended, self._summary(state)
        if self._summarised[1]:
            yield one_line(self._summarised[1])
