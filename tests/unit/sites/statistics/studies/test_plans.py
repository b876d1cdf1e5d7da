"""A site reads its rows as a plan declares them, and answers only the analyses that its rules allow."""

from __future__ import annotations

from dataclasses import replace

import numpy as np
import pandas as pd
import pytest

from fedbus.agents.core.schemas.fits import MAX_REMARKED_ANALYSES
from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.agents.runtime.request_body import MAX_BODY
from fedbus.sites.learner import SiteProblemError, SiteSetup
from fedbus.sites.records.budget import RowBudget
from fedbus.sites.records.file_versions import ParsedTables
from fedbus.sites.statistics import released_subsets
from fedbus.sites.statistics.studies.admission import StudyAdmission
from fedbus.statistics.studies.limits import MAX_ANALYSES, MAX_STUDY_ROUNDS
from fedbus.statistics.studies.model import first_model
from fedbus.statistics.studies.plan import StudyPlan
from fedbus.statistics.studies.subsets import shared_subsets
from tests.support.planned_site import PlannedSite, plan_of


@pytest.fixture
def rows():
    """Return 200 patients, of whom exactly four are 75 years old."""
    random = np.random.default_rng(1)
    numbers = {name: random.normal(50, 10, 200).round(2) for name in ("y", "x", "z")}
    table = pd.DataFrame({"age": np.arange(200) % 50 + 45, "arm": random.choice(["a", "b"], 200), **numbers})
    return table.assign(ill=random.integers(2, size=200))


@pytest.fixture
def site(tmp_path):
    def with_rows(rows, **options):
        rows.to_csv(tmp_path / "rows.csv", index=False)
        return SiteSetup(tmp_path / "rows.csv", parsed=ParsedTables(), **options)

    return with_rows


def models(*formulas, variables=""):
    """Return a plan. A formula can end with ``if`` and a criterion."""
    text = f"[variables]\n{variables}\n"
    for index, formula in enumerate(formulas):
        terms, _, where = formula.partition(" if ")
        text += f'[models.m{index}]\nfamily = "gaussian"\nformula = "{terms}"\n'
        text += f'where = "{where}"\n' if where else ""
    return text


OLD = "y ~ x if age >= 75"
OLDER = "y ~ x if age > 75"


def test_cells_of_both_files_are_read_as_declared(rows, site, tmp_path):
    declared = (
        'x = { range = [0, 99], missing = [999, "refused"] }\narm = { categories = ["a", "b", "none", "NA"], '
        'missing = ["lost"] }\nz = { range = [0, 99], misfits = "missing" }'
    )
    further = rows[:6].assign(x=[1, 999, "refused", "<5", 100, ""], arm=["None", "NA", "lost", "c", "?", "bee"], z=-1)
    further.to_csv(tmp_path / "further.csv", index=False)
    setup = site(rows, held_out=tmp_path / "further.csv", mapping=("arm:bee=b",))
    asked = PlannedSite(setup, models("y ~ x + arm", "y ~ z", variables=declared), has_approved_small_cells=True)
    columns = asked.admission.read.frame.columns
    np.testing.assert_equal(columns["x"][200:], [1, np.nan, np.nan, np.inf, np.inf, np.nan])
    np.testing.assert_equal(columns["arm"][200:], [2, 3, np.nan, np.inf, np.nan, 1])
    assert asked.remarks == {("unfit", "x", (0,)), ("missing_misfits", "z", (1,))}
    assert f"2 rows ('<5', '100'), first in {setup.held_out}, row" in " ".join(asked.site.own_cells.invalid_values)
    assert "join again with --map" in " ".join(asked.site.own_cells.invalid_values)
    assert [*asked.answered()] == [1]


def test_withheld_columns_and_scores_cost_only_their_analyses(rows, site):
    rows["patient_id"] = np.arange(200) // 2
    plan = models("y ~ z", "y ~ x + cluster(patient_id)", "y ~ x")
    plan += '[validations.v]\nformula = "ill ~ x"\nfamily = "binomial"\ncoefficients = { "(Intercept)" = -1, x = 0.02 }'
    asked = PlannedSite(site(rows, without=("z",), keeps_scores=True), plan)
    assert asked.remarks == {("missing_column", "z", (0,)), ("kept_scores", "", (3, 4))}
    assert [*asked.answered()] == [1, 2]
    as_input = StudyPlan.model_validate_json(
        plan_of(models("y ~ z"), asked.setup.data).model_dump_json().replace('"z"', '"patient_id"')
    )
    assert not PlannedSite(site(rows), as_input).answered()
    assert PlannedSite(site(rows, allowed=("patient_id",)), as_input).answered()


