"""Time a training step of the same models on every engine of fedbus and on other libraries.

`python -m benchmarks step` measures all contenders in turn: torch and the native engines in this process, and the
browser's engines, TensorFlow.js and jax-js in one Chromium. It aborts if a contender's losses or parameters differ from
torch's. The fastest step of each contender counts, or its fastest run of the whole default task. Contenders use one
thread unless their name contains another number.
"""

from __future__ import annotations

import argparse
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from typing import NamedTuple

from rich.console import Console
from rich.table import Table

from benchmarks.common import OUT, write
from benchmarks.steps.browser import ENGINES, GPU, PEERS, TAB, tab
from benchmarks.steps.cases import CASES, CNN, DEFAULT_TASK, SMALL_VIT
from benchmarks.steps.compare import TENSORFLOW, TENSORFLOW_SLOW, WASM, DisagreementError, Outcome, compare

SHORT = ("logistic regression", SMALL_VIT, DEFAULT_TASK)
TRAINING = "browser ort-training"
NATIVE = "native onnxruntime"


@dataclass(frozen=True)
class Goal:
    """Largest allowed ratio of the time of `ours` to that of the first measured contender in `reference`.

    With `only`, the goal applies to this model alone.
    """

    ours: str
    reference: tuple[str, ...]
    at_most: float
    only: str | None = None


GOALS = (
    Goal(WASM, (TRAINING,), 1.0),
    Goal(WASM, (TRAINING,), 1 / 1.3, only=DEFAULT_TASK),
    Goal(WASM, (NATIVE,), 2.5),
    Goal(WASM, (TENSORFLOW, TENSORFLOW_SLOW), 0.5),
    Goal(NATIVE, ("torch",), 1.0, only=CNN),
)


class Verdict(NamedTuple):
    """The measured ratio for a goal, and the largest allowed one."""

    ours: str
    reference: str
    ratio: float
    at_most: float

    @property
    def met(self) -> bool:
        """Whether the goal is met."""
        return self.ratio <= self.at_most


def verdicts(outcome: Outcome) -> Iterator[Verdict]:
    """Yield a verdict for each goal that applies to this model and whose contenders were measured."""
    times = outcome.times
    for goal in GOALS:
        reference = next((name for name in goal.reference if name in times), None)
        if reference and goal.ours in times and goal.only in (None, outcome.case):
            yield Verdict(goal.ours, reference, times[goal.ours] / times[reference], goal.at_most)


def show(outcome: Outcome) -> None:
    """Print the times of a model, its goals, and why some contenders were not measured."""
    console = Console()
    times = outcome.times
    table = Table("contender", "ms", "relative to torch", title=outcome.case)
    for name in sorted(times, key=times.__getitem__):
        table.add_row(name, f"{times[name]:.3g}", f"{times[name] / times['torch']:.2f}")
    goals = Table("ours / reference", "ratio", "at most", "met")
    for verdict in verdicts(outcome):
        goals.add_row(
            f"{verdict.ours} / {verdict.reference}",
            f"{verdict.ratio:.2f}",
            f"{verdict.at_most:.2f}",
            "yes" if verdict.met else "NO",
        )
    console.print(table, goals)
    for name, reason in outcome.reasons.items():
        console.print(f"not measured: {name}: {reason}", markup=False, highlight=False)


def _contains_any(name: str, parts: list[str]) -> bool:
    return any(part in name for part in parts)


def main() -> None:
    """Measure one model after the other. Exit with 1 if a contender's results differ from torch's."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    in_browser = (*ENGINES, *PEERS)
    parser.add_argument("--short", action="store_true", help=f"measure only {', '.join(SHORT)}, with at most 3 turns")
    parser.add_argument(
        "--models", nargs="+", metavar="NAME", help="measure only models whose name contains one of these"
    )
    parser.add_argument(
        "--browser", nargs="+", choices=in_browser, default=in_browser, help="contenders in the browser"
    )
    parser.add_argument("--turns", type=int, default=7, help="number of measurements of each contender")
    parser.add_argument("--threads", type=int, default=2, help="measure ort-wasm with this number of threads, too")
    parser.add_argument(
        "--gpu", choices=tuple(GPU), default="none", help="GPU of the browser; software emulates one slowly"
    )
    arguments = parser.parse_args()
    if not set(arguments.browser).isdisjoint(PEERS) and not (TAB / "node_modules").exists():
        subprocess.run(["npm", "ci", "--silent", "--no-audit", "--no-fund"], cwd=TAB, check=True)
    chosen = list(CASES)
    if arguments.short:
        chosen = [case for case in chosen if case.name in SHORT]
    if arguments.models:
        chosen = [case for case in chosen if _contains_any(case.name, arguments.models)]
    turns = min(arguments.turns, 3) if arguments.short else arguments.turns
    out = OUT / "steps"
    results = {}
    with tab(out, gpu=arguments.gpu) as page:
        for case in chosen:
            print(f"{case.name} ...", file=sys.stderr)
            try:
                outcome = compare(case, page, out, turns=turns, threads=arguments.threads, browser=arguments.browser)
            except DisagreementError as error:
                sys.exit(str(error))
            show(outcome)
            goals = [{**verdict._asdict(), "met": verdict.met} for verdict in verdicts(outcome)]
            results[outcome.case] = {"milliseconds": outcome.times, "cannot": outcome.reasons, "goals": goals}
            write("step", results)


if __name__ == "__main__":
    main()
