"""Compare a plan's models with statsmodels and R on the pooled rows, and check their refusals."""

from itertools import count

import numpy as np
import pytest
import statsmodels.formula.api as smf
from scipy import stats
from statsmodels.genmod.families import Binomial, Poisson
from statsmodels.stats.anova import anova_lm

from fedbus.statistics.studies.models import likelihoods
from fedbus.statistics.studies.models.analysis import ModelAnalysis
from fedbus.statistics.studies.models.design import design_columns, design_width
from fedbus.statistics.studies.models.state import ModelState
from fedbus.statistics.studies.plan import PlanTerm, StudyPlan
from fedbus.statistics.studies.refusals import AnalysisRefusedError
from tests.support.analyses import frames_of, variable
from tests.unit.statistics.studies.models.made_up import OUTCOMES, column, entry_of, fitted, patients

TABLE = patients()
OFFSET = column("exposure")


def pooled(table, family, terms, **options):
    if family == "gaussian":
        return smf.ols(f"I(weight - exposure) ~ {terms}", table).fit(**options)
    likelihood = Binomial() if family == "binomial" else Poisson()
    model = smf.glm(f"{OUTCOMES[family]} ~ {terms}", table, family=likelihood, offset=table.exposure)
    return model.fit(tol=1e-11, **options)


def estimates_of(result):
    return [coefficient.estimate for coefficient in result.coefficients]


def assert_same(estimates, values, errors):
    """Compare with the last coefficients, which follow any intercepts of sites."""
    values, errors = (np.array(numbers)[-len(estimates) :] for numbers in (values, errors))
    assert ([estimate.value for estimate in estimates] - values) / errors == pytest.approx(0, abs=1e-4)
    assert [estimate.standard_error for estimate in estimates] == pytest.approx(errors, rel=1e-4)


def test_columns_have_the_names_and_the_order_of_r():
    terms = [PlanTerm(variables=map(column, ["arm", "sex", "age"]), with_reference=[1])]

    names = [of_design.name for of_design in design_columns(terms)]
    assert names == ["armb:sexf:age", "armc:sexf:age", "armb:sexm:age", "armc:sexm:age"]
    assert design_width(terms) == 4


@pytest.mark.parametrize("by_site", [False, True])
@pytest.mark.parametrize("family", ["gaussian", "binomial", "poisson"])
def test_adjusted_crude_and_clustered_estimates_equal_the_pooled_ones(family, by_site):
    terms = "C(site) + C(arm) + age" if by_site else "C(arm) + age"
    result = fitted(TABLE, family, "arm", "age", offset=OFFSET, has_site_intercepts=by_site)
    expected, crude = pooled(TABLE, family, terms), pooled(TABLE, family, "age")

    assert_same(estimates_of(result), expected.params, expected.bse)
    assert_same([result.coefficients[-1].crude], crude.params, crude.bse)
    assert result.coefficients[-1].estimate.p_value == pytest.approx(expected.pvalues["age"], rel=1e-3)
    assert (result.log_likelihood, result.residual_freedom) == pytest.approx((expected.llf, expected.df_resid))
    # Unlike statsmodels, R counts the variance of least squares, and applies HC1 to no other family.
    assert result.aic == pytest.approx(expected.aic + 2 * (family == "gaussian"))
    without_hc1 = 1 if family == "gaussian" else np.sqrt(expected.df_resid / (len(TABLE) - 1))
    clustered = fitted(TABLE, family, "arm", "age", offset=OFFSET, has_site_intercepts=by_site, cluster="id")
    robust = pooled(TABLE, family, terms, cov_type="cluster", cov_kwds={"groups": TABLE.id})
    assert_same(estimates_of(clustered), robust.params, robust.bse * without_hc1)
    assert [test.subject for test in clustered.term_tests] == ["arm", "age"]
    age = clustered.coefficients[-1].estimate
    quantile = stats.t.ppf(0.975, 200 - 1) if family == "gaussian" else stats.norm.ppf(0.975)
    assert (age.high - age.value) / age.standard_error == pytest.approx(quantile)
    assert (result.clusters, clustered.clusters) == (None, 200)
    assert result.events == (None if family == "gaussian" else TABLE[OUTCOMES[family]].sum())


def test_cox_with_strata_clusters_and_an_offset_equals_r():
    result = fitted(TABLE, "cox", "arm", "age", offset=OFFSET, strata=[column("sex")], cluster="id")

    # coxph(Surv(days, ill) ~ factor(arm) + age + offset(exposure) + strata(site, sex), cluster = id)
    assert_same(estimates_of(result), [0.4836206, 1.019436, 0.03598121], [0.1848646, 0.1572599, 0.006130923])
    assert result.aic == pytest.approx(1638.157)
    # cox.zph(fit, "identity")
    assert [test.statistic for test in result.hazard_tests] == pytest.approx([4.328757, 0.3527113, 4.42002], rel=1e-4)
    alone = fitted(TABLE, "cox", "age", offset=OFFSET, cluster="id").coefficients[0]
    assert (result.coefficients[-1].crude, alone.crude) == (alone.estimate, None)