def test_an_undeclared_code_costs_only_its_analyses(rows, site):
    rows.loc[0, "x"] = 999
    assert PlannedSite(site(rows), models("y ~ z", "y ~ x")).remarks == {("unfit", "x", (1,))}
    assert not PlannedSite(site(rows), models("y ~ x", variables="x = { missing = [999] }")).remarks


@pytest.mark.parametrize("pair", [(OLD, OLDER), ("y ~ x", "y ~ z"), ("y ~ I(age >= 75)", "y ~ I(age > 75)")])
def test_the_later_of_two_close_analyses_follows_the_decision(rows, site, pair):
    rows.loc[:3, "z"] = np.nan
    asked = PlannedSite(site(rows), models(*pair))
    assert asked.remarks == {("close_subsets", "models.m0", (1,))}
    assert "analysis 2: only 4 rows apart" in asked.site.own_cells.small[0]
    with pytest.raises(SiteProblemError, match="small cells"):
        asked.answered()
    for with_small_cells, answered in ((False, [0]), (True, [0, 1]), (False, [0])):
        asked.restart(is_approved=True, has_approved_small_cells=with_small_cells)
        assert [*asked.answered()] == answered


def test_a_difference_of_the_minimum_an_empty_set_and_other_columns_are_no_obstacle(rows, site):
    rows.loc[:1, "z"] = np.nan
    plan = models(OLD, OLDER, "y ~ x if age > 200", "y ~ x") + '[baseline]\ncolumns = ["x", "z"]'
    assert not PlannedSite(site(rows, min_count=4), plan).remarks


def test_only_sent_sets_are_remembered_and_they_survive_a_new_export(rows, site, tmp_path):
    first, meanwhile = (PlannedSite(site(rows), models(formula)) for formula in (OLD, OLDER))
    meanwhile.sums(meanwhile.base)
    assert first.answered()
    assert not meanwhile.answered()
    exported = site(rows[::-1].assign(added=rows.x * 2))
    assert PlannedSite(exported, models(OLD, "y ~ z if age >= 75")).remarks == set()
    assert PlannedSite(exported, models(OLDER)).remarks == {("earlier_subsets", "", (0,))}
    (tmp_path / ".answered/subsets/key").unlink()
    with pytest.raises(WrongUsageError, match="damaged"):
        PlannedSite(exported, models(OLD))


def test_the_record_is_bounded(rows, site, tmp_path, monkeypatch):
    monkeypatch.setattr(released_subsets, "MAX_STUDIES", 2)
    for age, files in ((50, 1), (50, 1), (60, 2), (70, 2)):
        assert PlannedSite(site(rows), models(f"y ~ x if age > {age}")).answered()
        assert len([*tmp_path.glob(".answered/subsets/*.npz")]) == files


def test_a_shared_minimum_judges_the_plan_in_the_total_and_earlier_plans_at_the_site(rows, site):
    setup = site(rows, shares_min_count=True)
    asked = PlannedSite(setup, models(OLD, OLDER), 10)
    subsets = shared_subsets(asked.base.analyses)
    own = subsets.differences(asked.admission.parts, len(rows), 10)
    assert [*subsets.refusals(2 * own, {0, 1}, 10)] == [1]
    assert subsets.refusals(3 * own, {0, 1}, 10) == subsets.refusals(own, {1}, 10) == {}
    with pytest.raises(SiteProblemError, match="helpers do not promise"):
        asked.answered()
    asked.admission.release([0])
    assert not PlannedSite(setup, models(OLD, OLDER), 10).remarks
    assert PlannedSite(setup, models(OLDER), 10).site.joined.problem == "inexact"


@pytest.mark.parametrize(
    ("declared", "formula"),
    [
        ('arm = { categories = ["a", "b", "WORD"] }', "y ~ arm"),
        ('arm = { categories = { a = "a", b = "b", WORD = "b" } }', "y ~ arm"),
        ('arm = { categories = ["a", "b"], missing = ["WORD"] }', "y ~ arm"),
        ('arm = { categories = ["a", "b", "WORD"], misfits = "missing" }', "y ~ x if arm != 'WORD'"),
        ('z = { missing = ["WORD"] }', "y ~ z"),
        ('z = { missing = ["WORD"], misfits = "missing" }', "y ~ z"),
    ],
)
def test_a_right_guess_of_a_rare_word_looks_like_a_wrong_one(rows, site, declared, formula):
    rows = rows.astype({"z": object})
    rows.loc[0, ["arm", "z"]] = "kuru"
    setup = site(rows, shares_min_count=True)

    def seen(word):
        plan = plan_of(models(formula, "y ~ x", variables=declared).replace("WORD", word), setup.data)
        waiting = PlannedSite(setup, plan)
        assert "'kuru' in 1 row" in waiting.site.own_cells.small[0]
        shared = PlannedSite(setup, plan, 10)
        approved = PlannedSite(setup, plan, is_approved=True)
        return [each.site.joined for each in (waiting, shared, approved)], approved

    for _ in ("in the first study", "after an earlier one"):
        (right_joins, right), (wrong_joins, wrong) = seen("kuru"), seen("gout")
        assert right_joins == wrong_joins
        assert right.answered() == wrong.answered()
        assert [*right.answered()] == [1]


