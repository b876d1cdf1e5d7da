"""Offer experiments to Python programs: ``fedbus.sweep``, ``fedbus.compare`` and ``fedbus.cross_validate``.

The work is done in ``fedbus/experiments``. What the public functions call a ``metric`` is parsed into measures.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path
from types import MappingProxyType
from typing import TYPE_CHECKING, Any, Literal, Unpack

import numpy as np

from fedbus.agents.core.schemas.run_dataset import CENTRAL
from fedbus.agents.core.strategies.registry import register_strategy
from fedbus.api.run_failure import RunFailedError
from fedbus.api.run_settings import Settings, log_doubts, prepared_run, request_of, warn_of
from fedbus.bus.process.temporary_folders import temporary_folder
from fedbus.data.wording import number_of
from fedbus.experiments.comparisons import comparison as comparisons
from fedbus.experiments.comparisons.sides import are_only_fits
from fedbus.experiments.cross_validation import DEFAULT_FOLDS, make_folds, runs_of
from fedbus.experiments.experiment_run import ExperimentRun, Speed
from fedbus.experiments.figures.plotted import Plotted, of_sweep
from fedbus.experiments.fold_results import FoldResults
from fedbus.experiments.running.execution import simulate_runs
from fedbus.experiments.running.notices import findings_of, notices_of
from fedbus.experiments.running.progress import ExperimentProgress, RunDone
from fedbus.experiments.running.recordings import RUNS, RunRecordings
from fedbus.experiments.scores.measures import FINAL, Metrics, measures_of
from fedbus.experiments.scores.shown import choose_measure
from fedbus.experiments.sweeps.result_files import write_tables
from fedbus.experiments.sweeps.results import SweepResults
from fedbus.experiments.sweeps.results_text import text_table
from fedbus.experiments.sweeps.sweep_file import read_sweep_file, sweep_of, with_changes
from fedbus.preparing.listener import PreparationListener
from fedbus.preparing.preparer import RunPreparer
from fedbus.result_tables.text import as_html, as_latex, as_markdown
from fedbus.result_tables.typed import ResultTable, as_frame

if TYPE_CHECKING:
    from matplotlib.figure import Figure
    from pandas import DataFrame

    from fedbus.api.datasets import Dataset, SuggestedModel
    from fedbus.api.run_settings import Artifacts, Data
    from fedbus.settings import CompareSettings, ExperimentSettings, SweepSettings

Watch = Callable[[str], object]
"""Receives lines about the progress of an experiment."""
Method = str | Mapping[str, Any] | type
"""One side of a comparison: a text as for ``fedbus compare``, changes to the settings, or a strategy's class."""


class _Experiment:
    """Results that can be drawn."""

    _plotted: Plotted
    """The curves of each panel, by its title, which is "" for a single panel. Subclasses set it in ``__init__``."""

    def plot(
        self,
        path: str | os.PathLike[str] | None = None,
        *,
        metric: str = "accuracy",
        x: Literal["rounds", "megabytes", "seconds"] = "rounds",
        only: Sequence[str] = (),
    ) -> Figure:
        """Return the matplotlib figure of ``fedbus plot``: curves with bands, or a bar for each user.

        Args:
            path: File to write it to, as PDF, SVG or PNG.
            metric: A score such as ``loss`` or ``recall:fraud`` for curves, or ``users`` for bars.
            x: The horizontal axis of curves.
            only: Names of the curves or panels to draw. Default: all.

        Raises:
            FedbusError: The runs lack the metric, or the figure would have too many curves or panels.
        """
        # Imported here, because matplotlib loads slowly.
        from fedbus.experiments.figures.figure import draw

        return draw(self._plotted, path, metric=metric, x=x, only=only)


