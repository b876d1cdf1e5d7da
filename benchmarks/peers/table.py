"""Summarise a comparison: medians of each framework, ratios of fedbus to the others, and differences in accuracy."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass
from statistics import median

from rich import box
from rich.table import Table

from benchmarks.peers.runner import Usage
from benchmarks.peers.task import Rounds

OURS = "fedbus"
SIMULATED = "simulate"
"""``fedbus.simulate``. It is compared with the other frameworks' simulations."""


@dataclass(frozen=True)
class Result:
    """Medians of one framework: seconds, bytes, and accuracy (a fraction) before the first and after the last round.

    ``others_cores`` is the average number of cores that other processes used at the same time. ``arithmetic`` is as
    in ``Rounds``.
    """

    first_round_s: float
    later_round_s: float
    command_s: float
    cpu_s: float
    peak_bytes: float
    others_cores: float
    base_accuracy: float
    accuracy: float
    arithmetic: float | None = None


COSTS = ("first_round_s", "later_round_s", "command_s", "cpu_s", "peak_bytes")
HEADINGS = (
    "",
    "first round, s",
    "later rounds, s",
    "whole command, s",
    "CPU, s",
    "memory, MiB",
    "accuracy",
    "arithmetic",
)


def result_of(runs: Sequence[tuple[Usage, Rounds]]) -> Result:
    """Return the medians of a framework's runs. Each run must have at least two rounds."""
    shares = [rounds.arithmetic for _, rounds in runs if rounds.arithmetic is not None]
    return Result(
        first_round_s=median(rounds.seconds[0] for _, rounds in runs),
        later_round_s=median(median(rounds.seconds[1:]) for _, rounds in runs),
        command_s=median(usage.wall_s for usage, _ in runs),
        cpu_s=median(usage.cpu_s for usage, _ in runs),
        peak_bytes=median(usage.peak_bytes for usage, _ in runs),
        others_cores=median(usage.others_cores for usage, _ in runs),
        base_accuracy=median(rounds.accuracies[0] for _, rounds in runs),
        accuracy=median(rounds.accuracies[-1] for _, rounds in runs),
        arithmetic=median(shares) if shares else None,
    )


def ratios(results: Mapping[str, Result], ours: str = OURS) -> dict[str, dict[str, float]]:
    """Return the costs of ``ours`` divided by those of each other framework. Empty if it was not measured."""
    if ours not in results:
        return {}
    own = asdict(results[ours])
    return {
        name: {cost: own[cost] / asdict(result)[cost] for cost in COSTS}
        for name, result in results.items()
        if name not in (OURS, SIMULATED)
    }


def disagreement(results: Mapping[str, Result], tolerance: float) -> str:
    """Return a message if accuracies before or after training differ by more than the tolerance, else an empty text."""
    for when, field in (("before the first round", "base_accuracy"), ("after the last round", "accuracy")):
        accuracies = {name: asdict(result)[field] for name, result in results.items()}
        if max(accuracies.values()) - min(accuracies.values()) > tolerance + 1e-9:
            listed = ", ".join(f"{name} {value:.2%}" for name, value in accuracies.items())
            return f"accuracies {when} differ by more than {tolerance:.2%}: {listed}"
    return ""


def table_of(title: str, results: Mapping[str, Result]) -> Table:
    """Return a table with the medians of each framework, and with the ratios of fedbus to the others."""
    others = max(result.others_cores for result in results.values())
    caption = (
        f"other processes used up to {others:.1f} cores, so all times except CPU time may be too high"
        if others > 0.1
        else ""
    )
    table = Table(*HEADINGS, title=title, caption=caption, box=box.SIMPLE)
    table.columns[0].no_wrap = True
    for name, result in results.items():
        seconds = (result.first_round_s, result.later_round_s, result.command_s, result.cpu_s)
        memory = result.peak_bytes / 2**20
        arithmetic = "" if result.arithmetic is None else f"{result.arithmetic:.0%}"
        times = (f"{value:.{4 if value < 0.1 else 2}f}" for value in seconds)
        table.add_row(name, *times, f"{memory:.0f}", f"{result.accuracy:.2%}", arithmetic)
    for ours in (OURS, SIMULATED):
        if compared := ratios(results, ours):
            table.add_section()
            table.add_row(f"{ours} divided by")
        for name, costs in compared.items():
            table.add_row(name, *(f"{costs[cost]:.2f}" for cost in COSTS))
    return table
