"""Compare methods: simulate many runs with different settings and seeds, and summarise their results."""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping, Sequence
from html import escape
from pathlib import Path
from types import MappingProxyType
from typing import TYPE_CHECKING, Any

import numpy as np

from fedbus.agents.core.schemas.counting import number_of
from fedbus.agents.core.strategies.registry import name_of
from fedbus.agents.runtime.run_control.data_models import DataModels
from fedbus.agents.tools.analysis.tables import ResultTable, as_frame
from fedbus.agents.tools.experiments import comparison as comparisons
from fedbus.agents.tools.experiments.chosen_measure import choose_measure, user_models
from fedbus.agents.tools.experiments.execution import RunDone, simulate_runs
from fedbus.agents.tools.experiments.finished_sides import DEFAULT_SEEDS
from fedbus.agents.tools.experiments.outputs import write_tables
from fedbus.agents.tools.experiments.planned_run import PlannedRun
from fedbus.agents.tools.experiments.progress import ExperimentProgress
from fedbus.agents.tools.experiments.recordings import RunRecordings
from fedbus.agents.tools.experiments.results import Measure, SweepResults
from fedbus.agents.tools.experiments.sides import RUNS, both_sides
from fedbus.agents.tools.experiments.sweep_file import read_sweep_file, seeds_of, sweep_of
from fedbus.agents.tools.experiments.text_table import as_latex, as_markdown, text_table
from fedbus.bus.process.folders import temporary_folder
from fedbus.results import RunFailedError
from fedbus.run_settings import with_sources

if TYPE_CHECKING:
    from fedbus.datasets import Dataset, SuggestedModel

Watch = Callable[[str], object]
Method = str | Mapping[str, Any] | type


class Sweep:
    """The results of a sweep. Notebooks display them as a table.

    Attributes:
        digest: SHA-256 over the final models of all runs. The same sweep has the same one.
        problems: Why runs failed, by their names.
    """

    def __init__(self, results: SweepResults, problems: Mapping[str, str], metric: Measure = "final") -> None:
        self._results, self._metric = results, metric
        self.digest = results.digest
        self.problems = dict(problems)

    def __repr__(self) -> str:
        return f"<Sweep: {len(self._results.scores)} runs, {len(self.problems)} failed>"

    def _repr_html_(self) -> str:
        table = text_table(self._results, self._metric)
        head = "".join(f"<th>{escape(heading)}</th>" for heading in table.headings)
        body = "".join(f"<tr>{''.join(f'<td>{escape(cell)}</td>' for cell in row)}</tr>" for row in table.rows)
        caption = f"<caption>{escape(table.caption)}</caption>"
        return f"<table>{caption}<thead><tr>{head}</tr></thead><tbody>{body}</tbody></table>"

    def table(self) -> Any:
        """Return a data frame of pandas or polars, with a row for each combination of settings.

        Numbers of the grid are numbers.

        Raises:
            PackageMissingError: Neither pandas nor polars is installed.
        """
        return as_frame(self._results.table(typed=True))

    def runs(self) -> Any:
        """Return a data frame of pandas or polars, with a row for each run and the SHA-256 of its final model.

        Raises:
            PackageMissingError: Neither pandas nor polars is installed.
        """
        return as_frame(self._results.run_table(typed=True))

    def markdown(self, metric: Measure | None = None) -> str:
        """Return the table as Markdown. With ``columns``, its cells show one metric; by default that of the sweep."""
        return as_markdown(text_table(self._results, metric or self._metric))

    def latex(self, metric: Measure | None = None) -> str:
        """Return the table as LaTeX, for the package booktabs. ``metric`` is that of ``markdown``."""
        return as_latex(text_table(self._results, metric or self._metric))

    def write(self, folder: str | os.PathLike[str], metric: Measure | None = None) -> list[Path]:
        """Write the tables as CSV, Markdown and LaTeX into a folder, and return their paths.

        Raises:
            FedbusError: The folder has a file with the name of a table that no sweep has written.
        """
        return write_tables(self._results, Path(folder), metric or self._metric)


