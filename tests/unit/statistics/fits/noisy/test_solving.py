"""What the coordinator makes of sums with noise."""

from __future__ import annotations

import hashlib

import numpy as np
import pytest

from benchmarks.fits.coverage import LABELS, SITES, Case, drawn_rows, measure, truth_of
from fedbus.agents.core.learning.algebra import positive_part
from fedbus.agents.core.learning.score_sums import LABEL, SQUARED_LABEL
from fedbus.agents.core.schemas.measures import MEAN_ERROR
from fedbus.statistics.fits.formula import Formula, Rows, Variable
from fedbus.statistics.fits.interface import FitFailedError, Solved
from fedbus.statistics.fits.likelihoods.row_terms import log_probabilities
from fedbus.statistics.fits.model import read_model
from fedbus.statistics.fits.noisy import histograms
from fedbus.statistics.fits.noisy.bounded_sums import features_of, outputs_of, probabilities_of
from fedbus.statistics.fits.noisy.scores import bounded_scores, scores_in
from fedbus.statistics.fits.noisy_schedule import SHARES
from fedbus.statistics.fits.noisy_state import Features, Histogram, NoisyPredictor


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


def scored(label: Variable, labels: np.ndarray, noise: float, **of_predictor: float):
    """Return 200 numbers from -0.5 to 0.5 with ties, and the scores of a model whose output is that number."""
    numbers = np.linspace(-0.5, 0.5, 200).round(1) + 0.01
    identity = Features(input=0, knots=(-1, 1), values=[(-1, 1, 0)])
    predictor = NoisyPredictor(constant=1, features=[identity], coefficients=(0, 1), hessian_scale=1, **of_predictor)
    rows = Rows(Formula(inputs=(Variable(name="x"),), label=label), np.array([numbers, labels]))
    return numbers, scores_in(bounded_scores(predictor, rows), noise, predictor, rows.formula)


ILL = Variable(name="ill", levels=("no", "yes"))
RISKS = np.linspace(-0.5, 0.5, 200) + np.random.default_rng(0).normal(0, 0.3, 200)


def test_the_sums_of_a_classifier_give_its_accuracy_and_its_auc_with_the_noise_of_that():
    is_ill = RISKS > 0.2
    numbers, scores = scored(ILL, is_ill, 2, centre=0, reach=1)
    auc = (1 + np.sign(numbers[is_ill, None] - numbers[~is_ill]).mean()) / 2
    pairs = is_ill.sum() * (~is_ill).sum() / 200 * np.sqrt(1 - 0.35**2)
    expected = {
        "accuracy": np.mean((numbers > 0) == is_ill),
        "auc": auc,
        "noise_of_auc": 2 * np.hypot(auc, 1 - auc) / pairs,
    }
    assert (scores.examples, scores.means) == (200, pytest.approx(expected))


def test_the_auc_of_three_classes_is_the_mean_of_those_that_the_noise_does_not_hide():
    formula = Formula(inputs=(Variable(name="x"),), label=Variable(name="stage", levels=("I", "II", "III")))
    # Each pair is [wrong, right]: the predictions, and then the order of each class against the others.
    sums = np.array([30 * 0.35, 70 * 0.35, 6, 8, 1, 5, 3, 12])
    scores = scores_in(sums, 1, None, formula)
    noise = np.hypot(10 / 14**2, np.hypot(3, 12) / 15**2) / 2
    assert scores.means == pytest.approx({"accuracy": 0.7, "auc": (8 / 14 + 12 / 15) / 2, "noise_of_auc": noise})


@pytest.mark.parametrize(("cases", "noise", "is_sent"), [(100, 7, True), (100, 8, False), (7, 1, True), (6, 1, False)])
def test_no_score_is_sent_that_would_be_mostly_noise(cases, noise, is_sent):
    assert bool(scored(ILL, np.arange(200) < cases, noise, centre=0, reach=1)[1]) == is_sent


def test_the_sums_of_a_regression_give_its_errors_in_the_units_of_all_scores():
    cost, labels = Variable(name="cost", centre=700, spread=40), 700 + 100 * RISKS
    numbers, scores = scored(cost, labels, 0.01, centre=700, reach=200)
    errors = labels - (700 + 200 * numbers)
    expected = {
        "loss": np.mean((errors / 40) ** 2),
        LABEL: cost.standardised(labels).mean(),
        SQUARED_LABEL: np.mean(cost.standardised(labels) ** 2),
        MEAN_ERROR.key: np.abs(errors).mean(),
    }
    assert {name: scores.means[name] for name in expected} == pytest.approx(expected)
    limit = 0.01 * 0.13 / scores.means["noise_of_r2"]
    assert [bool(scored(cost, labels, share * limit, centre=700, reach=200)[1]) for share in (0.99, 1.01)] == [
        True,
        False,
    ]


def test_counts_within_the_noise_are_taken_for_none():
    def levels(*counts):
        return histograms.clear_levels(Histogram(knots=(0, 1, 2), counts=counts), noise=4).counts

    def knots(*counts):
        kept = histograms.clear_knots(Histogram(knots=(10, 20, 30, 40)), np.array(counts, float), noise=4)
        return kept.knots, kept.counts

    assert [levels(50, 4, 5, 12), levels(-3, -1, -2, 13)] == [(50, 0, 5, 0), (0, 4, 0, 13)]
    assert knots(7, 6, 50, -2, 13) == ((10, 30), (7, 50, 13))
    assert knots(5, -3, 50, -2, 12) == ((30, 40), (50, 2, 0))
