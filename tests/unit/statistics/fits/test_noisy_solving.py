"""What the coordinator makes of sums with noise."""

from __future__ import annotations

import hashlib

import numpy as np
import pytest

from benchmarks.fits.coverage import LABELS, SITES, Case, drawn_rows, measure, truth_of
from fedbus.agents.core.learning.algebra import positive_part
from fedbus.statistics.fits.formula import Rows
from fedbus.statistics.fits.interface import FitFailedError, Solved
from fedbus.statistics.fits.model import read_model
from fedbus.statistics.fits.noisy.bounded_sums import features_of, outputs_of, probabilities_of
from fedbus.statistics.fits.noisy_schedule import SHARES
from fedbus.statistics.fits.row_terms import log_probabilities


def solved(case: Case, rows: Rows, absent_in: range = range(0)) -> Solved:
    """Fit with totals that are rounded coarsely, so that they are the same on every processor."""
    fit = case.fit
    result = fit.start(case.formula)
    random = np.random.RandomState(0)
    for number, stage in enumerate(fit.stages):
        absent = ["bern", "lyon", "oslo"] if number in absent_in else []
        total = fit.sums(rows[: len(rows) * (SITES - len(absent)) // SITES], result.model)
        total += random.normal(0, fit.noise_in(stage.share, len(absent)), result.sums)
        with np.errstate(all="raise", under="ignore"):
            result = fit.solve(total.round(1), result.model, absent)
    return result


@pytest.mark.parametrize("model", SHARES)
def test_a_schedule_spends_its_whole_cost(model):
    assert sum(stage.share for stage in SHARES[model].stages) == pytest.approx(1, abs=1e-12)


def test_the_positive_part_is_that_of_the_eigenvalues():
    axes, _ = np.linalg.qr(np.random.default_rng(0).normal(size=(60, 60)))
    values = np.append(np.logspace(-6, 0, 30), -np.logspace(-6, 0, 30))
    found = positive_part(axes * values @ axes.T)

    np.testing.assert_allclose(found, axes * values.clip(0) @ axes.T, atol=2e-4)
    assert np.linalg.eigvalsh(found).min() > 0


@pytest.mark.parametrize("model", SHARES)
@pytest.mark.parametrize("label", LABELS)
def test_the_reported_model_predicts_what_the_sites_have_computed(model, label):
    case = Case(model, label, 4000, 8.0)
    rows = drawn_rows(case, np.random.default_rng(0))
    if model == "additive":
        rows.columns[[0, 3, 4], :600] = np.nan
    result = read_model(solved(case, rows).model)
    predictor = result.noisy.predictor
    outputs = outputs_of(predictor, features_of(predictor, rows))

    if LABELS[label]:
        np.testing.assert_allclose(np.exp(log_probabilities(result.predictors(rows))), probabilities_of(outputs))
    else:
        np.testing.assert_allclose(result.predictors(rows), predictor.centre + predictor.reach * outputs, atol=1e-9)


@pytest.mark.large
def test_intervals_cover_the_truth_and_would_not_without_the_noise():
    figures = measure(Case("linear", "a quantity", 2000, 3.0), 20)

    assert figures["coverage"] >= 0.93
    assert figures["with exact intervals"] < 0.85
    assert figures["width"] < 1.5 * figures["error"]


@pytest.mark.parametrize("absent_in", [range(11), range(11, 20)], ids=["late", "gone"])
def test_sites_that_miss_rounds_widen_the_intervals(absent_in):
    case = Case("linear", "two classes", 10_000, 8.0)
    rows = drawn_rows(case, np.random.default_rng(0))
    result = solved(case, rows, absent_in).result

    for effect, of_all in zip(result.effects[1:], solved(case, rows).result.effects[1:], strict=True):
        assert abs(effect.estimate - truth_of(effect)) < 3 * effect.standard_error
        assert effect.standard_error > 1.2 * of_all.standard_error
    assert "without bern, lyon" in result.notes[1]


def test_too_few_rows_fail_in_the_first_round():
    case = Case("linear", "a quantity", 200, 1.0)
    with pytest.raises(FitFailedError, match="Most of the budget is left"):
        solved(case, drawn_rows(case, np.random.default_rng(0)))


@pytest.mark.parametrize(("model", "digest"), [("linear", "b2a41f2ed180"), ("additive", "fc9fcc6e32d5")])
def test_recordings_keep_their_models(model, digest):
    case = Case(model, "three classes", 3000, 8.0)
    codes = np.random.RandomState(0).randint(0, [[100], [200], [5], [2], [4], [3]], (6, case.rows))
    assert hashlib.sha256(solved(case, Rows(case.formula, codes.astype(float))).model).hexdigest()[:12] == digest
