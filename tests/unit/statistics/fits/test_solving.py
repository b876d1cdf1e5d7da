"""The arithmetic of fits, without events."""

from __future__ import annotations

import hashlib
import re
from dataclasses import replace
from itertools import permutations

import numpy as np
import pytest
from scipy import stats
from statsmodels.discrete.discrete_model import MNLogit
from statsmodels.genmod.families import Binomial, Gaussian
from statsmodels.genmod.generalized_linear_model import GLM

from fedbus.agents.core.learning import algebra
from fedbus.agents.core.learning.calibration import pooled_calibration
from fedbus.agents.core.learning.integer_sums import UNIT
from fedbus.agents.core.schemas.fits import MAX_FIT_ROUNDS, FitAnswer
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.data.person_counts import UNKNOWN, Persons
from fedbus.statistics.fits import basis
from fedbus.statistics.fits.clusters import cluster_correction, clusters_of, sandwich, score_products
from fedbus.statistics.fits.families import family_of
from fedbus.statistics.fits.families.cox import observed_risk, predicted_risks
from fedbus.statistics.fits.formula import Formula, Rows, Variable
from fedbus.statistics.fits.interface import FitFailedError, SumsTooLargeError, as_integers
from fedbus.statistics.fits.knots import counts_on, grid_of, knots_of
from fedbus.statistics.fits.likelihoods import risk_sets
from fedbus.statistics.fits.likelihoods.concordance import concordance
from fedbus.statistics.fits.likelihoods.derivatives import Derivatives
from fedbus.statistics.fits.linear import LinearFit
from fedbus.statistics.fits.local import derivatives_at, fitted_alone, without_held_out
from fedbus.statistics.fits.model import read_model
from fedbus.statistics.fits.newton import newton_step
from fedbus.statistics.fits.registry import fit_named
from fedbus.statistics.fits.results.effects import usual_step
from fedbus.statistics.fits.smoothing import Penalties
from fedbus.statistics.fits.table_fit import TableFit

ILL = Variable(name="ill", levels=("no", "yes"))
DIED = Variable(name="died", is_yes_no=True)
FAMILIES = ("classes", "quantity", "survival")


def rows_of(seed: int, family: str = "classes", count: int = 400, effect=lambda a: a) -> Rows:
    """Return rows with the numbers a, b and c, of which c has no effect."""
    random = np.random.default_rng(seed)
    values = random.normal(size=(count, 3))
    risk = effect(values[:, 0]) - 0.5 * values[:, 1]
    inputs = tuple(Variable(name=name) for name in "abc")
    if family == "classes":
        return Rows.of_encoded(Formula(inputs=inputs, label=ILL), values, label=risk + random.logistic(size=count) > 0)
    if family == "quantity":
        formula = Formula(inputs=inputs, label=Variable(name="cost"))
        return Rows.of_encoded(formula, values, label=risk + random.normal(size=count))
    times = np.ceil(random.exponential(20 * np.exp(-risk)))
    followed = random.integers(1, 80, count)
    formula = Formula(inputs=inputs, label=Variable(name="days", centre=15, spread=15), event=DIED)
    return Rows.of_encoded(formula, values, label=np.minimum(times, followed), event=times <= followed)


def solve(name: str | TableFit, parts: list, is_away=lambda number: False):
    """Return the model, the result and the rounds. A part is rows or an owner, and the last one can be away."""
    fit = fit_named(name) if isinstance(name, str) else name
    contributors = [fit.contributor_of(part) if isinstance(part, Rows) else part for part in parts]
    solved = fit.start(contributors[0].rows.formula)
    for number in range(1, MAX_FIT_ROUNDS + 1):
        present = contributors[:-1] if is_away(number) else contributors
        total = sum(as_integers(fit.sums(contributor, solved.model), len(contributors)) for contributor in present)
        assert len(total) == solved.sums
        solved = fit.solve(total / UNIT, solved.model, ["last"] * is_away(number))
        assert solved.begins_again == (number > 1 and is_away(number) != is_away(number - 1))
        if solved.result:
            return read_model(solved.model), solved.result, number
    raise AssertionError("the fit has outlasted its rounds")


