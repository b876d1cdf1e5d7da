"""``fedbus sweep``: simulate the runs of a sweep file, and write their results as tables."""

from __future__ import annotations

import contextlib
import threading
from pathlib import Path
from typing import Annotated

import typer

from fedbus.agents.core.schemas.run_dataset import CENTRAL
from fedbus.bus.process.folder_locks import claimed
from fedbus.cli.experiments.display import print_table, simulate_and_show
from fedbus.cli.experiments.options import Central, MetricNames
from fedbus.cli.shared.console import console, errors, print_progress
from fedbus.cli.shared.interruption import INTERRUPTED
from fedbus.cli.shared.run_options import print_notices
from fedbus.cli.shared.shared_options import ClusterAddress, Device, Engine, Together, Workers
from fedbus.cli.shared.terminal_listener import TerminalListener
from fedbus.data.wording import number_of
from fedbus.experiments.experiment_run import Speed
from fedbus.experiments.figures.plotted import sweep_folder
from fedbus.experiments.running.notices import notices_of
from fedbus.experiments.running.recordings import RUNS, RunRecordings
from fedbus.experiments.scores.measures import RunMeasure
from fedbus.experiments.scores.shown import choose_measure
from fedbus.experiments.sweeps.grid import SweepGrid
from fedbus.experiments.sweeps.result_files import check_tables, write_tables
from fedbus.experiments.sweeps.results import SweepResults
from fedbus.experiments.sweeps.results_text import text_table
from fedbus.experiments.sweeps.state_file import StateWriter
from fedbus.experiments.sweeps.sweep_file import read_sweep_file
from fedbus.preparing.preparer import RunPreparer


def sweep(
    file: Annotated[
        Path, typer.Argument(metavar="FILE", help="Sweep file: settings of a run, and lists of values under grid.")
    ],
    out: Annotated[
        Path | None,
        typer.Option("-o", "--out", help="Folder for the recordings and tables. Default: runs/ and the file's name."),
    ] = None,
    short: Annotated[bool, typer.Option("--short", help="Use the settings under short, for a quick try.")] = False,
    metric: MetricNames = None,
    central: Central = False,
    workers: Workers = None,
    cluster: ClusterAddress = None,
    together: Together = False,
    engine: Engine = None,
    device: Device = None,
    dashboard: Annotated[
        bool, typer.Option("--dashboard", help="Serve the results live for a browser on this machine.")
    ] = False,
    dry_run: Annotated[
        bool, typer.Option("--dry-run", help="List the runs, and simulate nothing. Raw data are still labelled.")
    ] = False,
) -> None:
    """Simulate a run for each combination of settings and seed, and write the results as tables.

    All settings are in the file, also own code (sources.code) and its values (params.NAME).
    If it is interrupted, the same command continues it. Exit with 1 if a run failed.
    """
    # These options override the file.
    changes = {"metric": metric, CENTRAL: central, **Speed(together, engine, device).given()}
    folder = out or sweep_folder(file, short=short)
    with contextlib.ExitStack() as stack:
        # Before the data are prepared, which can take minutes and cost money.
        stack.enter_context(claimed(None if dry_run else folder))
        preparer = RunPreparer(TerminalListener(print_progress))
        grid = read_sweep_file(file, short=short, preparer=preparer, changes=changes)
        measure = choose_measure(grid.measures, [grid.runs], print_progress)
        recordings = RunRecordings(folder / RUNS)
        if dry_run:
            _list(grid, recordings)
            return
        # Fail before simulating if the tables would replace files that fedbus did not write.
        check_tables(folder)
        if dashboard:
            # Imported here, because a web server loads slowly.
            from fedbus.experiments.sweeps.dashboard import dashboard_of

            errors.print(f"dashboard: {stack.enter_context(dashboard_of(folder))}", soft_wrap=True)
        code = _simulate(grid, folder, recordings, measure, workers, cluster)
        if dashboard and code != INTERRUPTED and errors.is_terminal:
            errors.print("The dashboard stays open until Ctrl-C.")
            with contextlib.suppress(KeyboardInterrupt):
                threading.Event().wait()
    raise typer.Exit(code)


def _simulate(
    grid: SweepGrid,
    folder: Path,
    recordings: RunRecordings,
    measure: RunMeasure,
    workers: int | None,
    cluster: str | None,
) -> int:
    """Simulate the runs, print and write their results, and return the exit code."""
    writer = StateWriter(folder, grid, recordings, measure)
    # The runs of the first seed come first, so that an interrupted sweep has a result for most settings.
    state, interrupted = simulate_and_show(
        grid.runs_by_seed,
        recordings,
        workers,
        lambda state: _best_line(SweepResults(grid, state.scores, measure)),
        writer.write,
        cluster,
    )
    writer.write(state, is_over=True)
    results = SweepResults(grid, state.scores, measure)
    print_table(text_table(results))
    for path in write_tables(results, folder):
        console.print(str(path), soft_wrap=True)
    if not (interrupted or state.problems):
        # This digest covers all runs. It shows whether a repeated sweep has made the same models.
        console.print(f"digest of the models: {results.digest}", soft_wrap=True)
    if state.problems:
        errors.print(
            f"{number_of(len(state.problems), 'runs')} failed. The same command tries them again.", soft_wrap=True
        )
    if interrupted:
        errors.print("interrupted; the same command simulates the other runs")
        return INTERRUPTED
    return 1 if state.problems else 0


def _list(grid: SweepGrid, recordings: RunRecordings) -> None:
    """Print the runs for ``--dry-run``, and count the distinct ones that have no recording yet.

    Runs with the same digest have the same result, so they are simulated only once.
    """
    print_notices(notices_of(grid.runs))
    runs = {run.digest: run for run in grid.runs}
    for run in grid.runs_by_seed:
        console.print(f"{run.name}{' (simulated before)' if recordings.find(run) else ''}", soft_wrap=True)
    left = sum(recordings.find(run) is None for run in runs.values())
    console.print(f"{number_of(len(grid.runs), 'runs')}, {left} to simulate")


def _best_line(results: SweepResults) -> str:
    best = results.best_so_far()
    return f"best so far: {best}" if best else ""
