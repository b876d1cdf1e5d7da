"""What a coordinator gets from a site's sums, also with a crafted schema or model."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace

import numpy as np
import pytest
from pydantic import ValidationError

from fedbus.sites.learner import SiteProblemError
from fedbus.sites.statistics.fits.contributor import GuardedContributor
from fedbus.sites.statistics.fits.reading import ReadRows
from fedbus.sites.statistics.fits.rows import exact_rows, guarded_rows
from fedbus.statistics.fits.basis import Basis, Curve, Levels, Slope
from fedbus.statistics.fits.formula import Formula, Rows, Variable
from fedbus.statistics.fits.interface import FitFailedError
from fedbus.statistics.fits.likelihoods.derivatives import Derivatives, packed_length
from fedbus.statistics.fits.model import TableModel
from fedbus.statistics.fits.registry import fit_named
from tests.unit.statistics.fits.test_solving import rows_of, solve

A = Slope(input=0, centre=0, spread=1)
LINE = Curve(input=0, knots=(-3, 3), median=0, has_flag=False)
DIAGNOSIS = Levels(input=2, levels=(0, 1, 2), reference=0)


@pytest.fixture
def site(tmp_path: Path):
    def contributor(rows: Rows, name: str = "linear", min_count: int = 10, folder: str = "lyon") -> GuardedContributor:
        fit = fit_named(name)
        (tmp_path / folder).mkdir(exist_ok=True)
        started = SimpleNamespace(run="heart", config=SimpleNamespace(users=3))
        run = SimpleNamespace(folder=tmp_path / folder, started=started)
        words = {index: np.nan_to_num(values, nan=-1).astype(np.int32) for index, values in enumerate(rows.columns)}
        read = ReadRows(rows, len(rows), words, {}, ())
        applies_rules = min_count > 1 and name == "additive"
        admitted = guarded_rows(read, fit, min_count) if applies_rules else exact_rows(read, fit)
        admission = SimpleNamespace(rows=admitted, guards_steps=min_count > 1, unlisted=0)
        return GuardedContributor(admission, run, min_count, has_grids=fit.has_curves)

    return contributor


def model_of(contributor: GuardedContributor, *terms, coefficients=None) -> TableModel:
    basis = Basis(has_intercept=True, terms=terms)
    name = "linear" if any(isinstance(term, Slope) for term in terms) else "additive"
    return TableModel(
        fit=name, formula=contributor.rows.formula, basis=basis, coefficients=coefficients or (0,) * basis.width
    )


def step(contributor: GuardedContributor, *terms, coefficients=None) -> Derivatives:
    model = model_of(contributor, *terms, coefficients=coefficients)
    size = len(model.coefficients)
    return Derivatives.unpacked(contributor.sums_at(model)[-packed_length(size) :], size)


def with_diagnoses(codes: np.ndarray) -> Rows:
    rows = rows_of(0)
    rows.columns[2] = codes
    inputs = (*rows.formula.inputs[:2], Variable(name="diagnosis", levels=("flu", "guessed", "other")))
    return Rows(rows.formula.model_copy(update={"inputs": inputs}), rows.columns)


def hessian_of_rows(contributor: GuardedContributor, *terms) -> np.ndarray:
    """Return the Hessian without the site's penalty, which follows from its histograms."""
    projection = contributor._projection(model_of(contributor, *terms).basis)
    return step(contributor, *terms).hessian - (projection.penalty if projection else 0)


def rows_apart(contributor: GuardedContributor, *terms) -> np.ndarray:
    """Return each row's leverage in the columns that the sums describe. With 1, a combination shows it alone."""
    model = model_of(contributor, *terms)
    design = model.basis.design(contributor.rows)
    if projection := contributor._projection(model.basis):
        design = projection.spread.T @ projection.simplified @ design
    np.testing.assert_allclose(4 * hessian_of_rows(contributor, *terms), design @ design.T, atol=1e-9)
    return (design * (np.linalg.pinv(design @ design.T, rcond=1e-12) @ design)).sum(axis=0)


@pytest.mark.parametrize(
    ("values", "knots"),
    [
        ({7: 0.5}, (-3, 0.5 - 1e-6, 0.5, 0.5 + 1e-6, 3)),
        ({7: 9}, (-3, 0, 8, 9)),
        # Each of these knots has many rows, but three values determine three coefficients.
        ({**dict.fromkeys(range(200), 0), **dict.fromkeys(range(200, 400), 10), 7: 7}, (-10, 5, 20)),
        ({**dict.fromkeys(range(400), 0), 7: 1}, (0, 1)),
        ({7: np.nan}, (-3, 3)),
    ],
    ids=["narrow", "outlier", "few values", "flag", "gap"],
)
def test_no_knots_set_one_row_apart(site, values, knots):
    rows = rows_of(0)
    rows.columns[0, [*values]] = [*values.values()]
    curve = Curve(input=0, knots=knots, median=0, has_flag=True)

    assert rows_apart(site(rows, "additive", 1), curve)[7] == pytest.approx(1)
    assert rows_apart(site(rows, "additive"), curve).max() < 0.5