def gap_between(first, second, rows: Rows) -> np.ndarray:
    """Return the differences of two models' predictors. Those of Cox's model have no level."""
    gap = first.predictors(rows) - second.predictors(rows)
    return gap - gap.mean() if rows.formula.event else gap


def test_products_and_inverses_are_accurate_and_do_not_depend_on_the_order_of_the_additions():
    random = np.random.default_rng(0)
    left = random.normal(size=(230, 700)) * 10.0 ** random.integers(-3, 3, (230, 1))
    order = random.permutation(700)
    square = algebra.product(left, left.T)

    assert square.tobytes() == algebra.product(left[:, order], left[:, order].T).tobytes()
    np.testing.assert_allclose(square, left @ left.T, rtol=1e-9)
    np.testing.assert_allclose(algebra.inverse(square), np.linalg.inv(square), rtol=1e-6)
    left[200] = left[3] - left[150]
    with pytest.raises(algebra.SingularError, match="200"):
        algebra.inverse(left @ left.T)


@pytest.mark.parametrize(("name", "digest"), [("linear", "9f2f96961da209e8"), ("additive", "c0aa5b1f6edbb2ca")])
def test_the_same_sums_give_the_same_bits_on_every_machine_and_in_every_version(name, digest):
    """Recordings replay only while this holds. Sums with few digits do not depend on the owner's processor."""
    values = (np.random.PCG64(1).random_raw((900, 8)) % 61) / 10 - 3
    formula = Formula(inputs=tuple(Variable(name=f"x{index}") for index in range(7)), label=ILL)
    contributor = fit_named(name).contributor_of(
        Rows.of_encoded(formula, values, label=values[:, 0] / 2 + values[:, 7] > 1.025)
    )
    exact_answer = contributor.sums_at
    contributor.sums_at = lambda model: np.floor(exact_answer(model) * 4096 + 0.4871) / 4096

    assert hashlib.sha256(solve(name, [contributor])[0].to_bytes()).hexdigest()[:16] == digest


@pytest.mark.parametrize("name", ["linear", "additive"])
def test_the_division_of_the_rows_does_not_change_the_model(name):
    rows = rows_of(0)
    by_class = rows[np.argsort(rows.labels)]
    divided, _, rounds = solve(name, [by_class[:1], by_class[1:150], by_class[150:]])

    np.testing.assert_allclose(divided.vector, solve(name, [rows])[0].vector, atol=1e-6)
    assert rounds <= 10


@pytest.mark.parametrize("family", FAMILIES)
def test_the_size_of_the_blocks_does_not_change_the_model(family, monkeypatch):
    whole = solve("linear", [rows_of(0, family)])[1]
    monkeypatch.setattr(basis, "BLOCK_ROWS", 17)
    monkeypatch.setattr(risk_sets, "BLOCK_ROWS", 17)

    np.testing.assert_allclose(solve("linear", [rows_of(0, family)])[1].numbers()[1], whole.numbers()[1], atol=1e-9)


@pytest.mark.parametrize("name", ["linear", "additive"])
def test_a_fit_begins_again_when_an_owner_leaves_or_returns(name):
    parts = [rows_of(seed) for seed in range(3)]
    left = solve(name, parts, lambda number: number > 2)[1]
    returned = solve(name, parts, lambda number: number == 3)[1]

    assert left.effects == solve(name, parts[:2])[1].effects
    assert left.warnings == ["The fit went on without last."]
    assert returned == solve(name, parts)[1]
    with pytest.raises(FitFailedError, match="has begun 4 times"):
        solve(name, parts, lambda number: number % 2 == 0)


def test_a_curve_finds_a_bend_and_its_band_has_the_truth():
    _, result, _ = solve("additive", [rows_of(0, "quantity", 3000, np.abs)])
    knots = [effect for effect in result.effects if effect.column == "a"]
    truth = [abs(float(knot.level)) - abs(float(knot.reference)) for knot in knots]

    assert len(knots) == 16
    assert sum(knot.low <= value <= knot.high for knot, value in zip(knots, truth, strict=True)) >= 12
    assert max(abs(knot.estimate - value) for knot, value in zip(knots[1:-1], truth[1:-1], strict=True)) < 0.25


