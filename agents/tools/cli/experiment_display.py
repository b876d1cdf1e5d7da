"""Show the progress of a sweep, comparison or cross-validation, live or as a line per run, and then its table."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Sequence
from typing import Annotated

import typer
from rich.cells import cell_len
from rich.console import Console, ConsoleOptions, RenderResult
from rich.live import Live

from fedbus.agents.core.schemas.counting import number_of
from fedbus.agents.tools.analysis.text_tables import TextTable, ruled_table
from fedbus.agents.tools.cli.console import console, errors, one_line, print_warnings
from fedbus.agents.tools.cli.interruption import Interruption
from fedbus.agents.tools.cli.run_options import print_notices
from fedbus.agents.tools.cli.terminal_layout import bar, clock, is_plain
from fedbus.agents.tools.experiments.execution import (
    ExperimentProgress,
    RunDone,
    RunElsewhere,
    RunProgress,
    simulate_runs,
)
from fedbus.agents.tools.experiments.measures import FORMS, measures_of
from fedbus.agents.tools.experiments.planned_run import PlannedRun, findings_of, notices_of
from fedbus.agents.tools.experiments.recordings import RunRecordings
from fedbus.bus.errors import FedbusError

BAR_WIDTH = 24
"""Characters of the progress bar."""
PER_SECOND = 4
"""How often the display is drawn again."""
SHOWN_RUNS = 12
"""Running runs that are shown, so that the display fits into a small terminal."""
HEADING, GAP = 12, 3
"""Characters after which a heading may wrap in a table that is too wide, and those between two columns."""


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
        help=f"What to show: {FORMS}. Can be repeated. Default: the accuracy, best_by, and more if a class is rare.",
    ),
]
Central = Annotated[
    bool,
    typer.Option("--central", help="Add the baseline: the same model, trained on all users' examples in one place."),
]


def print_table(table: TextTable) -> None:
    """Print a table without cutting any text. If it is too wide, wrap its headings, and then split its columns."""
    columns = list(zip(table.headings, *table.rows, strict=True))
    widths = [max(map(cell_len, column)) for column in columns]

    def fit(places: Sequence[int]) -> bool:
        return sum(widths[at] + GAP for at in places) - 1 <= console.width

    if not fit(range(len(columns))):
        widths = [
            min(width, max([HEADING, *map(cell_len, (*heading.split(), *cells))]))
            for width, (heading, *cells) in zip(widths, columns, strict=True)
        ]
    parts = [[*range(table.labels)]]
    for at in range(table.labels, len(columns)):
        if len(parts[-1]) > table.labels and not fit([*parts[-1], at]):
            parts.append([*range(table.labels)])
        parts[-1].append(at)
    for part in parts:
        headings, *rows = zip(*(columns[at] for at in part), strict=True)
        ruled = ruled_table(headings, rows, "<" * table.labels + ">")
        for at, column in zip(part, ruled.columns, strict=True):
            column.max_width, column.overflow = widths[at], "fold"
        console.print(ruled)
        if part is not parts[-1]:
            console.print()
    if table.caption:
        console.print(table.caption, style="dim italic")


def simulate_and_show(
    runs: Sequence[PlannedRun],
    recordings: RunRecordings,
    workers: int | None,
    summary: Callable[[ExperimentProgress], str],
    after_step: Callable[[ExperimentProgress], None] = lambda progress: None,
    cluster: str | None = None,
) -> tuple[ExperimentProgress, bool]:
    """Simulate runs and show their progress. Return the results, and whether Ctrl-C has ended the runs early.

    Args:
        summary: returns a text about the results so far, such as the best settings. It is called again only after a
            run has ended, because it can take long in a large sweep.
    """
    print_notices(notices_of(runs))
    display, findings = ExperimentDisplay(runs, summary), findings_of(runs)
    live = Live(display, console=errors, refresh_per_second=PER_SECOND, transient=True)
    with Interruption() as interruption, live if errors.is_terminal and runs else contextlib.nullcontext():
        for step in simulate_runs(runs, recordings, workers, stop=interruption.is_noted, cluster=cluster):
            display.apply(step)
            after_step(display.progress)
    print_warnings(findings)
    return display.progress, interruption.is_noted()


class ExperimentDisplay:
    """The progress of runs, for rich to draw. ``simulate_and_show`` explains the arguments."""

    def __init__(self, runs: Sequence[PlannedRun], summary: Callable[[ExperimentProgress], str]) -> None:
        self.progress = ExperimentProgress(runs)
        self._summary, self._began = summary, time.monotonic()
        self._summarised: tuple[int, str] = (0, "")
        """The number of ended runs at the last call of ``summary``, and its text."""

    def apply(self, step: RunProgress) -> None:
        """Show a step."""
        self.progress.apply(step)
        if isinstance(step, RunElsewhere):
            errors.print(
                "another command simulates the same runs in this folder, so both share the work", soft_wrap=True
            )
        if isinstance(step, RunDone) and (step.problem or not errors.is_terminal):
            # Many runs can fail with the same traceback. Print it whole only once.
            lines = self.progress.line(step).splitlines()
            is_known = [*self.progress.problems.values()].count(step.problem) > 1
            for line in [lines[0], *lines[1:][-1:]] if is_known else lines:
                errors.print(line, soft_wrap=True)

    def __rich_console__(self, _: Console, options: ConsoleOptions) -> RenderResult:
        state = self.progress
        left = state.remaining_s(time.monotonic() - self._began)
        full, empty = bar(state.ended, state.total, BAR_WIDTH, plain=is_plain(options))
        parts = [f"{state.ended}/{state.total} runs", *([f"{clock(left)} left"] if left is not None else [])]
        if state.problems:
            parts.append(f"{len(state.problems)} failed")
        yield one_line((full, "green"), (empty, "dim"), f" {', '.join(parts)}")
        running = list(state.running.values())
        for each in running[:SHOWN_RUNS]:
            score = "" if each.score is None else f", {each.score:.3f}"
            of_all = f" of {rounds}" if (rounds := each.run.config.planned_rounds) else ""
            yield one_line(f"  {each.run.name}: round {each.round}{of_all}{score}")
        if len(running) > SHOWN_RUNS:
            yield one_line(f"  and {number_of(len(running) - SHOWN_RUNS, 'runs')} more")
        if (ended := state.ended) != self._summarised[0]:
            self._summarised = ended, self._summary(state)
        if self._summarised[1]:
            yield one_line(self._summarised[1])