class Sweep(_Experiment):
    """The scores of ``fedbus.sweep``, for each combination of settings and each seed. Notebooks show a table.

    Attributes:
        digest: SHA-256 over the final models of all runs. The same sweep has the same one.
        problems: Why runs failed, by their names.
    """

    def __init__(self, results: SweepResults, problems: Mapping[str, str], metric: Metrics = None) -> None:
        grid = results.sweep
        # `_showing` reads `_results`, so that is set twice.
        self._results = results
        self._results = self._showing(metric)
        scores = [results.finished(entry) for entry in grid.entries]
        # The figure has a panel for each column of the sweep's table.
        self._plotted = of_sweep([dimension.name for dimension in grid.dimensions], grid.columns, grid.entries, scores)
        self.digest = results.digest
        self.problems = dict(problems)

    def __repr__(self) -> str:
        return f"<Sweep: {len(self._results.scores)} runs, {len(self.problems)} failed>"

    def _repr_html_(self) -> str:
        return as_html(text_table(self._results))

    def table(self, metric: Metrics = None) -> DataFrame:
        """Return a data frame of pandas, with a row for each combination of settings.

        Numeric settings of the grid keep their type, so that the frame can be sorted and filtered by them.

        Args:
            metric: One name or several, as for ``fedbus.compare``. The frame then has only their columns. Without it,
                the frame has every metric of every class, as ``results.csv`` does: hundreds of columns.
        """
        return as_frame(self._showing(metric).table(typed=True, only=measures_of(metric)))

    def runs(self) -> DataFrame:
        """Return a data frame of pandas, with a row for each run and the SHA-256 of its final model."""
        return as_frame(self._results.run_table(typed=True))

    def curves(self) -> DataFrame:
        """Return a data frame of pandas, with the costs so far and the scores for each round of each run."""
        return as_frame(self._results.curve_table(typed=True))

    def markdown(self, metric: Metrics = None) -> str:
        """Return the table as Markdown. It shows one metric or several; by default those of the sweep."""
        return as_markdown(text_table(self._showing(metric)))

    def latex(self, metric: Metrics = None) -> str:
        """Return the table as LaTeX, for the package booktabs. ``metric`` is that of ``markdown``."""
        return as_latex(text_table(self._showing(metric)))

    def write(self, folder: str | os.PathLike[str], metric: Metrics = None) -> list[Path]:
        """Write the tables as CSV, Markdown and LaTeX into a folder, and return their paths.

        Raises:
            FedbusError: The folder has a file with the name of a table that no sweep has written.
        """
        return write_tables(self._showing(metric), Path(folder))

    def _showing(self, metric: Metrics) -> SweepResults:
        """Return the results with these metrics in their tables. Raise FedbusError if the runs lack one."""
        results = self._results
        if not (measures := measures_of(metric)):
            return results
        # This call only checks that the runs have the metrics. It takes groups of runs, and a sweep is one group.
        choose_measure(measures, [[*results.scores.values()]], _ignore)
        return replace(results, sweep=replace(results.sweep, measures=measures))


class Comparison(_Experiment):
    """How much two methods differ, from runs of A and B that ``fedbus.compare`` has paired by their seeds.

    Attributes:
        verdict: The result as a sentence.
        mean: Mean difference B minus A. Accuracies are fractions of 1. For a metric such as ``megabytes-until-0.8``,
            it is NaN if a run never reached the target.
        low, high: Ends of the 95% confidence interval of the mean, or None with fewer than three seeds, or if all
            give the same difference.
        notes: What a reader of the result has to know, as sentences.
        problems: Why runs failed, by their names. Their seeds do not count.
    """

    def __init__(
        self, comparison: comparisons.MethodComparison, problems: Mapping[str, str] = MappingProxyType({})
    ) -> None:
        self._comparison = comparison
        self._plotted = Plotted({"": comparison.methods})
        difference = comparison.difference
        self.verdict = comparison.verdict
        self.notes = comparison.notes
        self.problems = dict(problems)
        if problems:
            # Without the seeds with which a method diverges, it looks better than it is.
            self.notes.append(f"{number_of(len(problems), 'runs')} failed. The result has only the other seeds.")
        self.mean = difference.mean
        self.low = difference.low
        self.high = difference.high

    def __repr__(self) -> str:
        return f"<Comparison: {self.verdict}>"

    def table(self) -> DataFrame:
        """Return a data frame of pandas, with the results of both methods and their baselines for each seed."""
        columns: dict[str, type] = {"seed": int, "a": float, "b": float, "difference": float}
        columns |= {side.name.lower().replace(" ", "_"): float for side in self._comparison.baselines}
        # For each seed, ``values`` has the first four columns, and ``central_values`` one for each central baseline.
        rows = zip(self._comparison.values(), self._comparison.central_values(), strict=True)
        return as_frame(ResultTable(columns, [(*row, *central) for row, central in rows]))