def test_an_additive_model_learns_from_missing_values_and_names_a_constant_column():
    rows = rows_of(0)
    rows.columns[1, (rows.labels == 1) & (np.arange(400) % 3 == 0)] = np.nan
    rows.columns[2] = 7
    _, result, _ = solve("additive", [rows])

    assert next(effect for effect in result.effects if effect.level == "(missing)").low > 1
    assert result.description.rows == 400
    assert result.notes[-1].endswith("constant or nearly so: c.")


@pytest.mark.parametrize(
    ("family", "column_c", "message"),
    [
        ("classes", lambda rows: 7, "the column 'c' is constant"),
        ("quantity", lambda rows: 2 * rows.columns[1] + 1, "'c' follows exactly from 'b', so"),
        ("classes", lambda rows: rows.columns[0] - rows.columns[1], "'c' follows exactly from 'a', 'b'"),
        ("classes", lambda rows: rows.labels + rows.columns[2] / 20, "coefficient of 'c' keeps growing"),
        ("classes", lambda rows: rows.labels * (rows.columns[2] > 1), "coefficient of 'c' keeps growing"),
        ("classes", lambda rows: np.nan, r"no rows.* 800 rows.*\(c: 800\)"),
        ("survival", lambda rows: rows.columns[0, 0], r"'c'.*constant within"),
    ],
)
def test_a_linear_fit_names_the_column_that_stops_it(family, column_c, message):
    parts = [rows_of(seed, family) for seed in range(2)]
    for rows in parts:
        rows.columns[2] = column_c(rows)
    with pytest.raises(FitFailedError, match=message):
        solve("linear", parts)


def test_a_linear_fit_needs_each_class_and_more_rows_than_coefficients():
    rows = rows_of(0)
    staged = Formula(inputs=rows.formula.inputs, label=Variable(name="stage", levels=("I", "II", "III")))
    with pytest.raises(FitFailedError, match=r"class 'III'.*schema"):
        solve("linear", [Rows(staged, rows.columns)])
    with pytest.raises(FitFailedError, match=r"4 rows.* 4 coefficients"):
        solve("linear", [rows_of(0, "quantity", count=4)])
    assert solve("linear", [rows_of(0, "quantity", count=5)])[1].description.rows == 5


def test_limits_are_refused_with_their_numbers():
    wide = Formula(inputs=tuple(Variable(name=f"x{index}") for index in range(1000)), label=ILL)
    with pytest.raises(FitFailedError, match=r"1,001 coefficients.* 1,000"):
        fit_named("linear").start(wide)
    for wrong in (2.0**29, np.nan):
        with pytest.raises(SumsTooLargeError):
            as_integers(np.array([wrong]), contributors=3)


@pytest.mark.parametrize("by_site", [False, True])
@pytest.mark.parametrize("family", FAMILIES)
def test_the_scored_model_is_that_of_a_fit_without_the_held_out_rows(family, by_site):
    fit = LinearFit(has_site_intercepts=by_site)
    own, *others = (rows_of(seed, family) for seed in range(3))
    training, held_out = own[:320], own[320:]
    together = solve(fit, [own, *others])[0]
    expected = solve(fit, [training, *others])[0]
    sent = derivatives_at(together, np.array(together.origin.coefficients), own)

    def distance(model) -> float:
        return float(np.abs(gap_between(model, expected, held_out)).mean())

    assert distance(without_held_out(together, training, held_out, sent)) < 0.02 * distance(together)


def test_the_concordance_counts_each_comparable_pair():
    rows = rows_of(0, "survival", 80)
    risks, times, events = rows.columns[0].round(), rows.labels, rows.outcome("event")
    points = [
        (1 + np.sign(risks[first] - risks[second])) / 2
        for first, second in permutations(range(80), 2)
        if events[first] and (times[first], False) < (times[second], not events[second])
    ]
    assert concordance(times, events, risks) == pytest.approx(np.mean(points))


