"""Show how far a sweep or a comparison is: live in a terminal, and as one line for each run elsewhere."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Sequence
from types import TracebackType

from rich.console import Console, ConsoleOptions, RenderResult
from rich.live import Live

from fedbus.agents.core.schemas.counting import number_of
from fedbus.agents.tools.cli.console import errors, one_line
from fedbus.agents.tools.cli.interruption import Interruption
from fedbus.agents.tools.cli.terminal_layout import bar, clock, is_plain
from fedbus.agents.tools.experiments.execution import RunDone, RunElsewhere, Step
from fedbus.agents.tools.experiments.planned_run import PlannedRun
from fedbus.agents.tools.experiments.progress import ExperimentProgress

BAR = 24
"""Characters of the progress bar."""
PER_SECOND = 4
"""How often the display is drawn again."""
SHOWN = 12
"""Running runs that are shown, so that the display fits into a small terminal."""


class ExperimentDisplay:
    """Shows the progress of runs, and notices Ctrl-C. Use it as a context manager.

    Args:
        summary: returns a text about the results so far, such as the best settings. It is called again only after a
            run has ended, because it can take long in a large sweep.

    Attributes:
        interruption: notes Ctrl-C. The steps that ``follow`` shows must end after it.
    """

    def __init__(self, runs: Sequence[PlannedRun], summary: Callable[[ExperimentProgress], str]) -> None:
        self.progress, self.interruption = ExperimentProgress(runs), Interruption()
        self._summary, self._began = summary, time.monotonic()
        self._summarised: tuple[int, str] = (0, "")
        """The number of ended runs at the last call of ``summary``, and its text."""
        self._live = Live(self, console=errors, refresh_per_second=PER_SECOND, transient=True)

    def __enter__(self) -> ExperimentDisplay:
        self.interruption.__enter__()
        if errors.is_terminal:
            self._live.start()
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, at: TracebackType | None) -> None:
        self._live.stop()
        self.interruption.__exit__(kind, error, at)

    def follow(self, steps: Iterable[Step], then: Callable[[ExperimentProgress], None] | None = None) -> bool:
        """Show all steps, and call ``then`` after each. Return whether Ctrl-C has ended them early."""
        for step in steps:
            self.apply(step)
            if then is not None:
                then(self.progress)
        return self.interruption.is_noted()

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
