"""What a coordinator gets from a site's sums, also with a crafted schema or model."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace

import numpy as np
import pytest
from pydantic import ValidationError

from fedbus.agents.core.fits.basis import Basis, Curve, Levels, Slope
from fedbus.agents.core.fits.derivatives import Derivatives, packed_length
from fedbus.agents.core.fits.interface import FitFailedError
from fedbus.agents.core.fits.model import TableModel
from fedbus.agents.core.fits.registry import fit_named
from fedbus.agents.core.fits.study import Rows, Variable
from fedbus.agents.tools.sites.fits.owner import GuardedOwner
from fedbus.agents.tools.sites.fits.rows import guarded_rows
from fedbus.agents.tools.sites.learner import SiteProblemError
from tests.unit.agents.core.fits.test_solving import rows_of, solve

A, B, C = (Slope(input=index, centre=0, spread=1) for index in range(3))
DIAGNOSIS = Levels(input=2, levels=(1,), reference=0)


@pytest.fixture
def site(tmp_path: Path):
    def owner(rows: Rows, name: str = "linear", min_count: int = 10, folder: str = "lyon") -> GuardedOwner:
        fit = fit_named(name)
        (tmp_path / folder).mkdir(exist_ok=True)
        started = SimpleNamespace(run="heart", config=SimpleNamespace(users=3))
        run = SimpleNamespace(folder=tmp_path / folder, started=started)
        guarded = guarded_rows(Rows(rows.study, rows.columns.copy()), len(rows), fit, min_count)
        return GuardedOwner(guarded, run, min_count, has_grids=fit.has_curves)

    return owner


def model_of(owner: GuardedOwner, *terms, coefficients=None) -> TableModel:
    basis = Basis(has_intercept=True, terms=terms)
    name = "additive" if isinstance(terms[0], Curve) else "linear"
    return TableModel(fit=name, study=owner.rows.study, basis=basis, coefficients=coefficients or (0,) * basis.width)


def step(owner: GuardedOwner, *terms, coefficients=None) -> Derivatives:
    model = model_of(owner, *terms, coefficients=coefficients)
    size = len(model.coefficients)
    return Derivatives.unpacked(owner.answer(model)[-packed_length(size) :], size)


def with_diagnoses(codes: np.ndarray) -> Rows:
    rows = rows_of(0)
    rows.columns[2] = codes
    inputs = (*rows.study.inputs[:2], Variable(name="diagnosis", levels=("flu", "guessed", "other")))
    return Rows(rows.study.model_copy(update={"inputs": inputs}), rows.columns)


@pytest.mark.parametrize("term", [DIAGNOSIS, C])
def test_a_category_or_flag_of_one_row_shows_that_row_only_without_the_rules(site, term):
    rows = with_diagnoses(np.arange(400) == 7)
    rows = rows if term is DIAGNOSIS else Rows(rows_of(0).study, rows.columns)

    np.testing.assert_allclose(4 * step(site(rows, min_count=1), A, B, term).hessian[3, 1:3], rows.columns[:2, 7])
    assert not step(site(rows), A, B, term).hessian[3].any()


@pytest.mark.parametrize("other_words", [0, 30])
def test_the_answer_does_not_tell_whether_a_rare_word_was_guessed(site, other_words):
    answers = []
    for code in (1, 2):
        codes = np.where(np.arange(400) < other_words, 2, 0)
        codes[100] = code
        owner = site(with_diagnoses(codes))
        answers.append(owner.answer(model_of(owner, A, DIAGNOSIS)))
        assert owner.description.inputs[2].merging
    np.testing.assert_array_equal(*answers)


def test_knots_around_one_row_and_a_single_gap_show_nothing(site):
    rows = rows_of(0)
    rows.columns[0, 8] = np.nan
    target = rows.columns[0, 7]
    narrow = Curve(input=0, knots=(-3, target - 1e-6, target, target + 1e-6, 3), median=0, has_flag=True)
    of_target, of_gap = 3, 6

    assert step(site(rows, "additive", 1), narrow).hessian[0, [of_target, of_gap]] == pytest.approx([0.25, 0.25])
    assert not step(site(rows, "additive"), narrow).hessian[[of_target, of_gap]].any()
    counts = site(rows, "additive").description.inputs[0].counts
    assert counts[counts > 0].min() >= 10
    with pytest.raises(ValidationError, match="two terms"):
        model_of(site(rows, "additive"), narrow, narrow)


def test_a_small_site_sets_at_most_a_third_as_many_parameters_as_it_has_rows(site):
    knots = tuple(np.linspace(-2, 2, 16))
    curves = [Curve(input=index, knots=knots, median=8, has_flag=False) for index in range(3)]

    assert np.linalg.matrix_rank(step(site(rows_of(0, count=45), "additive", 2), *curves).hessian) == 15
    notes = solve("additive", [rows_of(1), site(rows_of(0, count=45), "additive", 2)])[1].notes
    assert "1 site passed over knots" in notes[0]
    assert not site(rows_of(0, "quantity", 11), min_count=2).sends_sums


@pytest.mark.parametrize(("coefficients", "reason"), [((-25, 8), "weights rest on"), ((0, 20), "beyond ±30")])
def test_a_steep_model_gets_random_sums(site, caplog, coefficients, reason):
    owner = site(rows_of(0))
    first, second = (step(owner, A, coefficients=coefficients).gradient for _ in range(2))

    assert np.abs(first - second).max() > 1000
    assert reason in caplog.text


def test_a_site_answers_ten_steps_even_if_it_restarts(site):
    for number in (*range(10), 9):
        step(site(rows_of(0)), A, coefficients=(0, number / 10))
    with pytest.raises(SiteProblemError, match="more than 10 steps"):
        step(site(rows_of(0)), A, coefficients=(0, 1))


@pytest.mark.parametrize("family", ["classes", "survival"])
def test_a_site_with_three_cases_sends_no_sums_and_the_result_says_so(site, family):
    few = rows_of(1, family)
    few.columns[-1] = np.arange(400) < 3
    _, result, _ = solve("linear", [site(rows_of(0, family)), site(few, folder="oslo")])

    assert result.effects == solve("linear", [rows_of(0, family)])[1].effects
    assert "rules have changed the result: 1 site sent no sums" in result.notes[0]


def test_refused_steps_stop_a_linear_fit_and_end_an_additive_one_early(site):
    rows = rows_of(0, count=120, effect=lambda a: 40 * a)
    with pytest.raises(FitFailedError, match=r"rules of 1 site.* strongest column is 'a'"):
        solve("linear", [site(rows, min_count=30)])
    model, result, rounds = solve("additive", [site(rows, "additive", 40, "oslo")])

    assert "has stopped before a step" in result.notes[0]
    assert rounds <= 10
    assert np.mean((model.predictors(rows)[0] > 0) == rows.labels) > 0.9