@pytest.mark.parametrize("family", FAMILIES)
def test_a_true_model_is_calibrated_and_an_exaggerated_one_is_not(family):
    training, *sites = (rows_of(seed, family, 4000) for seed in range(3))
    model = solve("linear", [training])[0]

    def largest_miss(factor: float) -> float:
        scaled = model.with_vector(factor * model.vector)
        groups = [group for rows in sites for group in family_of(model.formula).calibration(scaled, rows, training, 10)]
        pooled = pooled_calibration(groups)
        assert [group.rows for group in pooled] == [800] * 10
        return max(abs(group.predicted - group.observed) for group in pooled)

    assert largest_miss(1) < 0.1 < largest_miss(3)


def test_least_squares_gives_the_table_of_the_textbook_in_the_units_of_the_columns():
    random = np.random.default_rng(0)
    age = random.normal(60, 12, 30)
    smokes = np.arange(30) % 4 == 0
    ward = np.arange(30) % 3
    cost = 900 - 3 * age + 40 * smokes + 25 * (ward == 2) + random.normal(0, 30, 30)
    inputs = (
        Variable(name="age", centre=50, spread=20),
        Variable(name="smokes", is_yes_no=True),
        Variable(name="ward", levels=("a", "b", "c")),
    )
    formula = Formula(inputs=inputs, label=Variable(name="cost", centre=700, spread=100))
    rows = Rows.of_encoded(formula, np.column_stack([age, smokes, np.eye(3)[ward]]), label=cost)
    effects = solve("linear", [rows[:11], rows[11:]])[1].effects

    design = np.column_stack([np.ones(30), age, smokes, ward == 1, ward == 2])
    estimates, squares, *_ = np.linalg.lstsq(design, cost)
    errors = np.sqrt(np.linalg.inv(design.T @ design).diagonal() * squares / 25)
    p_values = 2 * stats.t.sf(abs(estimates / errors), 25)
    expected = [estimates, errors, *stats.t.interval(0.95, 25, estimates, errors), p_values]
    found = [(each.estimate, each.standard_error, each.low, each.high, each.p_value) for each in effects]
    np.testing.assert_allclose(np.transpose(found), expected, rtol=1e-4, atol=1e-9)
    assert [each.kind for each in effects] == ["intercept", "slope", "level", "level", "level"]
    assert [usual_step(spread) for spread in (0.31, 0.32, 3.1, 3.2)] == [0.1, 1, 1, 10]


def test_each_class_gets_its_own_effects_with_normal_intervals():
    random = np.random.default_rng(0)
    values = random.normal(3, 2, (150, 2))
    labels = (values @ [[0, 0.4, -0.2], [0, -0.3, 0.1]] + random.gumbel(size=(150, 3))).argmax(axis=1)
    formula = Formula(inputs=(Variable(name="a"), Variable(name="b")), label=Variable(name="kind", levels=tuple("xyz")))
    effects = solve("linear", [Rows.of_encoded(formula, values, label=labels)])[1].effects

    fit = MNLogit(labels, np.column_stack([np.ones(150), values])).fit(disp=False)
    expected = [by_class.T.ravel() for by_class in (fit.params, fit.bse, fit.params - 1.959964 * fit.bse, fit.pvalues)]
    found = [(each.estimate, each.standard_error, each.low, each.p_value) for each in effects]
    np.testing.assert_allclose(np.transpose(found), expected, rtol=1e-3, atol=1e-4)
    assert [each.outcome for each in effects] == [*"yyyzzz"]
    assert all(each.p_value is None for each in solve("additive", [rows_of(0, "quantity", 60)])[1].effects)


