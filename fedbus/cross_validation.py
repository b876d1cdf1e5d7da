"""Measure how a model does for new users: ``fedbus.cross_validate``."""

from __future__ import annotations

import os
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Literal

from fedbus.agents.tools.analysis.tables import as_frame
from fedbus.agents.tools.experiments.cross_validation import DEFAULT_FOLDS, FoldResults, plan_folds
from fedbus.bus.process.folders import temporary_folder
from fedbus.experiments import Watch, problems_of, simulated_runs
from fedbus.run_settings import Settings, file_of_arguments

if TYPE_CHECKING:
    from fedbus.datasets import Dataset, SuggestedModel


class CrossValidation:
    """The results of all folds. Print it for a summary.

    Attributes:
        mean: Mean over the folds of the last round's accuracy (a fraction of 1) or R².
        deviation: Standard deviation over the folds, or None if only one has finished.
        problems: Why runs failed, by their names. Their folds do not count.
    """

    def __init__(self, results: FoldResults, problems: Mapping[str, str]) -> None:
        spread = results.spread
        assert spread is not None
        self._results, self.problems = results, dict(problems)
        self.mean, self.deviation = spread.mean, spread.deviation

    def __repr__(self) -> str:
        return f"<CrossValidation: {self._results.summary}>"

    def table(self) -> Any:
        """Return a data frame of pandas or polars, with the held-out users and the result of each fold.

        Raises:
            PackageMissingError: Neither pandas nor polars is installed.
        """
        return as_frame(self._results.table())


def cross_validate(
    config: Settings | None = None,
    /,
    *,
    folds: int | Literal["users"] = DEFAULT_FOLDS,
    data: Dataset | str | os.PathLike[str] | None = None,
    model: SuggestedModel | str | os.PathLike[str] | None = None,
    out: str | os.PathLike[str] | None = None,
    workers: int | None = None,
    watch: Watch | None = None,
    **settings: Any,
) -> CrossValidation:
    """Divide the users into folds, and hold out each fold in one simulation::

        data = fedbus.prepare("visits.csv", label="ill", user="patient")
        print(fedbus.cross_validate(data=data, rounds=20))

    Args:
        config: A run file, or all settings at once, as for ``fedbus.simulate``.
        folds: Number of folds, or ``"users"`` to hold out one user at a time.
        data: The result of ``fedbus.prepare``, or its folder. The folds have the users of both of its parts.
        model: The result of ``Dataset.suggest_model``, or a folder that ``fedbus artifacts build`` has written.
        out: Folder for the recordings. Runs that it has are not simulated again.
        workers: Largest number of worker processes. By default, there is one for each core.
        watch: Called with a line about each run that ends, for instance ``print``.
        settings: Settings of all runs.

    Raises:
        RunFailedError: All runs failed.
        FedbusError: A setting is invalid, the data name no users or too few, or only one user has some class.
    """
    file = file_of_arguments(config, settings, data, model)
    with temporary_folder("folds") as folder:
        planned = plan_folds(file, folds, folder)
        progress = simulated_runs([fold.run for fold in planned], out, workers, watch)
    return CrossValidation(FoldResults(planned, progress.scores), problems_of(progress))