class CrossValidation(_Experiment):
    """How well a model serves users who did not train it, from ``fedbus.cross_validate``. Print it for a summary.

    Attributes:
        mean: Mean over the folds of the first metric: by default the last round's accuracy (a fraction of 1) or R².
        deviation: Standard deviation over the folds, or None if only one has finished.
        problems: Why runs failed, by their names. Their folds do not count.
    """

    def __init__(self, results: FoldResults, problems: Mapping[str, str]) -> None:
        if (spread := results.spread) is None:
            raise _without_result("no fold has the metric", problems.values())
        # "folds" means that a curve's band shows the spread over folds, instead of over seeds.
        self._plotted = Plotted({"": results.methods}, "folds")
        self._results = results
        self.problems = dict(problems)
        self.mean = spread.mean
        self.deviation = spread.deviation

    def __repr__(self) -> str:
        return f"<CrossValidation: {'; '.join(self._results.summaries)}>"

    def table(self) -> DataFrame:
        """Return a data frame of pandas, with the held-out users and the result of each fold."""
        return as_frame(self._results.table())


def sweep(
    config: Mapping[str, Any] | str | os.PathLike[str] | None = None,
    /,
    *,
    out: str | os.PathLike[str] | None = None,
    short: bool = False,
    metric: Metrics = None,
    central: bool = False,
    data: Dataset | str | os.PathLike[str] | None = None,
    model: SuggestedModel | str | os.PathLike[str] | None = None,
    workers: int | None = None,
    cluster: object = None,
    watch: Watch | None = None,
    **settings: Unpack[SweepSettings],
) -> Sweep:
    """Simulate a run for each combination of settings and each seed::

        result = fedbus.sweep(users=20, rounds=5, grid={"training.epochs": [1, 2]}, seeds=3)
        print(result.markdown())

    Args:
        config: A sweep file, or its content as a mapping, instead of keyword arguments.
        out: Folder for the recordings. Runs that it has are not simulated again, so the same call continues a sweep
            that was interrupted. Without it, no recordings are kept.
        short: Use the settings in ``[short]`` of the sweep file.
        metric: What the table shows: one name or several, as for ``fedbus.compare``.
        central: Add the baseline: the same model, trained on the examples of all users in one place.
        data: The users' data, as for ``Fedbus.start``.
        model: The model to train, as for ``Fedbus.start``.
        workers: Largest number of worker processes. By default, there is one for each core.
        cluster: A Dask cluster that simulates the runs, as for ``fedbus.simulate``.
        watch: Called with a line about each run that ends, for instance ``print``.
        settings: Settings of all runs, and ``grid``, ``runs``, ``seeds``, ``rows`` and ``columns`` as in a sweep file.
            ``devices``, ``together``, ``engine`` and ``device`` are those of ``fedbus.simulate``.

    Raises:
        RunFileError: A setting does not exist or has an invalid value.
        RunFailedError: All runs failed.
        FedbusError: Data or model are missing.
    """
    if config is not None and (settings or data is not None or model is not None):
        raise TypeError("pass a config or settings, not both")
    preparer = RunPreparer(PreparationListener(watch or _ignore))
    # These arguments replace the keys of the same name in a sweep file, unless they are None or False.
    changes = {"metric": metric, CENTRAL: central}
    if isinstance(config, str | os.PathLike):
        grid = read_sweep_file(Path(config), short=short, preparer=preparer, changes=changes)
    else:
        content = _shared(settings, data, model) if config is None else _with_names(config)
        grid = sweep_of(with_changes(content, changes), Path(), short=short, preparer=preparer)
    # Choose the measure that ranks the settings. This also refuses one that the runs will lack, before they start.
    measure = choose_measure(grid.measures, [grid.runs], watch or _ignore)
    progress = simulate_all(grid.runs_by_seed, out, workers, watch, cluster=cluster)
    return Sweep(SweepResults(grid, progress.scores, measure), progress.problems_by_name)