def test_one_newton_step_solves_ridge_regression_from_anywhere():
    random = np.random.default_rng(0)
    design = random.normal(size=(12, 3))
    labels = random.normal(size=12)
    start = np.array([3.0, -5, 8])
    penalty = np.diag([0, 2.0, 7])
    residuals = labels - design @ start
    step = newton_step(Derivatives(residuals @ residuals, design.T @ residuals, design.T @ design), start, penalty)

    solver = np.linalg.solve(design.T @ design + penalty, design.T)
    ridge = solver @ labels
    squares = np.square(labels - design @ ridge).sum()
    freedom = np.trace(design @ solver)
    gain = residuals @ residuals + start @ penalty @ start - squares - ridge @ penalty @ ridge
    np.testing.assert_allclose(start + step.change, ridge)
    assert (step.deviance, step.freedom, step.gain) == pytest.approx((squares, freedom, gain))
    assert step.residual_variance(12) == pytest.approx(squares / (12 - freedom))

    allowance = np.array([4, 2, 1.0])
    damped = (np.linalg.solve(step.hessian + np.diag(0.1 * 3**at / allowance**2), step.gradient) for at in range(20))
    np.testing.assert_allclose(step.damped(allowance), next(each for each in damped if all(abs(each) <= 2 * allowance)))
    np.testing.assert_array_equal(step.damped(10 * allowance), step.change)


def test_risks_until_the_horizon_are_those_of_breslow_and_of_kaplan_and_meier():
    formula = Formula(inputs=(Variable(name="a"),), label=Variable(name="days", centre=15.4), event=DIED)
    rows = Rows.of_encoded(formula, np.zeros((6, 1)), label=[16, 4, 15, 9, 4, 9], event=[1, 1, 1, 0, 1, 1])
    assert observed_risk(rows) == pytest.approx(1 - (4 / 6) * (3 / 4) * (1 / 2))

    hazard_ratios = np.array([1, 2, 3, 5, 7, 11])
    baseline = 2 / 29 + 1 / 20 + 1 / 4
    predicted = predicted_risks(np.log([0.5, 4]), rows, np.log(hazard_ratios))
    np.testing.assert_allclose(predicted, 1 - np.exp(-baseline * np.array([0.5, 4])))


def test_the_sandwich_adds_the_scores_of_each_person_and_keeps_rows_without_an_id_apart():
    clusters = clusters_of(Persons(np.array([7, UNKNOWN, 7, 2, UNKNOWN, 2, 7, 2])))
    scores = np.random.default_rng(0).normal(size=(2, 8))
    by_person = [scores[:, rows].sum(axis=1) for rows in ([0, 2, 6], [3, 5, 7], [1], [4])]
    covariance = np.array([[2, -1], [-1, 3.0]])
    expected = sum(np.outer(covariance @ score, covariance @ score) for score in by_person)
    np.testing.assert_allclose(sandwich(covariance, score_products(scores, clusters)), expected)
    assert clusters_of(Persons(np.arange(8))) is None

    def correction(family: str) -> float:
        return cluster_correction(4, 8, 6, is_least_squares=family == "quantity", is_cox=family == "survival")

    assert list(map(correction, FAMILIES)) == pytest.approx([4 / 3, 4 / 3 * 7 / 6, 1])


@pytest.mark.parametrize(
    ("counts", "most", "knots", "median"),
    [
        ([1] * 100, 5, (4, 24, 49, 74, 94), 2),
        ([1] * 30, 5, (4, 14, 24), 1),
        ([1, 0, 9, 1, 60, 10], 5, (0, 3, 4, 5), 2),
        ([3, 80, 1, 1, 1, 14], 3, (1, 5), 0),
    ],
    ids=["quantiles inside a margin", "ten rows apart", "all values if they are few", "ties"],
)
def test_knots_lie_at_quantiles_with_enough_rows_between_them(counts, most, knots, median):
    assert knots_of(np.arange(len(counts), dtype=float), np.array(counts, float), most) == (knots, median)


@pytest.mark.parametrize(("spread", "step"), [(19, 1), (20, 2), (50, 5)])
def test_a_grid_has_round_steps_around_the_centre_and_counts_the_nearest_numbers(spread, step):
    grid = grid_of(Variable(name="year", centre=20_000.4, spread=spread))
    np.testing.assert_array_equal(grid[grid > 1_000], 20_000 + step * np.arange(-90, 91))
    assert {0, 0.01, -0.015, 700, -700} <= set(grid)
    counts = counts_on(grid, np.array([-1e9, 20_000 - 0.4 * step, 20_000 + 0.4 * step, 20_000 + 0.6 * step]))
    assert dict(zip(grid[counts > 0], counts[counts > 0], strict=True)) == {-700: 1, 20_000: 2, 20_000 + step: 1}