def test_neither_the_unit_of_time_nor_its_rounding_changes_cox():
    in_years = TABLE.assign(days=(TABLE.age + TABLE.days / 365) - TABLE.age)
    first, second = (fitted(table, "cox", "age") for table in (TABLE, in_years))

    assert (first.aic, first.hazard_tests[0].statistic) == pytest.approx((second.aic, second.hazard_tests[0].statistic))


def test_events_at_a_single_time_have_no_test_of_the_hazards():
    result = fitted(TABLE.assign(days=0.1), "cox", "age")

    assert not result.hazard_tests
    assert "too few different times" in result.notes[0]


def test_terms_and_the_site_get_tests_of_type_two():
    result = fitted(TABLE, "gaussian", "arm", "age", "arm:age", offset=OFFSET, has_site_intercepts=True)
    expected = anova_lm(pooled(TABLE, "gaussian", "C(arm) * age + C(site)"), typ=2).F

    in_order = expected[["C(arm)", "age", "C(arm):age", "C(site)"]]
    assert [test.statistic for test in result.term_tests] == pytest.approx(list(in_order))
    assert not any(coefficient.crude for coefficient in result.coefficients)


@pytest.mark.parametrize("family", ["binomial", "poisson"])
def test_a_site_without_events_counts_in_rows_and_in_the_test_of_sites(family):
    table = TABLE.copy()
    table.loc[table.site == 0, OUTCOMES[family]] = 0
    result = fitted(table, family, "age", offset=OFFSET, has_site_intercepts=True)
    expected = pooled(table[table.site > 0], family, "C(site) + age")

    assert_same(estimates_of(result), expected.params, expected.bse)
    assert (result.rows, result.residual_freedom, result.term_tests[-1].freedom) == (600, 596, 2)
    assert result.term_tests[-1].statistic == pytest.approx(pooled(table, family, "age").deviance - expected.deviance)


def test_fractional_counts_have_estimates_but_no_likelihood():
    table = TABLE.assign(visits=TABLE.visits / 3)
    result, expected = fitted(table, "poisson", "age", offset=OFFSET), pooled(table, "poisson", "age")

    assert_same(estimates_of(result), expected.params, expected.bse)
    assert (result.deviance, result.aic, result.events) == (pytest.approx(expected.deviance), None, None)
    assert "whole number" in result.notes[0]


def test_a_model_needs_no_terms():
    rate = fitted(TABLE, "poisson", offset=OFFSET).coefficients[0].estimate.value

    assert np.exp(rate) == pytest.approx(TABLE.visits.sum() / np.exp(TABLE.exposure).sum())
    assert not fitted(TABLE, "cox").coefficients
    assert fitted(TABLE, "gaussian", has_site_intercepts=True).term_tests[0].subject == "site"


def test_a_reference_without_complete_rows_is_dropped():
    result = fitted(TABLE.assign(age=TABLE.age.where(TABLE.arm > 0)), "binomial", "arm", "age")

    assert [(line.name, line.reference) for line in result.coefficients[1:]] == [("armc", "b"), ("age", "")]
    assert result.incomplete == (TABLE.arm == 0).sum()
    assert result.notes == ("No row of this model has arm = 'a'. The reference is 'b'.",)


def test_huge_counts_and_squared_years_need_at_most_ten_rounds(monkeypatch):
    monkeypatch.setattr("tests.support.analyses.MAX_STUDY_ROUNDS", 11)
    year = 2015 + TABLE.id % 8
    table = TABLE.assign(year=year, squared=year**2, visits=np.rint(np.exp(TABLE.age / 20 + 7 * TABLE.arm)))
    result = fitted(table, "poisson", "arm", "year", "squared", offset=OFFSET)
    expected = pooled(table.assign(year=year - 2018), "poisson", "C(arm) + year + I(year**2)", maxiter=20)

    assert_same(estimates_of(result)[-1:], expected.params, expected.bse)
    assert "overdispersed" in result.notes[0]


def test_deaths_in_person_time_are_not_called_overdispersed():
    years = np.random.default_rng(0).exponential(1, len(TABLE))
    table = TABLE.assign(visits=years < 2, log_years=np.log(np.minimum(years, 2)))

    assert not fitted(table, "poisson", "arm", offset=variable("log_years")).notes