def compare(
    a: Method,
    b: Method,
    /,
    *,
    seeds: int | Sequence[int] | None = None,
    metric: str | None = None,
    central: bool = False,
    detect: float | None = None,
    out: str | os.PathLike[str] | None = None,
    data: Dataset | str | os.PathLike[str] | None = None,
    model: SuggestedModel | str | os.PathLike[str] | None = None,
    workers: int | None = None,
    cluster: object = None,
    watch: Watch | None = None,
    **settings: Unpack[CompareSettings],
) -> Comparison:
    """Simulate two methods with the same seeds, and return their mean difference with its 95% interval::

        print(fedbus.compare("fedavg", "fedadam", users=20, rounds=5, seeds=10).verdict)

    Args:
        a: A strategy, ``central``, a mapping with changes to the settings, or a text as for ``fedbus compare``.
        b: The method to compare it with.
        seeds: Number of seeds, or a list of them. Default: 10, or those of a finished sweep. The setting ``seed`` is
            the first one.
        metric: ``final`` (accuracy after the last round), ``best`` (of all rounds), ``late`` (mean of the last ten
            rounds), ``loss`` or ``users`` (mean accuracy of the users on examples that ``held_back`` keeps from
            training). Also ``precision``, ``recall``, ``f1`` and ``auc``, as in ``recall:fraud`` or ``late-f1``, and
            costs such as ``megabytes-until-0.8``. Default: ``final``, or ``users`` if there are personal models and
            local test sets.
        central: Add the baseline: the same model, trained on the examples of all users in one place.
        detect: Difference for which to estimate the number of seeds, if there is no clear result. Default: 0.005 for
            accuracies, or the weight of one test example if that is more; 1 for costs; 0.01 otherwise.
        out: Folder for the recordings. Runs that it has are not simulated again.
        data: The users' data, as for ``Fedbus.start``.
        model: The model to train, as for ``Fedbus.start``.
        workers: Largest number of worker processes. By default, there is one for each core.
        cluster: A Dask cluster that simulates the runs, as for ``fedbus.simulate``.
        watch: Called with a line about each run that ends, for instance ``print``.
        settings: Settings of both methods, also ``devices``, ``together``, ``engine`` and ``device``.

    Raises:
        RunFileError: A setting does not exist or has an invalid value.
        RunFailedError: No seed has finished with both methods.
        FedbusError: Data or model are missing.
    """
    methods = (_changes(a), _changes(b))
    names = [method if isinstance(method, str) else "" for method in methods]
    options = _shared(settings, data, model, needs_artifacts=not are_only_fits(names))
    first = options.pop("seed", None)
    pending = comparisons.make_comparison(
        methods,
        options,
        seeds=seeds,
        first_seed=first,
        measures=measures_of(metric),
        central=central,
        listener=PreparationListener(watch or _ignore),
    )
    # A method can name a finished sweep. Its runs are then read from ``earlier_folders``, and not simulated again.
    progress = simulate_all(pending.runs, out, workers, watch, pending.earlier_folders, cluster)
    result = replace(pending, scores=progress.scores, detect=detect)
    if not result.pairs:
        raise _without_result(result.why_no_pairs, progress.problems.values())
    return Comparison(result, progress.problems_by_name)