def test_the_weights_of_penalties_take_the_step_of_fellner_and_schall():
    model = solve("additive", [rows_of(0, "quantity", 60)])[0]
    penalties = Penalties(model)
    weights = {"bends": 3.0, "slopes": 0.5}
    bends, slopes = (penalties.matrix({name: name == wanted for name in weights}) for wanted in weights)
    total = 3 * bends + 0.5 * slopes
    covariance = np.linalg.inv(total + 2 * np.eye(len(total)))
    coefficients = np.random.default_rng(0).normal(size=len(total))

    def expected(weight: float, matrix) -> float:
        freedom = weight * np.trace((np.linalg.pinv(total) - covariance) @ matrix)
        return 1.7 * freedom / (coefficients @ matrix @ coefficients)

    found = penalties.updated(weights, coefficients, covariance, variance=1.7)
    assert found == pytest.approx({"bends": expected(3, bends), "slopes": expected(0.5, slopes)})
    for factor, limit in ((0, 1e5), (1e6, 1e-2)):
        assert set(penalties.updated(weights, factor * coefficients, covariance, 1.7).values()) == {limit}


def test_the_effects_of_an_additive_model_add_up_to_its_predictions():
    random = np.random.default_rng(0)
    dose = random.integers(1, 6, 120)
    smokes = random.random(120) < 0.8
    ward = random.choice(3, 120, p=[0.2, 0.5, 0.3])
    inputs = (
        Variable(name="dose", centre=3),
        Variable(name="smokes", is_yes_no=True),
        Variable(name="ward", levels=("a", "b", "c")),
    )
    values = np.column_stack([dose, smokes, np.eye(3)[ward]])
    is_ill = random.logistic(abs(dose - 2) + smokes - ward - 1) > 0
    rows = Rows.of_encoded(Formula(inputs=inputs, label=ILL), values, label=is_ill)
    model, result, _ = solve("additive", [rows])
    effects = {(each.column, each.level): each.estimate for each in result.effects}

    # A reference has no line, or the effect 0.
    by_column = [
        [effects.get((variable.name, variable.text(value)), 0) for value in column]
        for variable, column in zip(inputs, rows.columns.astype(int).tolist(), strict=False)
    ]
    np.testing.assert_allclose(effects["", ""] + np.sum(by_column, axis=0), model.predictors(rows)[0], atol=1e-9)
    assert [(each.kind, each.reference) for each in result.effects if each.column == "smokes"] == [("level", "no")]


