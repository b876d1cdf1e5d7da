"""``fedbus cross-validate``: simulate a run for each fold of users, and print the mean and the spread."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated, Any

import typer

from fedbus.agents.tools.analysis.text_tables import ruled_table
from fedbus.agents.tools.cli.console import console, errors, print_progress
from fedbus.agents.tools.cli.experiment_display import simulate_and_show
from fedbus.agents.tools.cli.interruption import INTERRUPTED
from fedbus.agents.tools.cli.options import with_settings
from fedbus.agents.tools.cli.progress_bar import progress_bar
from fedbus.agents.tools.cli.run_options import ConfigFile, run_of_command
from fedbus.agents.tools.cli.shared_options import Workers
from fedbus.agents.tools.cli.simulate import Devices
from fedbus.agents.tools.experiments.cross_validation import DEFAULT_FOLDS, EACH_USER, FoldResults, plan_folds
from fedbus.agents.tools.experiments.recordings import RunRecordings
from fedbus.agents.tools.experiments.scores import common_metric
from fedbus.agents.tools.experiments.sides import EXPERIMENTS, RUNS
from fedbus.bus.process.files import temporary_folder
from fedbus.data.wording import some_of


@with_settings(without=["sources.sites"])
def cross_validate(
    folds: Annotated[
        str,
        typer.Option(
            "--folds", metavar=f"NUMBER|{EACH_USER}", help=f"Number of folds. {EACH_USER} holds out one user at a time."
        ),
    ] = str(DEFAULT_FOLDS),
    out: Annotated[
        Path, typer.Option("-o", "--out", help="Folder for the recordings. Runs that it has are not repeated.")
    ] = EXPERIMENTS / "cross-validate",
    workers: Workers = None,
    devices: Devices = None,
    config_file: ConfigFile = None,
    **options: Any,
) -> None:
    """Measure how a model does for new users: divide the users into folds, and hold out each fold in one simulation.

    The folds have the users of --data and of its held-out part. Exit with 1 if a run failed.
    """
    file = run_of_command(options, config_file)
    with temporary_folder("folds") as folder:
        with progress_bar("writing folds") as show:
            planned = plan_folds(file, folds, folder, devices=devices or "", progress=show)
        count = sum(len(fold.held_out) for fold in planned)
        print_progress(f"{len(planned)} folds hold out each of the {count:,} users once")
        runs = [fold.run for fold in planned]
        state, interrupted = simulate_and_show(
            runs, RunRecordings(out / RUNS), workers, lambda state: FoldResults(planned, state.scores).summary
        )
    if state.scores:
        _print(FoldResults(planned, state.scores))
    if interrupted:
        errors.print("interrupted; the same command simulates the other folds")
        raise typer.Exit(INTERRUPTED)
    if failed := len(state.problems):
        errors.print(f"{failed} of {len(planned)} folds failed")
        raise typer.Exit(1)


def _print(results: FoldResults) -> None:
    metric = common_metric(results.scores.values())
    table = ruled_table(("fold", "users who train", "held-out users", "examples", metric.name, "loss"), sides=">><>")
    for number, trained, _, examples, score, loss in results.table().rows:
        names = some_of(results.folds[number - 1].held_out, 2)
        table.add_row(str(number), f"{trained:,}", names, f"{examples:,}", metric.text(score), f"{loss:.3f}")
    console.print(table)
    console.print(results.summary, soft_wrap=True)
