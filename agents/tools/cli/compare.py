"""``fedbus compare``: compare two methods over several seeds, with a confidence interval."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated, Any

import typer
from rich import box
from rich.table import Table

from fedbus.agents.core.schemas.counting import number_of
from fedbus.agents.runtime.run_control.data_models import DataModels
from fedbus.agents.tools.cli import options as o
from fedbus.agents.tools.cli.console import console, errors, print_progress
from fedbus.agents.tools.cli.experiment_display import ExperimentDisplay
from fedbus.agents.tools.cli.long_running import INTERRUPTED
from fedbus.agents.tools.cli.run_config_options import DataOptions, fit_to_data, given_settings, is_given
from fedbus.agents.tools.cli.run_options import with_options_of
from fedbus.agents.tools.cli.runs import run_start
from fedbus.agents.tools.cli.sweep import measure_of
from fedbus.agents.tools.experiments.comparison import (
    Comparison,
    check_sides,
    measure_for,
    pairs_of,
    runs_of,
    why_no_pairs,
)
from fedbus.agents.tools.experiments.execution import simulate_runs
from fedbus.agents.tools.experiments.finished_sides import DEFAULT_SEEDS
from fedbus.agents.tools.experiments.grid import Settings
from fedbus.agents.tools.experiments.progress import ExperimentProgress
from fedbus.agents.tools.experiments.recordings import RunRecordings
from fedbus.agents.tools.experiments.results import MEASURES, Measure
from fedbus.agents.tools.experiments.sides import EXPERIMENTS, RUNS, Side, both_sides
from fedbus.agents.tools.experiments.text_table import measure_name

METHOD = (
    'a strategy (fedavgm), changes ("proximal=0.1 epochs=2"), a run file, FILE.toml:ENTRY of a sweep, or its folder'
)


@with_options_of(
    run_start,
    without=("name", "start_round", "settings", "from_run", "from_round", "site", "seed", "strategy", "strategy_set"),
)
def compare(
    context: typer.Context,
    first: Annotated[str, typer.Argument(metavar="A", help=f"A method: {METHOD}.")],
    second: Annotated[str, typer.Argument(metavar="B", help="The method to compare it with.")],
    seeds: Annotated[
        int | None,
        typer.Option("--seeds", min=1, max=1_000, help=f"Runs of each method. Default: {DEFAULT_SEEDS}."),
    ] = None,
    first_seed: Annotated[
        int, typer.Option("--seed", min=0, max=2**31, help="The first seed. The others follow it.")
    ] = 0,
    metric: Annotated[
        str | None,
        typer.Option(
            "--metric",
            help=f"What to compare: {', '.join(MEASURES)}. All but loss are accuracies. Default: final, or users with "
            "personal models and --held-back.",
        ),
    ] = None,
    detect: Annotated[
        float | None,
        typer.Option(
            "--detect",
            min=0.0001,
            help="Difference for which to estimate the number of seeds, in points, or in the unit of the loss or R².",
        ),
    ] = None,
    out: Annotated[
        Path, typer.Option("-o", "--out", help="Folder for the recordings. Runs that it has are not repeated.")
    ] = EXPERIMENTS / "compare",
    workers: Annotated[
        int | None,
        typer.Option("--workers", min=1, max=1024, help="Largest number of worker processes. Default: one per core."),
    ] = None,
    users: o.Users = 100,
    **options: Any,
) -> None:
    """Compare two methods: simulate both with the same seeds, and print the difference with its 95% interval.

    The same seed gives both methods the same users, examples and order. Other options apply to both. Ctrl-C ends the
    comparison with the seeds that have finished.
    """
    wanted = measure_of(metric)
    has_seeds = seeds is not None or is_given(context, "first_seed")
    chosen = range(first_seed, first_seed + (seeds or DEFAULT_SEEDS)) if has_seeds else None
    given = _settings(context, {**options, "users": users})
    sides = both_sides((first, second), chosen, folder=Path(), options=given, models=DataModels(print_progress))
    differences = check_sides(*sides)
    measure, note = measure_for(wanted, *sides)
    for line in filter(None, (differences, note)):
        print_progress(line)
    runs, earlier = runs_of(*sides), [side.earlier for side in sides if side.earlier]
    for letter, side in zip("AB", sides, strict=True):
        console.print(f"{letter}: {side.name}", soft_wrap=True)
    state, interrupted = ExperimentProgress(runs), False
    if runs:
        with ExperimentDisplay(runs, lambda state: _so_far(sides, state, measure)) as display:
            state = display.progress
            recordings, stop = RunRecordings(out / RUNS, *earlier), display.interruption.is_noted
            interrupted = display.follow(simulate_runs(runs, recordings, workers, stop=stop))
    pairs = pairs_of(*sides, state.scores, measure)
    if pairs:
        points = measure != "loss" and pairs[0].first.metric.is_percentage
        _print(Comparison(*sides, pairs, measure, detect and detect / (100 if points else 1)))
    else:
        errors.print(why_no_pairs(*sides, state.scores), soft_wrap=True)
    if state.problems:
        errors.print(f"{number_of(len(state.problems), 'runs')} failed", soft_wrap=True)
    if interrupted:
        errors.print("interrupted; the same command simulates the other seeds")
        raise typer.Exit(INTERRUPTED)
    if state.problems or not pairs:
        raise typer.Exit(1)


def _settings(context: typer.Context, options: dict[str, Any]) -> Settings:
    """Return the options on the command line as settings of a run file, with a model that fits ``--data``."""
    settings = given_settings(context, options["users"])
    sources = settings.get("sources", {})
    if is_given(context, "data"):
        fitting = fit_to_data(
            context,
            options["data"],
            DataOptions(options["artifacts"], options["users"], options["examples"], options["partition"]),
        )
        settings |= {"users": fitting.users, "images_per_user": fitting.examples}
        sources |= {"artifacts": fitting.artifacts, "partition": fitting.partition}
    settings["sources"] = sources
    return settings


def _so_far(sides: tuple[Side, Side], state: ExperimentProgress, measure: Measure) -> str:
    pairs = pairs_of(*sides, state.scores, measure)
    return f"{number_of(len(pairs), 'seeds')}: B - A = {Comparison(*sides, pairs, measure).interval}" if pairs else ""


def _print(comparison: Comparison) -> None:
    name = measure_name(comparison.measure, comparison.metric)
    table = Table(box=box.SIMPLE_HEAD, show_edge=False, title=name, title_justify="left")
    for heading in ("seed", "A", "B", "B - A"):
        table.add_column(heading, justify="right")
    for row in comparison.texts():
        table.add_row(*row)
    console.print(table)
    console.print(f"mean difference: {comparison.interval}", soft_wrap=True)
    for note in comparison.notes:
        console.print(note, soft_wrap=True)
    console.print(comparison.verdict, soft_wrap=True)