@pytest.mark.parametrize(
    ("family", "changes", "kind", "subject"),
    [
        ("cox", {"ill": TABLE.ill + 1}, "not_binary", "ill"),
        ("cox", {"days": TABLE.days - 1}, "negative_time", "days"),
        ("cox", {"ill": 0}, "no_events", "ill"),
        ("cox", {"age": TABLE.site}, "constant_within", "age"),
        ("cox", {"age": TABLE.ill}, "separation", "age"),
        ("poisson", {"visits": -1}, "negative_count", "visits"),
        ("poisson", {"exposure": 1000}, "offset", ""),
        ("poisson", {"age": TABLE.site}, "constant_within", "age"),
        ("poisson", {"visits": TABLE.visits * TABLE.sex}, "separated_cell", "sex = f"),
        ("binomial", {"ill": 1}, "constant_outcome", "ill"),
        ("binomial", {"ill": TABLE.age > 60}, "separation", "age"),
        ("binomial", {"age": TABLE.ill * (TABLE.id < 30)}, "separation", "age"),
        ("gaussian", {"age": np.nan}, "no_complete_rows", ""),
        ("gaussian", {"age": TABLE.age[:4]}, "no_freedom", ""),
        ("gaussian", {"age": 0.1}, "constant", "age"),
        ("gaussian", {"sex": 1}, "single_level", "sex"),
        ("gaussian", {"age": 3 * TABLE.sex + 1}, "collinear", "age, sexm"),
        ("gaussian", {"sex": TABLE.sex | (TABLE.arm == 0)}, "empty_cell", "arm = a and sex = f"),
        ("gaussian", {"weight": TABLE.age + TABLE.exposure}, "perfect_fit", "weight"),
        ("gaussian", {"id": TABLE.id % 9}, "few_clusters", "id"),
    ],
)
def test_a_model_without_estimates_is_refused_with_its_cause(family, changes, kind, subject):
    options = {"offset": OFFSET, "cluster": "id", "has_site_intercepts": family != "cox"}
    with pytest.raises(AnalysisRefusedError) as refused:
        fitted(TABLE.assign(**changes), family, "arm", "sex", "age", "arm:sex", **options)

    assert refused.value.args == (kind, subject)
    assert subject in ModelAnalysis.reasons[kind].format(subject=subject)


def objecting(*calls):
    """Return an analysis whose sites object at these calls of their guards, counted from 0."""

    class Guarded(ModelAnalysis):
        def part_of(self, frame):
            part = super().part_of(frame)
            sums, numbers = part.sums, count()

            def guard(support):
                if next(numbers) in calls and frame.site == 0:
                    raise AnalysisRefusedError("step")

            part.sums = lambda state, _: sums(state, guard)
            return part

    return Guarded


def test_a_refused_crude_model_costs_only_itself():
    result = fitted(TABLE, "binomial", "sex", "age", analysis=objecting(1))

    assert estimates_of(result) == estimates_of(fitted(TABLE, "binomial", "sex", "age"))
    assert [bool(line.crude) for line in result.coefficients] == [False, False, True]
    assert "sex has no crude estimate" in result.notes[0]


def test_a_refused_step_is_shortened_twice():
    assert fitted(TABLE, "cox", "age", analysis=objecting(1, 2)).aic == pytest.approx(fitted(TABLE, "cox", "age").aic)
    with pytest.raises(AnalysisRefusedError, match="step"):
        fitted(TABLE, "cox", "age", analysis=objecting(1, 2, 3))


@pytest.mark.parametrize("changes", [{"levels": ((0, 1, 7),)}, {"levels": ((1, 1, 1),)}, {"columns": ()}])
def test_a_site_rejects_a_state_that_does_not_fit_the_plan(changes):
    analysis = ModelAnalysis(entry_of("binomial", "arm"), StudyPlan.model_construct(sites=("only",)))
    part = analysis.part_of(*frames_of([TABLE]))
    state = analysis.advanced(ModelState(), part.sums(ModelState(), None))

    with pytest.raises(ValueError, match="than the plan"):
        part.sums(ModelState(pooled=state.pooled.model_copy(update=changes), variants=state.variants), None)


def test_a_nested_term_does_not_read_as_an_interaction():
    result = fitted(TABLE, "gaussian", "sex", PlanTerm(variables=map(column, ["sex", "arm"]), with_reference=[0]))

    assert result.coefficients[-1].label == "arm within sex"
    assert "whether arm has an effect at any level of sex" in result.notes[0]


def test_poisson_gives_risk_ratios_only_for_single_events_without_an_offset():
    table = TABLE.assign(visits=TABLE.ill)
    plain, robust = fitted(table, "poisson"), fitted(table, "poisson", cluster="id")

    assert plain.ratio == robust.ratio == "risk ratio"
    assert "too wide" in plain.notes[0]
    assert not robust.notes
    assert fitted(TABLE, "poisson").ratio == fitted(table, "poisson", offset=OFFSET).ratio == "rate ratio"


def test_a_site_adds_all_its_blocks_of_rows_and_pearson_weights_each_residual(monkeypatch):
    monkeypatch.setattr(likelihoods, "BLOCK_ROWS", 70)
    table = TABLE.assign(visits=5 * TABLE.visits)
    result = fitted(table, "poisson", "age", offset=OFFSET)
    expected = pooled(table, "poisson", "age")

    assert_same(estimates_of(result), expected.params, expected.bse)
    assert f" {expected.pearson_chi2 / expected.df_resid:.1f} " in result.notes[0]