class Comparison:
    """The result of a comparison of A and B.

    Attributes:
        verdict: The result as a sentence.
        mean: Mean difference B minus A. Accuracies are fractions of 1.
        low, high: Ends of the 95% confidence interval of the mean, or None with fewer than three seeds.
        notes: What a reader of the result has to know, as sentences.
        problems: Why runs failed, by their names. Their seeds do not count.
    """

    def __init__(self, comparison: comparisons.Comparison, problems: Mapping[str, str] = MappingProxyType({})) -> None:
        self._comparison = comparison
        difference = comparison.difference
        self.verdict, self.notes, self.problems = comparison.verdict, comparison.notes, dict(problems)
        if problems:
            # Without the seeds with which a method diverges, it looks better than it is.
            self.notes.append(f"{number_of(len(problems), 'runs')} failed. The result has only the other seeds.")
        self.mean, self.low, self.high = difference.mean, difference.low, difference.high

    def __repr__(self) -> str:
        return f"<Comparison: {self.verdict}>"

    def table(self) -> Any:
        """Return a data frame of pandas or polars, with the results of both methods for each seed.

        Raises:
            PackageMissingError: Neither pandas nor polars is installed.
        """
        columns: dict[str, type] = {"seed": int, "a": float, "b": float, "difference": float}
        return as_frame(ResultTable(columns, self._comparison.values()))


def sweep(
    config: Mapping[str, Any] | str | os.PathLike[str] | None = None,
    /,
    *,
    out: str | os.PathLike[str] | None = None,
    short: bool = False,
    metric: Measure | None = None,
    data: Dataset | str | os.PathLike[str] | None = None,
    model: SuggestedModel | str | os.PathLike[str] | None = None,
    workers: int | None = None,
    watch: Watch | None = None,
    **settings: Any,
) -> Sweep:
    """Simulate a run for each combination of settings and each seed::

        result = fedbus.sweep(users=20, rounds=5, grid={"training.epochs": [1, 2]}, seeds=3)
        print(result.markdown())

    Args:
        config: A sweep file, or its content as a mapping, instead of keyword arguments.
        out: Folder for the recordings. Runs that it has are not simulated again, so the same call continues a sweep
            that was interrupted. Without it, no recordings are kept.
        short: Use the settings in ``[short]`` of the sweep file.
        metric: What a table with ``columns`` shows: ``final``, ``best``, ``late``, ``loss`` or ``users``, as for
            ``fedbus.compare``.
        data: The result of ``fedbus.prepare``, as for ``fedbus.simulate``.
        model: The result of ``Dataset.suggest_model``, or a folder that ``fedbus artifacts build`` has written.
        workers: Largest number of worker processes. By default, there is one for each core.
        watch: Called with a line about each run that ends, for instance ``print``.
        settings: Settings of all runs, and ``grid``, ``runs``, ``seeds``, ``rows`` and ``columns`` as in a sweep file.

    Raises:
        RunFileError: A setting does not exist or has an invalid value.
        RunFailedError: All runs failed.
        FedbusError: Data or model are missing.
    """
    if config is not None and (settings or data is not None or model is not None):
        raise TypeError("pass a config or settings, not both")
    models = DataModels(watch or _ignore)
    if isinstance(config, str | os.PathLike):
        planned = read_sweep_file(Path(config), short=short, models=models)
    else:
        content = with_sources(_with_names(settings), data, model) if config is None else _with_names(config)
        planned = sweep_of(content, Path(), short=short, models=models)
    measure, note = choose_measure(metric, [user_models(planned.runs)])
    if note and watch is not None:
        watch(note)
    progress = simulated_runs(planned.runs_by_seed, out, workers, watch)
    return Sweep(SweepResults(planned, progress.scores), problems_of(progress), measure)


