"""Simulate the runs of a sweep, comparison or cross-validation with a display, and print their results.

A terminal gets a live bar with the running runs, and a log gets a line for each run that ends.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Sequence

from rich.cells import cell_len
from rich.console import Console, ConsoleOptions, RenderResult
from rich.live import Live

from fedbus.cli.shared.console import console, errors, one_line, print_warnings
from fedbus.cli.shared.interruption import Interruption
from fedbus.cli.shared.run_options import print_notices
from fedbus.cli.shared.terminal_layout import is_plain
from fedbus.cli.shared.terminal_text import bar, clock
from fedbus.data.wording import number_of
from fedbus.experiments.experiment_run import ExperimentRun
from fedbus.experiments.running.execution import simulate_runs
from fedbus.experiments.running.notices import findings_of, notices_of
from fedbus.experiments.running.progress import ExperimentProgress, RunDone, RunElsewhere, RunProgress
from fedbus.experiments.running.recordings import RunRecordings
from fedbus.result_tables.terminal import ruled_table
from fedbus.result_tables.text import TextTable

BAR_WIDTH = 24
"""Characters of the progress bar."""
PER_SECOND = 4
"""How often the display is drawn again."""
SHOWN_RUNS = 12
"""Running runs that are shown, so that the display fits into a small terminal."""
HEADING = 12
"""Characters after which a heading may wrap in a table that is too wide."""
GAP = 3
"""Characters between two columns."""


def simulate_and_show(
    runs: Sequence[ExperimentRun],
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
        after_step: called with the progress of all runs after each report of one.
        cluster: the address of a Dask scheduler whose workers simulate. By default, this machine does.
    """
    print_notices(notices_of(runs))
    display = ExperimentDisplay(runs, summary)
    # The warnings of the data checks are printed at the end, beside the results that they concern.
    findings = findings_of(runs)
    live = Live(display, console=errors, refresh_per_second=PER_SECOND, transient=True)
    is_live = errors.is_terminal and runs
    with Interruption() as interruption, live if is_live else contextlib.nullcontext():
        for step in simulate_runs(runs, recordings, workers, stop=interruption.is_noted, cluster=cluster):
            display.apply(step)
            after_step(display.progress)
    print_warnings(findings)
    return display.progress, interruption.is_noted()


class ExperimentDisplay:
    """The progress of runs, for rich to draw. ``simulate_and_show`` explains the arguments."""

    def __init__(self, runs: Sequence[ExperimentRun], summary: Callable[[ExperimentProgress], str]) -> None:
        self.progress = ExperimentProgress(runs)
        self._summary = summary
        self._began = time.monotonic()
        self._summary_text = ""
        self._summarised_runs = 0
        """The number of ended runs when ``_summary_text`` was computed."""

    def apply(self, step: RunProgress) -> None:
        """Record what a run has reported. Print a line if it has failed, or if it has ended and the output is a log."""
        self.progress.apply(step)
        if isinstance(step, RunElsewhere):
            errors.print(
                "another command simulates the same runs in this folder, so both share the work", soft_wrap=True
            )
        if isinstance(step, RunDone) and (step.problem or not errors.is_terminal):
            # Many runs can fail with the same traceback. Print it whole once, and then only its first and last line.
            lines = self.progress.line(step).splitlines()
            is_repeated = [*self.progress.problems.values()].count(step.problem) > 1
            if is_repeated:
                del lines[1:-1]
            for line in lines:
                errors.print(line, soft_wrap=True)

    def __rich_console__(self, _: Console, options: ConsoleOptions) -> RenderResult:
        state = self.progress
        left = state.remaining_s(time.monotonic() - self._began)
        full, empty = bar(state.ended, state.total, BAR_WIDTH, plain=is_plain(options))
        parts = [f"{state.ended}/{state.total} runs"]
        if left is not None:
            parts.append(f"{clock(left)} left")
        if state.problems:
            parts.append(f"{len(state.problems)} failed")
        yield one_line((full, "green"), (empty, "dim"), f" {', '.join(parts)}")
        running = list(state.running.values())
        for step in running[:SHOWN_RUNS]:
            score = "" if step.score is None else f", {step.score:.3f}"
            rounds = step.run.config.planned_rounds
            of_all = f" of {rounds}" if rounds else ""
            yield one_line(f"  {step.run.name}: round {step.round}{of_all}{score}")
        if len(running) > SHOWN_RUNS:
            yield one_line(f"  and {number_of(len(running) - SHOWN_RUNS, 'runs')} more")
        ended = state.ended
        if ended != self._summarised_runs:
            self._summary_text = self._summary(state)
            self._summarised_runs = ended
        if self._summary_text:
            yield one_line(self._summary_text)


def print_table(table: TextTable) -> None:
    """Print a table without cutting any text. If it is too wide, wrap its headings, and then split its columns."""
    columns = list(zip(table.headings, *table.rows, strict=True))
    widths = [max(map(cell_len, column)) for column in columns]

    def fit(indices: Sequence[int]) -> bool:
        # A column takes a space on each side and a divider, except that the last one has no divider.
        return sum(widths[index] + GAP for index in indices) - 1 <= console.width

    if not fit(range(len(columns))):
        widths = [min(width, _wrapped_width(column)) for width, column in zip(widths, columns, strict=True)]
    # Each part is printed as a table. It repeats the first ``table.labels`` columns, which name the rows, and has as
    # many further ones as fit, but at least one.
    parts = [[*range(table.labels)]]
    for index in range(table.labels, len(columns)):
        if len(parts[-1]) > table.labels and not fit([*parts[-1], index]):
            parts.append([*range(table.labels)])
        parts[-1].append(index)
    for part in parts:
        headings, *rows = zip(*(columns[index] for index in part), strict=True)
        ruled = ruled_table(headings, rows, "<" * table.labels + ">")
        for index, column in zip(part, ruled.columns, strict=True):
            column.max_width = widths[index]
            column.overflow = "fold"
        console.print(ruled)
        if part is not parts[-1]:
            console.print()
    if table.caption:
        console.print(table.caption, style="dim italic")


def _wrapped_width(column: Sequence[str]) -> int:
    """Return the width that a column needs if its heading, which is its first text, wraps between words."""
    heading, *cells = column
    return max([HEADING, *map(cell_len, heading.split()), *map(cell_len, cells)])
