"""Scores that were not simulated, for tests of tables and comparisons."""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import numpy as np

from fedbus.agents.core.schemas.criterion import Criterion
from fedbus.experiments.scores.run_scores import RunScores
from fedbus.experiments.sweeps.results import SweepResults
from fedbus.experiments.sweeps.sweep_file import sweep_of


def scores(
    final: float,
    *,
    seed: int = 0,
    kind: str = "image-classification",
    dataset: str = "d",
    users: float | None = None,
    has_personal: bool = False,
) -> RunScores:
    """The scores of a run whose best model and loss follow from the final accuracy."""
    model = hashlib.sha256(repr((final, seed)).encode()).hexdigest()
    accuracy = np.array([0, final + 0.01, final - 0.04, final])
    curves = {Criterion(): accuracy, Criterion("loss"): 1 - accuracy}
    costs = {"rounds": np.arange(4.0), "megabytes": 2.5 * np.arange(4.0)}
    return RunScores(seed, kind, model, dataset, 100, curves, 1, curves, costs, users=users, has_personal=has_personal)


def results(finals: Sequence[float | None], **content: Any) -> SweepResults:
    """The results of a sweep whose runs end with these accuracies, in order. None stands for a failed run."""
    sweep = sweep_of({"users": 4, "images_per_user": 5, **content}, Path())
    pairs = zip(sweep.runs, finals, strict=True)
    return SweepResults(
        sweep, {run.digest: scores(final, seed=run.config.seed) for run, final in pairs if final is not None}
    )