def visits_at_sites(family: str) -> list[Rows]:
    """Return three sites of unequal size and outcome, with three rows for each person."""
    sites = [rows_of(seed, family, 60 + 15 * seed, lambda a, seed=seed: a + seed - 1) for seed in range(3)]
    return [replace(rows, persons=Persons(np.arange(len(rows)) // 3, most_rows=3)) for rows in sites]


@pytest.mark.parametrize("is_clustered", [False, True])
@pytest.mark.parametrize("by_site", [False, True])
@pytest.mark.parametrize("family", ["classes", "quantity"])
def test_intercepts_of_sites_and_clusters_give_the_slopes_and_errors_of_the_pooled_rows(family, by_site, is_clustered):
    sites = visits_at_sites(family)
    model, result, _ = solve(LinearFit(has_site_intercepts=by_site, is_clustered=is_clustered), sites)

    pooled = Rows(sites[0].formula, np.hstack([rows.columns for rows in sites]))
    intercepts = np.eye(3).repeat([*map(len, sites)], axis=0) if by_site else np.ones(225)
    design = np.column_stack([pooled.columns[:3].T, intercepts])
    fit = GLM(pooled.labels, design, Binomial() if family == "classes" else Gaussian()).fit()
    covariance, freedom = fit.cov_params(), fit.df_resid
    if is_clustered:
        by_person = (design * fit.resid_response[:, None]).reshape(75, 3, -1).sum(axis=1)
        influences = by_person @ fit.normalized_cov_params
        covariance = influences.T @ influences * 75 / 74 * (224 / freedom if family == "quantity" else 1)
        freedom = 74
    errors = np.sqrt(covariance.diagonal())
    reach = stats.t.ppf(0.975, freedom if family == "quantity" else np.inf) * errors
    found = [(each.estimate, each.standard_error, each.high - each.estimate) for each in result.effects[1:]]
    np.testing.assert_allclose(found, np.transpose([fit.params, errors, reach])[:3], rtol=5e-4)
    assert fit.family.fitted(model.predictors(pooled)).mean() == pytest.approx(pooled.labels.mean(), abs=1e-4)
    assert ("own" in result.method, "75 clusters" in result.method) == (by_site, is_clustered)


@pytest.mark.parametrize(
    ("persons", "outcome"), [(9, "need 10 persons"), (10, "10 clusters"), (39, "39 clusters"), (40, "^$")]
)
def test_few_clusters_stop_a_fit_or_get_a_note(persons, outcome):
    rows = replace(rows_of(0, "quantity", 120), persons=Persons(np.arange(120) % persons, most_rows=14))
    try:
        said = " ".join(solve(LinearFit(is_clustered=True), [rows])[1].notes)
    except FitFailedError as error:
        said = error.message
    assert re.search(outcome, said)


def test_a_column_that_is_constant_within_each_site_gives_way_to_their_intercepts():
    sites = visits_at_sites("quantity")
    for size, rows in enumerate(sites):
        rows.columns[1] = size
    _, result, _ = solve(LinearFit(has_site_intercepts=True), sites)
    assert [effect.column for effect in result.effects] == ["", "a", "c"]
    assert result.notes[-1].endswith("each site: b.")


CURRENT = FitAnswer(min_count=10, stops_for_doubts=True)


@pytest.mark.parametrize(
    ("settings", "answers", "expected"),
    [
        ({}, [CURRENT, CURRENT], (True, False)),
        ({}, [CURRENT, FitAnswer(min_count=10, has_clusters=True)], (False, True)),
        ({}, [], (False, False)),
        ({"sites": ("bern",)}, [CURRENT], (False, False)),
        ({"protection": object()}, [CURRENT, CURRENT], (False, False)),
    ],
)
def test_intercepts_need_several_unmasked_sites_that_all_can_and_clusters_only_one(settings, answers, expected):
    fit = LinearFit().at_sites(RunConfig.model_construct(**{"sites": ("bern", "lyon")} | settings), answers)
    model = solve(fit, [rows_of(0, "quantity", 30)])[0]
    assert (model.basis.has_site_intercepts, model.is_clustered) == expected


@pytest.mark.parametrize("family", FAMILIES)
def test_the_local_baseline_owes_nothing_to_the_other_sites(family):
    own, other = rows_of(0, family), rows_of(1, family, effect=lambda a: 1 - 2 * a)
    together = solve(LinearFit(has_site_intercepts=True), [own, other])[0]
    assert np.abs(gap_between(fitted_alone(together, own), solve("linear", [own])[0], own)).max() < 0.05


def test_the_notes_count_the_rows_left_out_and_name_categories_without_rows_or_without_a_name():
    rows = rows_of(0, "quantity", 60)
    ward = Variable(name="ward", levels=("north", "typo", "south", "other"))
    formula = rows.formula.model_copy(update={"inputs": (*rows.formula.inputs[:2], ward)})
    rows.columns[2] = np.resize([0, 2, 3], 60)
    rows.columns[0, :2] = rows.columns[1, 1:6] = np.nan
    result = solve("linear", [Rows(formula, rows.columns)])[1]
    incomplete, empty = result.other_notes
    assert re.search(r"60 rows.* 54, .* 6 rows.*\(b: 5, a: 2\)", incomplete)
    assert re.findall(r"= '(\w+)'", empty) == ["typo"]
    assert ['"other"' in warning for warning in result.warnings] == [True]