def test_a_category_of_one_row_sets_that_row_apart_only_without_the_rules(site):
    rows = with_diagnoses(np.arange(400) == 7)

    assert rows_apart(site(rows, "additive", 1), LINE, DIAGNOSIS)[7] == pytest.approx(1)
    assert rows_apart(site(rows, "additive"), LINE, DIAGNOSIS).max() < 0.1


def test_an_additive_answer_does_not_count_the_few_rows_of_a_flag(site):
    answers = []
    for ones in (2, 7):
        rows = rows_of(0)
        rows.columns[1] = np.arange(400) < ones
        contributor = site(rows, "additive")
        answers.append(
            contributor.sums_at(model_of(contributor, LINE, Curve(input=1, knots=(0, 1), median=0, has_flag=False)))
        )

    assert contributor.description.inputs[1].merging
    np.testing.assert_allclose(*answers, atol=1e-10)


def test_the_answer_does_not_tell_whether_a_row_lies_at_a_knot(site):
    answers = []
    for value in (0.5, 0.5 + 1e-5):
        rows = rows_of(0)
        rows.columns[0, 7] = value
        narrow = Curve(input=0, knots=(-3, 0.5 - 1e-6, 0.5, 0.5 + 1e-6, 3), median=0, has_flag=False)
        contributor = site(rows, "additive")
        answers.append(step(contributor, narrow).hessian.diagonal() > 0)
        assert contributor.description.inputs[0].counts[contributor.description.inputs[0].counts > 0].min() >= 10

    np.testing.assert_array_equal(*answers)
    with pytest.raises(ValidationError, match="two terms"):
        model_of(contributor, narrow, narrow)


@pytest.mark.parametrize(("count", "min_count"), [(45, 2), (9, 2)])
def test_a_small_site_sets_at_most_a_third_as_many_parameters_as_it_has_rows(site, count, min_count):
    knots = tuple(np.linspace(-2, 2, 16))
    curves = [Curve(input=index, knots=knots, median=8, has_flag=False) for index in range(3)]
    contributor = site(rows_of(0, "quantity", count), "additive", min_count)

    assert 1 < np.linalg.matrix_rank(hessian_of_rows(contributor, *curves), tol=1e-9) <= count // 3
    assert (
        "1 site sent sums for simpler curves" in solve("additive", [rows_of(1, "quantity"), contributor])[1].warnings[0]
    )


@pytest.mark.large
def test_sites_that_differ_in_their_outcomes_do_not_teach_the_model_to_tell_them_apart(site):
    def with_noise(seed: int, count: int) -> Rows:
        random = np.random.default_rng(seed)
        values = random.normal(size=(count, 20))
        formula = Formula(inputs=tuple(Variable(name=f"x{index}") for index in range(20)), label=Variable(name="cost"))
        return Rows.of_encoded(formula, values, label=values[:, :4].sum(axis=1) / 2 + random.normal(size=count) / 2)

    rows, test = with_noise(0, 800), with_noise(1, 2000)
    parts = [rows[chosen] for chosen in np.split(np.argsort(rows.labels), [40, 240, 560, 720])]
    contributors = [site(part, "additive", folder=f"site{number}") for number, part in enumerate(parts)]
    guarded, pooled = (solve("additive", sites)[0].predictors(test)[0] for sites in (contributors, parts))

    assert np.mean((guarded - test.labels) ** 2) - np.mean((pooled - test.labels) ** 2) < 0.015 * test.labels.var()


@pytest.mark.parametrize(("coefficients", "reason"), [((-25, 8), "weights rest on"), ((0, 20), "beyond ±30")])
def test_a_steep_model_gets_random_sums(site, caplog, coefficients, reason):
    contributor = site(rows_of(0))
    first, second = (step(contributor, A, coefficients=coefficients).gradient for _ in range(2))

    assert np.abs(first - second).max() > 1000
    assert reason in caplog.text


def test_a_site_answers_ten_steps_even_if_it_restarts(site):
    for number in (*range(10), 9):
        step(site(rows_of(0)), A, coefficients=(0, number / 10))
    with pytest.raises(SiteProblemError, match="more than 10 steps"):
        step(site(rows_of(0)), A, coefficients=(0, 1))


def test_refused_steps_stop_a_linear_fit_and_end_an_additive_one_early(site):
    rows = rows_of(0, count=120, effect=lambda a: 40 * a)
    with pytest.raises(FitFailedError, match=r"1 site.*strongest column.*'a'"):
        solve("linear", [site(rows, min_count=30)])
    more_rows = rows_of(0, effect=lambda a: 40 * a)
    model, result, rounds = solve("additive", [site(more_rows, "additive", 60, "oslo")])

    assert "has stopped before a step" in result.notes[0]
    assert rounds <= 10
    assert np.mean((model.predictors(rows)[0] > 0) == rows.labels) > 0.9
