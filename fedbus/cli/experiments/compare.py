"""``fedbus compare``: compare two methods over several seeds, with a confidence interval.

Here, a *method* is any set of settings, and a *pair* is the two simulated runs with one seed.
"""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import Annotated, Any

import typer

from fedbus.agents.core.schemas.draft import Draft
from fedbus.cli.experiments.display import simulate_and_show
from fedbus.cli.experiments.options import Central, MetricNames
from fedbus.cli.shared.console import console, errors, print_progress
from fedbus.cli.shared.interruption import INTERRUPTED
from fedbus.cli.shared.options import given_settings, with_settings
from fedbus.cli.shared.shared_options import ClusterAddress, Device, Engine, Together, Workers
from fedbus.cli.shared.terminal_listener import TerminalListener
from fedbus.data.wording import number_of
from fedbus.experiments.comparisons.comparison import MethodComparison, make_comparison
from fedbus.experiments.comparisons.sides import DEFAULT_SEEDS, are_only_fits
from fedbus.experiments.experiment_run import Speed
from fedbus.experiments.figures.plotted import check_methods, write_methods
from fedbus.experiments.running.recordings import EXPERIMENTS, RUNS, RunRecordings
from fedbus.experiments.scores.measures import measures_of
from fedbus.experiments.scores.shown import further_measures
from fedbus.preparing.preparer import RunPreparer
from fedbus.requests.request import RunRequest
from fedbus.result_tables.terminal import ruled_table

METHOD = (
    'a strategy (fedavgm), central, linear, additive, changes ("proximal=0.1 epochs=2"), a run file, '
    "FILE.toml:ENTRY of a sweep, or its folder"
)


# The command chooses seeds and strategies itself.
@with_settings(has_code=True, without=["seed", "strategy", "strategy_settings"])
def compare(
    first: Annotated[str, typer.Argument(metavar="A", help=f"A method: {METHOD}.")],
    second: Annotated[str, typer.Argument(metavar="B", help="The method to compare it with.")],
    seeds: Annotated[
        int | None,
        typer.Option("--seeds", min=1, max=1_000, help=f"Runs of each method. Default: {DEFAULT_SEEDS}."),
    ] = None,
    first_seed: Annotated[
        int | None, typer.Option("--seed", min=0, max=2**31, help="The first seed. The others follow it. Default: 0.")
    ] = None,
    metric: MetricNames = None,
    central: Central = False,
    detect: Annotated[
        float | None,
        typer.Option(
            "--detect",
            min=0.0001,
            help="Difference for which to estimate the number of seeds, in points or in the unit of the first metric.",
        ),
    ] = None,
    out: Annotated[
        Path, typer.Option("-o", "--out", help="Folder for the recordings. Runs that it has are not repeated.")
    ] = EXPERIMENTS / "compare",
    workers: Workers = None,
    cluster: ClusterAddress = None,
    together: Together = False,
    engine: Engine = None,
    device: Device = None,
    **options: Any,
) -> None:
    """Compare two methods: simulate both with the same seeds, and print the difference with its 95% interval.

    The same seed gives both methods the same users, examples and order. Other options apply to both. Ctrl-C ends the
    comparison with the seeds that have finished.
    """
    wanted_measures = measures_of(metric)
    request = RunRequest(Draft(given_settings(options)))
    # Adapt the settings of both methods to the data.
    shared_settings = RunPreparer(TerminalListener()).fit_shared(
        request, needs_artifacts=not are_only_fits((first, second))
    )
    settings = {**shared_settings, **Speed(together, engine, device).given()}
    pending = make_comparison(
        (first, second),
        settings,
        seeds=seeds,
        first_seed=first_seed,
        measures=wanted_measures,
        central=central,
        listener=TerminalListener(print_progress),
    )
    # Fail before simulating if the results would replace a file that fedbus did not write.
    check_methods(out)
    for letter, side in (("A", pending.first), ("B", pending.second)):
        console.print(f"{letter}: {side.name}", soft_wrap=True)
    recordings = RunRecordings(out / RUNS, *pending.earlier_folders)
    state, interrupted = simulate_and_show(
        pending.runs, recordings, workers, lambda state: _so_far(replace(pending, scores=state.scores)), cluster=cluster
    )
    result = replace(pending, scores=state.scores)
    write_methods(out, result.methods, "seeds")
    # ``result`` has the first measure. Without --metric, further tables show the measures by which the runs select
    # their best rounds, and those of a rare class.
    further = wanted_measures[1:] if wanted_measures else further_measures(result.finished)
    shown = [result, *(replace(result, measure=measure) for measure in further)]
    for comparison in shown:
        # ``result`` itself is the first table, and the only one to which --detect applies.
        if comparison is not result:
            console.print()
        if not comparison.pairs:
            errors.print(comparison.why_no_pairs, soft_wrap=True)
        elif detect and comparison is result:
            # --detect is in the displayed unit, such as percentage points, and the comparison needs the raw value.
            _print(replace(comparison, detect=detect / comparison.unit.factor))
        else:
            _print(comparison)
    if state.problems:
        errors.print(f"{number_of(len(state.problems), 'runs')} failed", soft_wrap=True)
    if interrupted:
        errors.print("interrupted; the same command simulates the other seeds")
        raise typer.Exit(INTERRUPTED)
    if state.problems or not all(comparison.pairs for comparison in shown):
        raise typer.Exit(1)


def _so_far(comparison: MethodComparison) -> str:
    """Return the interim result for the progress display."""
    return f"{number_of(len(comparison.pairs), 'seeds')}: B - A = {comparison.interval}" if comparison.pairs else ""


def _print(comparison: MethodComparison) -> None:
    """Print the table of one measure and its verdict."""
    headings = ("seed", "A", "B", "B - A", *(side.name for side in comparison.baselines))
    console.print(comparison.measure.name(comparison.metric), soft_wrap=True, style="italic")
    console.print(ruled_table(headings, comparison.texts(), ">"))
    console.print(f"mean difference: {comparison.interval}", soft_wrap=True)
    for line in comparison.central_means:
        console.print(line, soft_wrap=True)
    for note in comparison.notes:
        console.print(note, soft_wrap=True)
    console.print(comparison.verdict, soft_wrap=True)