def test_weights_on_few_rows_show_before_the_run(rows, site):
    rows.loc[:2, "z"] = 5000
    plan = models("ill ~ x + offset(log(z))", variables='z = { accept = ["codes"] }').replace("gaussian", "poisson")
    assert "weights rest on" in PlannedSite(site(rows), plan).site.own_cells.small[0]


def test_the_screen_ignores_the_texts_of_the_coordinator(rows, site):
    setup = site(rows)
    hidden = 'harmless = { value = "cut(age, c(0, 93, Inf))", label = "harmless" }'
    text = models("y ~ harmless if arm != 'a' & !is.na(z)", variables=hidden) + 'by_site = "harmless"'
    asked = PlannedSite(setup, text)
    screen = "\n".join([*asked.request.lines, *asked.site.own_cells.small])
    assert "harmless" not in screen
    assert "(age in the bands above 0 up to 93 / above 93); only if (arm is not 'a') and (z is known)" in screen
    assert "for analysis 2, they all see this site's own estimates under its name" in screen


def test_a_coordinator_cannot_depart_from_the_plan(rows, site):
    asked = PlannedSite(site(rows), models(OLD))
    for change in ({"is_masked": True}, {"sites": ("lyon", "oslo")}):
        with pytest.raises(SiteProblemError, match="in sites or secure aggregation"):
            PlannedSite(asked.setup, asked.base.plan.model_copy(update=change))
    with pytest.raises(SiteProblemError, match="another analysis plan"):
        asked.sums(first_model(plan_of(models(OLDER), asked.setup.data)))
    for step in range(MAX_STUDY_ROUNDS):
        asked.answered(stamps=float(step))
    asked.restart()
    with pytest.raises(SiteProblemError, match=f"more than {MAX_STUDY_ROUNDS}"):
        asked.answered(stamps=-1.0)


def test_a_site_with_a_budget_refuses_without_reading(rows, site, tmp_path):
    setup = site(rows)
    plan = plan_of(models(OLD), setup.data)
    setup.data.unlink()
    with pytest.raises(SiteProblemError, match="spends nothing") as refusal:
        PlannedSite(replace(setup, budget=RowBudget(tmp_path, 3, 1)), plan)
    assert "--model linear" in refusal.value.hint


def test_the_remarks_on_the_largest_plan_fit_into_a_join(rows, site):
    setup = site(rows)
    one = plan_of(models("y ~ x"), setup.data)
    entries = []
    columns = {}
    for index in range(MAX_ANALYSES):
        text = one.model_dump_json().replace('"x"', f'"{index:𠀀<200}"').replace("m0", f"{index:𠀀<50}")
        renamed = StudyPlan.model_validate_json(text)
        entries += renamed.entries
        columns |= dict.fromkeys(renamed.columns)
    joined = PlannedSite(setup, one.model_copy(update={"entries": (*entries,), "columns": (*columns,)})).site.joined
    assert len(joined.model_dump_json().encode()) <= MAX_BODY
    assert len({index for remark in joined.fit.remarks for index in remark.analyses}) == MAX_REMARKED_ANALYSES


@pytest.mark.parametrize("is_first_masked", [False, True])
def test_a_repetition_may_add_masks_but_not_drop_them(rows, site, is_first_masked):
    asked = PlannedSite(site(rows), models(OLD, OLDER))

    def admission(is_masked, **decision):
        base = first_model(asked.base.plan.model_copy(update={"is_masked": is_masked}))
        return StudyAdmission(base, asked.admission.read, asked.setup, replace(asked.run, **decision))

    admission(is_first_masked, has_approved_small_cells=True).release([0, 1])
    assert bool(admission(not is_first_masked).judged[0].holding) == is_first_masked


def test_the_screen_has_the_title_and_the_storage_in_plain_words(rows, site):
    plan = 'title = "Aspirin"\nmodels.main.formula = "Surv(y, ill) ~ x"'
    screen = "\n".join(PlannedSite(site(rows), plan).request.lines)
    for words in ("coordinator's words: 'Aspirin'", "'y' until the event 'ill'", "until the run is deleted"):
        assert words in screen
    for jargon in ("quorum", "Hessian", "doubts"):
        assert jargon not in screen
