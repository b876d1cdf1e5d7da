"""The Gaussian process that carries a person's labels over gives what the formulas of the textbook give."""

import numpy as np
import pytest

from fedbus.agents.core.labels.carrying_over import evidence_of, fitted, linear_share

RANDOM = np.random.default_rng(0)
PLACES = RANDOM.normal(size=(14, 2))
KERNEL = np.exp(-np.square(PLACES[:, None] - PLACES).sum(axis=2)).astype(np.float32)
TEACHER = RANDOM.dirichlet([0.3] * 3, 14).astype(np.float32)
KNOWN = 9
"""The first photos have a person's label, which contradicts the labeller for every third one."""
LABELS = (TEACHER[:KNOWN].argmax(axis=1) + (np.arange(KNOWN) % 3 == 0)) % 3
TARGETS = np.eye(3)[LABELS]
EVIDENCE = np.linspace(0.2, 1, KNOWN, dtype=np.float32)


@pytest.fixture
def process():
    return fitted(KERNEL[:KNOWN, :KNOWN], TEACHER[:KNOWN], LABELS, EVIDENCE)


def test_the_trust_is_the_slope_between_the_residuals_of_leaving_each_photo_out(process):
    covariances = KERNEL[:KNOWN, :KNOWN] + 0.1 * np.eye(KNOWN) + 0.3

    def residual(rows, photo):
        others = np.delete(np.arange(KNOWN), photo)
        weights = np.linalg.solve(covariances[np.ix_(others, others)], covariances[others, photo])
        return rows[photo] - 1 / 3 - weights @ (rows[others] - 1 / 3)

    person, teacher = (np.array([residual(rows, photo) for photo in range(KNOWN)]) for rows in (TARGETS, TEACHER))
    slope = (EVIDENCE @ (person * teacher).sum(axis=1) + 1) / (EVIDENCE @ (teacher**2).sum(axis=1) + 1)
    assert 0.1 < slope < 0.9
    assert process.trust == pytest.approx(slope, rel=1e-4)


def test_scores_novelty_and_fit_are_the_mean_the_variance_and_the_likelihood_of_the_process(process):
    trust = process.trust
    prior = trust * TEACHER + (1 - trust) / 3
    covariances = KERNEL + 0.3 * (1 - trust)
    of_known = covariances[:KNOWN, :KNOWN] + 0.1 * np.eye(KNOWN)
    weights = np.linalg.solve(of_known, covariances[:KNOWN]).T
    errors = TARGETS - prior[:KNOWN]
    np.testing.assert_allclose(process.scores(KERNEL[:, :KNOWN], TEACHER), prior + weights @ errors, atol=1e-5)
    variances = np.diag(covariances - weights @ covariances[:KNOWN])
    np.testing.assert_allclose(process.novelty(KERNEL[:, :KNOWN]), variances / np.diag(covariances), atol=1e-5)
    squares = np.trace(errors.T @ np.linalg.solve(of_known, errors))
    assert process.fit == pytest.approx(-np.log(np.linalg.det(of_known) * squares**KNOWN) / 2, rel=1e-4)


def test_the_linear_kernel_starts_with_lower_odds_and_gains_by_its_fit(process):
    odds = np.exp(4.5 - 1 - 2)
    assert linear_share(process._replace(fit=1), process._replace(fit=4.5)) == pytest.approx(odds / (1 + odds))


@pytest.mark.parametrize(("corrections", "weight"), [(0, 1), (3, 1), (10, 4 * (1 + 10 / 200) / 10)])
def test_corrections_that_a_person_has_sought_count_less_the_more_they_outnumber_confirmations(corrections, weight):
    # Three photos of a sample and a chosen confirmation come first.
    confirms = np.array([True, True, False, True] + [False] * corrections)
    is_sample = np.arange(len(confirms)) < 3
    np.testing.assert_allclose(evidence_of(confirms, is_sample, photos=200), [1] * 4 + [weight] * corrections)