def cross_validate(
    config: Settings | None = None,
    /,
    *,
    folds: int | Literal["users"] = DEFAULT_FOLDS,
    metric: Metrics = None,
    central: bool = False,
    data: Dataset | str | os.PathLike[str] | None = None,
    model: SuggestedModel | str | os.PathLike[str] | None = None,
    out: str | os.PathLike[str] | None = None,
    workers: int | None = None,
    cluster: object = None,
    watch: Watch | None = None,
    **settings: Unpack[ExperimentSettings],
) -> CrossValidation:
    """Divide the users into folds, and hold out each fold in one simulation::

        data = fedbus.prepare("visits.csv", label="ill", user="patient")
        print(fedbus.cross_validate(data=data, rounds=20))

    Args:
        config: A run file, or all settings at once, as for ``fedbus.simulate``.
        folds: Number of folds, or ``"users"`` to hold out one user at a time.
        metric: What to measure: one name or several, as for ``fedbus.compare``.
        central: Add the baseline: the same model, trained on the examples of all users in one place.
        data: The users' data, as for ``Fedbus.start``. The folds have the users of both of its parts.
        model: The model to train, as for ``Fedbus.start``.
        out: Folder for the recordings. Runs that it has are not simulated again.
        workers: Largest number of worker processes. By default, there is one for each core.
        cluster: A Dask cluster that simulates the runs, as for ``fedbus.simulate``.
        watch: Called with a line about each run that ends, for instance ``print``.
        settings: Settings of all runs, also ``together``, ``engine`` and ``device``.

    Raises:
        RunFailedError: All runs failed.
        FedbusError: A setting is invalid, the data name no users or too few, or only one user has some class.
    """
    wanted = measures_of(metric)
    chosen: dict[str, Any] = dict(settings)
    # These arguments say how to simulate, such as on which device. They are no settings of a run.
    speed = Speed(**{name: chosen.pop(name) for name in Speed._fields if name in chosen})
    with prepared_run(config, chosen, data, model) as file, temporary_folder("folds") as folder:
        made_folds = make_folds(file, folds, folder, speed=speed, central=central)
        # Refuse a metric that the runs will lack before any time is spent on them.
        choose_measure(wanted or [FINAL], [runs_of(made_folds)], watch or _ignore)
        progress = simulate_all(runs_of(made_folds), out, workers, watch, cluster=cluster)
    return CrossValidation(FoldResults(made_folds, progress.scores, wanted), progress.problems_by_name)


def simulate_all(
    runs: Sequence[ExperimentRun],
    out: str | os.PathLike[str] | None,
    workers: int | None,
    watch: Watch | None,
    earlier: Sequence[Path] = (),
    cluster: object = None,
) -> ExperimentProgress:
    """Simulate the runs, and return their scores and problems. Recordings in ``out`` or ``earlier`` are reused.

    Raises:
        RunFailedError: all of them failed.
    """
    # The depth makes Python attribute the warning to the user's line.
    warn_of(notices_of(runs), depth=2)
    log_doubts(findings_of(runs))
    progress = ExperimentProgress(runs)
    recordings_folder = temporary_folder("experiment") if out is None else nullcontext(Path(out))
    with recordings_folder as folder:
        for step in simulate_runs(runs, RunRecordings(folder / RUNS, *earlier), workers, cluster=cluster):
            progress.apply(step)
            if watch is not None and isinstance(step, RunDone):
                watch(progress.line(step))
    if progress.problems and not progress.scores:
        raise RunFailedError(f"all runs failed; the first one: {next(iter(progress.problems.values()))}")
    return progress


def _without_result(reason: str, problems: Iterable[str]) -> RunFailedError:
    """Return the error for an experiment that has no result, with the problem of its first failed run."""
    problem = next(iter(problems), None)
    return RunFailedError(reason if problem is None else f"{reason}; a run failed: {problem}")


def _shared(
    settings: Mapping[str, Any], data: Data, model: Artifacts, *, needs_artifacts: bool = True
) -> dict[str, Any]:
    """Return the settings that all runs share, as a run file has them. With ``data``, adapt them to that dataset."""
    request = request_of(_with_names(settings), data, model)
    if data is None:
        return request.draft.as_tables()
    return RunPreparer().fit_shared(request, needs_artifacts=needs_artifacts)


def _ignore(line: str) -> None:
    """Discard a line of progress."""


def _changes(method: Method) -> str | Mapping[str, Any]:
    """Return a method as a text or as changes to the settings. A strategy's class becomes ``{"strategy": NAME}``."""
    if isinstance(method, str):
        return method
    changes: Mapping[str, Any] = {"strategy": method} if isinstance(method, type) else method
    return {name: _with_names(value) for name, value in changes.items()}


def _with_names(settings: Any) -> Any:
    """Return the settings with the names of strategies in place of their classes, and without numpy's types."""
    if isinstance(settings, type):
        return register_strategy(settings)
    if isinstance(settings, np.ndarray | np.generic):
        return settings.tolist()
    if isinstance(settings, Mapping):
        return {name: _with_names(value) for name, value in settings.items()}
    if isinstance(settings, list | tuple):
        return [_with_names(value) for value in settings]
    return settings
