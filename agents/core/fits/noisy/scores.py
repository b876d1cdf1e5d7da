"""Score a model from sums over held-out rows that one row moves by at most 1, so that they can get noise."""

from __future__ import annotations

import math

import numpy as np

from fedbus.agents.core.fits.interface import Floats
from fedbus.agents.core.fits.noisy.answers import features_of, in_blocks, outputs_of, probabilities_of
from fedbus.agents.core.fits.noisy_state import Predictor
from fedbus.agents.core.fits.study import Rows, Study
from fedbus.agents.core.learning.score_sums import LABEL, SQUARED_LABEL
from fedbus.agents.core.schemas.measures import MEAN_ERROR
from fedbus.agents.core.schemas.real_users import ScoreSums

_EDGES = np.array([0.01, 0.02, 0.04, 0.07, 0.11, 0.17, 0.25, 0.35, 0.45, 0.55, 0.65, 0.75, 0.85, 0.93, 0.98])
"""The probabilities between the bins from which the AUC follows. More bins would have more noise."""
_HITS_WEIGHT = 0.5
_BINS_WEIGHT = math.sqrt(1 - _HITS_WEIGHT**2)
"""The weights of the counts of right and wrong predictions, and of the bins. Their squares add up to 1."""
_QUANTITY_SUMS = 5
_FEWEST_ROWS = 20
"""Fewest rows of a score, in deviations of the noise. With fewer, the score would be mostly noise."""


def bounded_scores(predictor: Predictor, rows: Rows) -> Floats:
    """Return the sums of labelled rows, still without noise."""
    sums_of = _class_sums if rows.study.label.levels else _quantity_sums
    return np.asarray(sum((sums_of(predictor, part) for part in in_blocks(rows)), sums_of(predictor, rows[:0])))


def _ranked_classes(study: Study) -> range:
    """Return the classes that get bins. Two classes have the same AUC."""
    return range(1, 2) if study.outputs == 1 else range(len(study.label.levels))


def _class_sums(predictor: Predictor, rows: Rows) -> Floats:
    probabilities = probabilities_of(outputs_of(predictor, features_of(predictor, rows)))
    hits = np.bincount(probabilities.argmax(axis=0) == rows.labels, minlength=2)
    classes = _ranked_classes(rows.study)
    bins = np.zeros((len(classes), 2, len(_EDGES) + 1))
    for own, label in zip(bins, classes, strict=True):
        has_class = (rows.labels == label).astype(np.intp)
        np.add.at(own, (has_class, _EDGES.searchsorted(probabilities[label])), 1)
    return np.append(hits * _HITS_WEIGHT, bins * (_BINS_WEIGHT / math.sqrt(len(classes))))


def _quantity_sums(predictor: Predictor, rows: Rows) -> Floats:
    labels = (rows.labels - predictor.centre) / predictor.reach
    errors = np.abs(labels - outputs_of(predictor, features_of(predictor, rows))[0]).clip(max=1)
    labels = labels.clip(-1, 1)
    parts = np.array([np.ones(len(rows)), labels, labels**2, errors, errors**2])
    return np.asarray(parts.sum(axis=1) / math.sqrt(_QUANTITY_SUMS))


def scores_in(sums: Floats, noise: float, predictor: Predictor, study: Study) -> ScoreSums | None:
    """Return the means in the result of ``bounded_scores``, or None if it has too few rows for this noise."""
    rows = _rows_in(sums, study)
    if rows < max(_FEWEST_ROWS * noise, 1):
        return None
    means = _class_means(sums, study) if study.label.levels else _quantity_means(sums, predictor, study)
    return ScoreSums(examples=round(rows), means=means)


def _rows_in(sums: Floats, study: Study) -> float:
    if study.label.levels:
        return float(sums[:2].sum()) / _HITS_WEIGHT
    return float(sums[0]) * math.sqrt(_QUANTITY_SUMS)


def _class_means(sums: Floats, study: Study) -> dict[str, float]:
    wrong, right = sums[:2]
    bins = sums[2:].reshape(len(_ranked_classes(study)), 2, -1)
    areas = [_auc(others, own) for others, own in bins]
    return {"accuracy": float(np.clip(right / (wrong + right), 0, 1)), "auc": float(np.mean(areas))}


def _auc(others: Floats, own: Floats) -> float:
    """Return the AUC of two histograms. To round their negative counts up would pull it towards one half."""
    if min(others.sum(), own.sum()) <= 0:
        return 0.5
    share_below = (others.cumsum() - others / 2) / others.sum()
    return float(np.clip(own @ share_below / own.sum(), 0, 1))


def _quantity_means(sums: Floats, predictor: Predictor, study: Study) -> dict[str, float]:
    label, squared_label, error, squared_error = (sums[1:] / sums[0]).tolist()
    in_spreads = predictor.reach / study.label.spread
    return {
        "loss": squared_error * in_spreads**2,
        LABEL: label * in_spreads,
        SQUARED_LABEL: squared_label * in_spreads**2,
        MEAN_ERROR.key: error * predictor.reach,
    }