def compare(
    a: Method,
    b: Method,
    /,
    *,
    seeds: int | Sequence[int] | None = None,
    metric: Measure | None = None,
    detect: float | None = None,
    out: str | os.PathLike[str] | None = None,
    data: Dataset | str | os.PathLike[str] | None = None,
    model: SuggestedModel | str | os.PathLike[str] | None = None,
    workers: int | None = None,
    watch: Watch | None = None,
    **settings: Any,
) -> Comparison:
    """Simulate two methods with the same seeds, and return their mean difference with its 95% interval::

        print(fedbus.compare("fedavg", "fedadam", users=20, rounds=5, seeds=10).verdict)

    Args:
        a: A strategy, a mapping with changes to the settings, or a text as for ``fedbus compare``.
        b: The method to compare it with.
        seeds: Number of seeds, or a list of them. Default: 10, or those of a finished sweep. The setting ``seed`` is
            the first one.
        metric: ``final`` (accuracy after the last round), ``best`` (of all rounds), ``late`` (mean of the last ten
            rounds), ``loss`` or ``users`` (mean accuracy of the users on examples that ``held_back`` keeps from
            training). Default: ``final``, or ``users`` if there are personal models and held-back examples.
        detect: Difference for which to estimate the number of seeds, if there is no clear result. Default: 0.005 for
            accuracies, 0.01 otherwise.
        out: Folder for the recordings. Runs that it has are not simulated again.
        data: The result of ``fedbus.prepare``, as for ``fedbus.simulate``.
        model: The result of ``Dataset.suggest_model``, or a folder that ``fedbus artifacts build`` has written.
        workers: Largest number of worker processes. By default, there is one for each core.
        watch: Called with a line about each run that ends, for instance ``print``.
        settings: Settings of both methods.

    Raises:
        RunFileError: A setting does not exist or has an invalid value.
        RunFailedError: No seed has finished with both methods.
        FedbusError: Data or model are missing.
    """
    options = with_sources(_with_names(settings), data, model)
    first, chosen = options.pop("seed", None), None
    if seeds is not None or first is not None:
        chosen = seeds_of(DEFAULT_SEEDS if seeds is None else seeds, first or 0)
    models = DataModels(watch or _ignore)
    sides = both_sides((_changes(a), _changes(b)), chosen, folder=Path(), options=options, models=models)
    differences = comparisons.check_sides(*sides)
    measure, note = comparisons.measure_for(metric, *sides)
    for line in filter(None, (differences, note)):
        (watch or _ignore)(line)
    progress = simulated_runs(comparisons.runs_of(*sides), out, workers, watch)
    pairs = comparisons.pairs_of(*sides, progress.scores, measure)
    if not pairs:
        reasons = [comparisons.why_no_pairs(*sides, progress.scores), *progress.problems.values()]
        raise RunFailedError("; a run failed: ".join(reasons[:2]))
    return Comparison(comparisons.Comparison(*sides, pairs, measure, detect), problems_of(progress))


def simulated_runs(
    runs: Sequence[PlannedRun], out: str | os.PathLike[str] | None, workers: int | None, watch: Watch | None
) -> ExperimentProgress:
    """Simulate the runs, and return their scores and problems.

    Raises:
        RunFailedError: all of them failed.
    """
    if out is None:
        with temporary_folder("experiment") as folder:
            return simulated_runs(runs, folder, workers, watch)
    progress = ExperimentProgress(runs)
    for step in simulate_runs(runs, RunRecordings(Path(out) / RUNS), workers):
        progress.apply(step)
        if watch is not None and isinstance(step, RunDone):
            watch(progress.line(step))
    if progress.problems and not progress.scores:
        raise RunFailedError(f"all runs failed; the first one: {next(iter(progress.problems.values()))}")
    return progress


def problems_of(progress: ExperimentProgress) -> dict[str, str]:
    """Return why runs failed, by their names."""
    names = {run.digest: run.name for run in progress.runs}
    return {names[digest]: why for digest, why in progress.problems.items()}


def _ignore(line: str) -> None:
    """Ignore a line without ``watch``."""


def _changes(method: Method) -> str | Mapping[str, Any]:
    """Return a text as it is, and a strategy's class as a change."""
    if isinstance(method, str):
        return method
    changes: Mapping[str, Any] = {"strategy": method} if isinstance(method, type) else method
    return {name: _with_names(value) for name, value in changes.items()}


def _with_names(settings: Any) -> Any:
    """Return the settings with the names of strategies in place of their classes, and without numpy's types."""
    if isinstance(settings, type):
        return name_of(settings)
    if isinstance(settings, np.ndarray | np.generic):
        return settings.tolist()
    if isinstance(settings, Mapping):
        return {name: _with_names(value) for name, value in settings.items()}
    return [_with_names(value) for value in settings] if isinstance(settings, list | tuple) else settings
