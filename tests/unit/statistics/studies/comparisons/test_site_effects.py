"""The sites' own effects and their meta-analysis, beside statsmodels."""

import numpy as np
import pandas as pd
import pytest
import statsmodels.api as sm
from statsmodels.stats.meta_analysis import combine_effects

from fedbus.statistics.studies.comparisons.meta_analysis import Pooling
from fedbus.statistics.studies.comparisons.site_effects import SiteEffectsAnalysis, SiteEffectsState
from fedbus.statistics.studies.plan import PlanTerm, Regression, SiteEffectsEntry, StudyPlan
from fedbus.statistics.studies.refusals import AnalysisRefusedError
from tests.support.analyses import analysed, frames_of, variable


def tables_of(sites, rows=150):
    tables = []
    for site in range(sites):
        random = np.random.default_rng(site)
        arm, x = random.integers(3, size=rows), random.normal(size=rows)
        predictor = (site - 1.5) * (arm == 1) + x / 2
        outcomes = {
            "gaussian": random.normal(predictor),
            "binomial": random.logistic(predictor) > 0,
            "poisson": random.poisson(np.exp(predictor)),
            "cox": random.exponential(np.exp(-predictor)),
            "died": random.random(rows) < 0.7,
        }
        tables.append(pd.DataFrame({"arm": arm, "x": x, "z": 0.1, "id": np.arange(rows) // 2, **outcomes}, dtype=float))
    return tables


def entry_of(family="binomial", **more):
    terms = [PlanTerm(variables=(one,)) for one in (variable("x"), variable("arm", "A", "B", "C"), variable("z"))]
    event = variable("died") if family == "cox" else None
    regression = Regression(text="", family=family, outcome=variable(family), event=event, terms=terms, **more)
    return SiteEffectsEntry(name="by_site", regression=regression, term=1)


def fitted_alone(table, family="binomial", **options):
    design = np.column_stack([table.arm == 1, table.arm == 2, table.x])
    outcome = table[family].to_numpy()
    if family == "cox":
        fit = sm.PHReg(outcome, design, table.died.to_numpy()).fit()
    else:
        model = {"gaussian": sm.OLS, "binomial": sm.Logit, "poisson": sm.Poisson}[family]
        fit = model(outcome, sm.add_constant(design, prepend=False)).fit(**options)
    return fit.params[0], fit.bse[0]


def near(estimate):
    return pytest.approx((estimate.value, estimate.standard_error), rel=1e-5)


@pytest.mark.parametrize("family", ["gaussian", "binomial", "poisson", "cox"])
def test_plain_and_masked_meta_analyses_equal_that_of_the_sites_own_fits(family):
    tables = tables_of(4)
    values, errors = np.transpose([fitted_alone(table, family) for table in tables])
    expected = combine_effects(values, errors**2, method_re="dl")
    plain = analysed(SiteEffectsAnalysis, entry_of(family), tables).effects[0]
    masked = analysed(SiteEffectsAnalysis, entry_of(family), tables, is_masked=True).effects[0]
    for effect in plain, masked:
        assert near(effect.common) == (expected.mean_effect_fe, expected.sd_eff_w_fe)
        assert near(effect.random) == (expected.mean_effect_re, expected.sd_eff_w_re)
        spread = effect.heterogeneity.statistic, effect.i_squared, effect.tau_squared
        assert spread == pytest.approx((expected.q, expected.i2, expected.tau2), rel=1e-5)
    assert [site.weight for site in plain.sites] == pytest.approx(expected.weights_rel_re, rel=1e-5)
    assert (masked.sites, masked.site_count) == ((), 4)


@pytest.mark.parametrize("is_masked", [False, True])
def test_sites_that_are_left_out_do_not_count_in_the_test_of_heterogeneity(is_masked):
    tables = tables_of(4)
    values, errors = np.transpose([fitted_alone(table, "gaussian") for table in tables])
    expected = combine_effects(values, errors**2).test_homogeneity()
    unable = [tables[0][:0], tables[1].query("arm != 1")]
    effect = analysed(SiteEffectsAnalysis, entry_of("gaussian"), tables + unable, is_masked=is_masked).effects[0]
    assert (effect.site_count, effect.heterogeneity.freedom) == (4, 3)
    assert effect.heterogeneity.p_value == pytest.approx(expected.pvalue, rel=1e-3, abs=0)


def test_equal_sites_have_no_heterogeneity():
    effect = analysed(SiteEffectsAnalysis, entry_of(), tables_of(1) * 2).effects[0]
    assert (effect.tau_squared, effect.i_squared, effect.random) == (0, 0, effect.common)


def test_a_site_needs_ten_clusters_for_clustered_errors():
    first, second, third = tables_of(3)
    tables = [first, second[:20], third[:18]]
    effect = analysed(SiteEffectsAnalysis, entry_of("gaussian", cluster="id"), tables).effects[0]
    expected = fitted_alone(first, "gaussian", cov_type="cluster", cov_kwds={"groups": first.id.astype(int)})
    assert near(effect.sites[0].estimate) == expected
    assert effect.left_out == ("site2",)


@pytest.mark.parametrize(("family", "events"), [("binomial", "binomial"), ("poisson", "poisson"), ("cox", "died")])
def test_a_site_is_left_out_only_if_the_effect_itself_has_no_estimate(family, events):
    (table,) = tables_of(1)
    is_separated = (table[events] == 0) & (table.index < 30)
    able = [table.assign(z=2 * table.x + 1), table.assign(z=~is_separated), table[table.arm != 2]]
    without_events = [table.assign(**{events: table[events] * (table.arm != arm)}) for arm in (0, 1)]
    unable = [table[table.arm != 0], table.assign(z=table.arm == 1), table[:0], table[:1], *without_events]
    effect = analysed(SiteEffectsAnalysis, entry_of(family), able + unable).effects[0]
    assert effect.left_out == tuple(f"site{index}" for index in range(3, 9))
    assert near(effect.sites[0].estimate) == fitted_alone(table, family)
    assert near(effect.sites[1].estimate) == fitted_alone(table[~is_separated], family)


@pytest.mark.parametrize("unit", [1e-9, 1e9])
def test_masked_totals_keep_their_digits_in_any_unit(unit):
    tables = tables_of(4)
    scaled = [table.assign(gaussian=table.gaussian * unit) for table in tables]
    usual = analysed(SiteEffectsAnalysis, entry_of("gaussian"), tables).effects[0]
    effect = analysed(SiteEffectsAnalysis, entry_of("gaussian"), scaled, is_masked=True).effects[0]
    assert effect.tau_squared / unit**2 == pytest.approx(usual.tau_squared)


def test_masks_need_four_able_sites_for_each_coefficient():
    first, *others = tables_of(4)
    result = analysed(SiteEffectsAnalysis, entry_of(), [first[first.arm != 2], *others], is_masked=True)
    assert [effect.name for effect in result.effects] == ["armB"]
    assert result.notes == ("3 of 4 sites can estimate “arm: C vs A” alone, and a comparison needs 4.",)
    with pytest.raises(AnalysisRefusedError, match="few_able_sites"):
        analysed(SiteEffectsAnalysis, entry_of(), [first[first.arm != 0], *others], is_masked=True)


def test_a_site_sends_no_totals_for_three_sites_or_for_a_second_tau():
    plan = StudyPlan.model_construct(sites=tuple("abcd"), is_masked=True)
    part = SiteEffectsAnalysis(entry_of(), plan).part_of(*frames_of(tables_of(1)))

    def ask(**pooling):
        part.sums(SiteEffectsState(poolings=[Pooling(**pooling)] * 2), lambda support: None)

    with pytest.raises(ValueError, match="too few sites"):
        ask(stage="common", sites=3)
    ask(stage="random", sites=4, tau_squared=1)
    ask(stage="random", sites=4, tau_squared=1)
    with pytest.raises(ValueError, match="other weights"):
        ask(stage="random", sites=4, tau_squared=2)


@pytest.mark.parametrize("is_masked", [False, True])
def test_the_reference_and_the_ratio_are_those_of_the_pooled_model(is_masked):
    tables = [table.assign(poisson=table.binomial).query("arm < 2") for table in tables_of(4)]
    expected = analysed(SiteEffectsAnalysis, entry_of("poisson"), tables).effects[0].common
    shifted = [table.assign(arm=table.arm + 1) for table in tables]
    result = analysed(SiteEffectsAnalysis, entry_of("poisson"), shifted, is_masked=is_masked)
    (effect,) = result.effects
    assert (effect.label, result.ratio) == ("arm: C vs B", "risk ratio")
    assert near(effect.common) == (expected.value, expected.standard_error)


def test_a_state_cannot_merge_a_level_of_the_site_into_the_reference():
    plan = StudyPlan.model_construct(sites=tuple("ab"))
    part = SiteEffectsAnalysis(entry_of(), plan).part_of(*frames_of(tables_of(1)))
    with pytest.raises(ValueError, match="other levels"):
        part.sums(SiteEffectsState(findings={"unused": [[0]], "models_risks": False}), lambda support: None)


def test_the_method_mentions_sites_left_out_only_if_there_are_any():
    tables = tables_of(2)
    for unable in ([], [tables[0][:0]]):
        method = " ".join(analysed(SiteEffectsAnalysis, entry_of(), tables + unable).method)
        assert ("left out" in method) == bool(unable)


def test_each_site_keeps_its_name_and_rows_beside_one_that_sends_not_even_its_rows():
    first, second, third = tables_of(3)
    tables = [first[:100], second.assign(gaussian=1), third]
    effect = analysed(SiteEffectsAnalysis, entry_of("gaussian"), tables).effects[0]
    assert [(site.site, site.rows) for site in effect.sites] == [("site0", 100), ("site2", 150)]

    analysis = SiteEffectsAnalysis(entry_of("gaussian"), StudyPlan.model_construct(sites=tuple("abc")))
    state = SiteEffectsState(findings={"unused": [[]], "models_risks": False})
    assert not analysis.part_of(frames_of(tables)[1]).sums(state, lambda support: None).any()


def test_an_offset_counts_in_a_sites_own_fit_and_has_to_pass_its_guard():
    tables = [table.assign(exposure=table.x**2 / 4) for table in tables_of(2)]
    entry = entry_of("gaussian", offset=variable("exposure"))
    own, _ = analysed(SiteEffectsAnalysis, entry, tables).effects[0].sites
    assert near(own.estimate) == fitted_alone(tables[0].eval("gaussian = gaussian - exposure"), "gaussian")

    guarded = []
    part = SiteEffectsAnalysis(entry, StudyPlan.model_construct(sites=tuple("ab"))).part_of(frames_of(tables)[0])
    part.sums(SiteEffectsState(findings={"unused": [[]], "models_risks": False}), guarded.append)
    assert len(guarded) == 1
