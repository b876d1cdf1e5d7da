"""``fedbus cross-validate``: simulate a run for each fold of users, and print the mean and the spread."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated, Any

import typer

from fedbus.bus.process.temporary_folders import temporary_folder
from fedbus.cli.experiments.display import print_table, simulate_and_show
from fedbus.cli.experiments.options import Central, MetricNames
from fedbus.cli.experiments.simulate import Devices
from fedbus.cli.shared.console import console, errors, print_progress
from fedbus.cli.shared.interruption import INTERRUPTED
from fedbus.cli.shared.options import with_settings
from fedbus.cli.shared.progress_bar import progress_bar
from fedbus.cli.shared.run_options import ConfigFile, prepare_in_terminal, request_of
from fedbus.cli.shared.shared_options import ClusterAddress, Device, Engine, Together, Workers
from fedbus.experiments.cross_validation import DEFAULT_FOLDS, EACH_USER, make_folds, runs_of
from fedbus.experiments.experiment_run import Speed
from fedbus.experiments.figures.plotted import check_methods, write_methods
from fedbus.experiments.fold_results import FoldResults
from fedbus.experiments.running.recordings import EXPERIMENTS, RUNS, RunRecordings
from fedbus.experiments.scores.measures import FINAL, measures_of
from fedbus.experiments.scores.shown import choose_measure
from fedbus.experiments.sweeps.result_files import check_tables, write_files


@with_settings(has_code=True)
def cross_validate(
    folds: Annotated[
        str,
        typer.Option(
            "--folds", metavar=f"NUMBER|{EACH_USER}", help=f"Number of folds. {EACH_USER} holds out one user at a time."
        ),
    ] = str(DEFAULT_FOLDS),
    metric: MetricNames = None,
    central: Central = False,
    out: Annotated[
        Path,
        typer.Option("-o", "--out", help="Folder for the recordings and tables. Runs that it has are not repeated."),
    ] = EXPERIMENTS / "cross-validate",
    workers: Workers = None,
    cluster: ClusterAddress = None,
    together: Together = False,
    engine: Engine = None,
    device: Device = None,
    devices: Devices = None,
    config_file: ConfigFile = None,
    **options: Any,
) -> None:
    """Measure how a model does for new users: divide the users into folds, and hold out each fold in one simulation.

    The folds have the users of --data and of its test part. Exit with 1 if a run failed.
    """
    wanted = measures_of(metric)
    speed = Speed(together, engine, device)
    prepared = prepare_in_terminal(request_of(options, config_file))
    # Fail before the simulations if the results would overwrite files that fedbus did not write.
    check_methods(out)
    check_tables(out)
    with temporary_folder("folds") as folder:
        with progress_bar("writing folds") as show:
            made_folds = make_folds(
                prepared, folds, folder, devices=devices or "", speed=speed, central=central, progress=show
            )
        count = sum(len(fold.held_out) for fold in made_folds)
        print_progress(f"{len(made_folds)} folds hold out each of the {count:,} users once")
        runs = runs_of(made_folds)
        # This only checks that the runs will have the wanted measures.
        choose_measure(wanted or [FINAL], [runs], print_progress)
        state, interrupted = simulate_and_show(
            runs,
            RunRecordings(out / RUNS),
            workers,
            lambda state: FoldResults(made_folds, state.scores, wanted).summary,
            cluster=cluster,
        )
    results = FoldResults(made_folds, state.scores, wanted)
    if state.scores:
        # From this file, ``fedbus plot`` learns which runs belong together.
        write_methods(out, results.methods, "folds")
        table = results.text_table()
        # The table ends with a row of means for the federated runs, and one for any central baselines. Leave these
        # out, because the summaries below say more.
        rows_of_means = len(results.trainings)
        print_table(table._replace(caption="", rows=table.rows[:-rows_of_means]))
        for line in (*results.summaries, *write_files(out, table, results=results.table())):
            console.print(str(line), soft_wrap=True)
    if interrupted:
        errors.print("interrupted; the same command simulates the other folds")
        raise typer.Exit(INTERRUPTED)
    if failed := len(state.problems):
        errors.print(f"{failed} of {len(runs)} {'runs' if central else 'folds'} failed")
        raise typer.Exit(1)
