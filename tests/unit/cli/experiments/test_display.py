"""The live display of a sweep or a comparison."""

from __future__ import annotations

import io

from rich.console import Console

from fedbus.cli.experiments.display import ExperimentDisplay
from fedbus.experiments.running.progress import ExperimentProgress, RunBegan, RunDone
from tests.unit.experiments.made_up import results, scores


def test_results_are_summarised_again_only_after_a_run_has_ended():
    first, second = results([None, None], seeds=2).sweep.runs
    calls = []

    def summary(state: ExperimentProgress) -> str:
        calls.append(state.ended)
        return f"{state.ended} so far"

    display = ExperimentDisplay([first, second], summary)

    def shown() -> str:
        console = Console(file=io.StringIO(), width=80)
        with console.capture() as capture:
            console.print(display)
            console.print(display)
        return capture.get()

    display.apply(RunBegan(first))
    assert "so far" not in shown()
    display.apply(RunDone(first, scores(0.5)))
    assert shown().count("1 so far") == 2
    display.apply(RunBegan(second))
    assert shown().count("1 so far") == 2
    display.apply(RunDone(second, None, "it failed"))
    assert shown().count("2 so far") == 2
    assert calls == [1, 2]
