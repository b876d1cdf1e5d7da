"""No expression of a plan singles out a few persons, and each of its minimums counts persons."""

from __future__ import annotations

import json

import numpy as np
import pandas as pd
import pytest

import fedbus
from fedbus.sites.learner import SiteProblemError, SiteSetup
from fedbus.sites.process.migration import migrate
from fedbus.sites.records.file_versions import ParsedTables
from tests.support.planned_site import SITES, PlannedSite

VARIABLES = """
[variables]
age = { type = "number" }
load = { type = "number" }
dose = { type = "number" }
days = { type = "number" }
ill = { type = "number" }
dead = { type = "number" }
rare = { type = "number" }
gap = { type = "number" }
arm = { categories = ["a", "b"] }
stage = { categories = [1, 2, 3, 4] }
"""


def patients(seed=1):
    """Return 600 patients. The first is 97, and has the highest load. Each other age, up to 89, has about 12."""
    random = np.random.default_rng(seed)
    row = np.arange(600)
    rows = pd.DataFrame({"age": 40 + row % 50, "arm": random.choice(["a", "b"], 600)})
    rows = rows.assign(load=random.integers(100, 900, 600) * 1.0, ill=random.integers(2, size=600))
    rows = rows.assign(days=random.integers(1, 100, 600), rare=1 * (row == 0), gap=np.where(row < 3, np.nan, row % 7))
    rows = rows.assign(stage=np.where(row < 12, 4, 1 + row % 3), dose=np.where(rows.age < 80, rows.load, 0))
    rows.loc[0, ["age", "load", "dose"]] = 97, 950.5, 7
    # Only four of these, who are 75, are left to tell 'age >= 75' from 'age > 75'.
    rows.loc[(rows.age == 75) & (row > 200), "age"] = 74
    return rows.assign(dead=np.where(rows.age == 75, 1 - rows.ill, rows.ill))


@pytest.fixture
def site(tmp_path):
    def with_rows(rows=None, **options):
        (patients() if rows is None else rows).to_csv(tmp_path / "rows.csv", index=False)
        return SiteSetup(tmp_path / "rows.csv", parsed=ParsedTables(), **options)

    return with_rows


def table(*columns, more=""):
    return f"{VARIABLES}[baseline]\ncolumns = {json.dumps(columns)}\n{more}\n"


def model(formula, more='family = "gaussian"', kind="models"):
    return f'{VARIABLES}[{kind}.main]\nformula = "{formula}"\n{more}\n'


def screen_of(asked):
    return " ".join(asked.site.own_cells.small)


def test_the_value_of_the_only_patient_of_an_age_waits_for_the_operator(site):
    asked = PlannedSite(site(), table("load", "ifelse(age == 97, 0, load)"))
    assert asked.remarks == {("small_cells", "ifelse(age == 97, 0, load)", (0,))}
    assert screen_of(asked).endswith("(age is 97) holds for only 1 row")
    with pytest.raises(SiteProblemError, match="small cells"):
        asked.answered()
    asked.restart(is_approved=True)
    assert not asked.answered()
    asked.restart(has_approved_small_cells=True)
    assert [*asked.answered()] == [0]


@pytest.mark.parametrize(
    "number",
    [
        "ifelse(age < 97, load, 0)",
        "ifelse(age %in% c(96, 97), 0, load)",
        "ifelse(is.na(gap), 0, load)",
        "ifelse(age == 97, NA, load)",
        "ifelse(age > 60 & load > 940, 0, load)",
        "ifelse(age == 97 | age < 50, 0, load)",
        "ifelse(age > 60, ifelse(load > 940 | age < 50, 0, load), days)",
        "ifelse(age >= 80, 0, dose)",
        "load * (age != 97)",
        "load + 1000 * (age > 90)",
        "load * (1 - rare)",
        "load * (cut(age, c(0, 90, Inf), c(1, 0)) == 1)",
        "load * as.numeric(cut(age, c(0, 60, 90, Inf), c(1, 2, 3)))",
        "pmin(load, 900)",
        "pmax(-load, -900, -1000)",
        "abs(load - 900)",
        "3 * sqrt((load - 900)^2)",
        "floor(load)",
        "load * (1 - floor(age / 97))",
        "load * (1 - 0^abs(age - 97))",
        "log(load) * (1 + exp(-(age - 97)^2))",
        "log(load) + 1 / ((age - 97)^2 + 1e-9) / 1e9",
    ],
)
def test_a_number_that_sets_few_rows_apart_is_a_small_cell(site, number):
    assert [remark[0] for remark in PlannedSite(site(), table(number)).remarks] == ["small_cells"]


@pytest.mark.parametrize(
    "column",
    [
        "ifelse(age > 60, 0, load)",
        "ifelse(age > 200, 0, load)",
        "ifelse(age == 97, load, load)",
        "ifelse(age == 97 | age > 60, 0, load)",
        "ifelse(age > 60, load, ifelse(age == 97, 0, days))",
        "load + 0 * (age == 97)",
        "ifelse(stage >= 3, load, 0)",
        "load * as.numeric(stage)",
        "factor(pmin(stage, 3), 1:3)",
        "cut(pmin(age, 90), c(0, 60, 90))",
        "pmin(age, 97)",
        "pmax(age - 60, 0)",
        "abs(age - 60)",
        "floor(age / 10)",
        "(age - 60)^2",
        "log(load) / sqrt(days) + age",
    ],
)
def test_a_condition_that_is_frequent_or_changes_nothing_is_no_small_cell(site, column):
    assert not PlannedSite(site(), table("load", column, more='by = "arm"')).remarks


HIDING = "ifelse(age == 97, 0, days)"


@pytest.mark.parametrize(
    "plan",
    [
        model(f"load ~ {HIDING}"),
        model(f"{HIDING} ~ load"),
        model(f"load ~ age + offset({HIDING})"),
        model(f"Surv({HIDING}, ill) ~ arm", ""),
        model("Surv(days, ill == 1 & age != 97 | rare == 1 & ill == 0) ~ arm", ""),
        model(f"Surv({HIDING}, ill) ~ arm", "every = 50", "curves"),
        model(
            "load ~ hiding",
            'family = "gaussian"\ncoefficients = { "(Intercept)" = 1, hiding = 2 }',
            "validations",
        ).replace("[variables]", f'[variables]\nhiding = {{ value = "{HIDING}" }}'),
        table("load", more='where = "age != 97"'),
        table("load", more='where = "age > 50 & age != 97"'),
        table("load", more='where = ["age > 50", "load < 900 | age < 50"]'),
        table("load", more='where = ["age != 97", "age < 97"]'),
        table("load", more='where = "!is.na(gap)"'),
        table("load", more='by = "I(age == 97 | age < 50)"'),
    ],
)
def test_each_kind_of_analysis_and_criterion_is_inspected(site, plan):
    assert {remark[0] for remark in PlannedSite(site(), plan).remarks} == {"small_cells"}


def test_a_term_can_be_written_in_two_ways(site):
    assert not PlannedSite(site(), model("load ~ ill + I(ill) + arm")).remarks


def test_criteria_may_leave_out_what_the_plan_leaves_out_anyway(site):
    same_rows = table("load", more='where = "!is.na(gap)"') + '[models.m]\nformula = "load ~ gap"\nfamily = "gaussian"'
    assert not PlannedSite(site(), same_rows).remarks
    assert not PlannedSite(site(), table("load", more='where = ["age != 97", "age < 70"]')).remarks


@pytest.mark.parametrize(
    ("plan", "is_small"),
    [
        (table("ifelse(age == 60, 0, load)"), False),
        (table("ifelse(stage == 4, 0, load)", more='by = "arm"'), True),
        (table("ifelse(age == 60, 0, load)", more='by = "arm"'), True),
        (table("ifelse(age == 60, 0, load)", more='where = "ill == 1"'), True),
        (model("days ~ ifelse(age == 60, 0, load)"), False),
        (model("days ~ arm + ifelse(age == 60, 0, load)"), True),
        (model("days ~ ill + ifelse(age == 60, 0, load)"), True),
        (model("ill ~ ifelse(age == 60, 0, load)", 'family = "binomial"'), True),
    ],
)
def test_a_condition_is_counted_within_the_rows_of_each_sum(site, plan, is_small):
    assert bool(PlannedSite(site(), plan).remarks) == is_small


@pytest.mark.parametrize(
    "pair",
    [
        ("ifelse(age >= 75, 0, load)", "ifelse(age > 75, 0, load)"),
        ("ifelse(age >= 75, 0, load)", "ifelse(age > 75, 2 * load, 1)"),
        ("load * floor(age / 75)", "load * floor(age / 76)"),
        ("age >= 75", "age > 75"),
        ("load * ill", "load * dead"),
    ],
)
def test_two_numbers_that_differ_in_few_rows_wait_in_one_plan_and_in_two(site, pair):
    first, second = map(table, pair)
    assert "only 4 rows" in screen_of(PlannedSite(site(), table(*pair)))
    meanwhile = PlannedSite(site(), second)
    assert not meanwhile.remarks
    assert PlannedSite(site(), first).answered()
    assert not meanwhile.answered()
    exported = site(patients()[::-1])
    assert PlannedSite(exported, second).remarks == {("earlier_subsets", "", (0,))}
    assert not PlannedSite(exported, first).remarks


def test_approved_close_numbers_can_be_repeated(site):
    plan = table("age >= 75", "age > 75")
    assert PlannedSite(site(), plan, is_approved=True, has_approved_small_cells=True).answered()
    assert {remark[0] for remark in PlannedSite(site(), plan).remarks} == {"small_cells"}


def test_a_record_without_numbers_still_counts(site, tmp_path):
    assert PlannedSite(site(), table("load", more='where = "age >= 75"')).answered()
    (path,) = tmp_path.glob(".answered/subsets/*.npz")
    with np.load(path) as saved:
        earlier = {name: saved[name] for name in saved if not name.startswith(("number", "digests"))}
    np.savez(path, **earlier)
    migrate(tmp_path)
    assert PlannedSite(site(), table("ifelse(age > 75, load, 0)")).remarks == {("earlier_subsets", "", (0,))}


def rehearsed(folder, plan, tables, **settings):
    files = {name: folder / f"{name}.csv" for name in SITES}
    for file, rows in zip(files.values(), tables, strict=True):
        rows.to_csv(file, index=False)
    (folder / "plan.toml").write_text(plan)
    return fedbus.simulate(sites=files, plan=folder / "plan.toml", masked=True, share_min_count=10, **settings)


def test_a_shared_minimum_judges_conditions_in_the_total(tmp_path):
    numbers = {
        "one": "ifelse(age == 97, 0, load)",
        "twelve": "ifelse(age == 75, 0, load)",
        "older": "ifelse(age > 80, load, 0)",
        "tracker": "ifelse(age > 80 & load < 940 | age > 80 & age < 97, 1, load)",
        "plain": "load",
    }
    models = (f'[models.{name}]\nformula = "days ~ {term}"\nfamily = "gaussian"\n' for name, term in numbers.items())
    run = rehearsed(tmp_path, VARIABLES + "".join(models), map(patients, range(3)), updates=True)
    assert [*run.recording.view.study_result.refused] == ["models.one", "models.tracker"]
    assert run.replay().differences == []


def test_an_analysis_that_one_site_refuses_leaves_the_counts_of_the_others_intact(tmp_path):
    plan = table("pmin(dose, 500)", "ifelse(age > 60, load, 0)") + "".join(
        f'[models.m{age}]\nformula = "days ~ ifelse(age > {age}, load, 0)"\nfamily = "gaussian"\n' for age in (70, 90)
    )
    tables = [patients(0).assign(dose="none given"), patients(1), patients(2)]
    assert [*rehearsed(tmp_path, plan, tables).recording.view.study_result.refused] == ["baseline", "models.m90"]


def test_a_site_judges_a_condition_itself_if_the_total_has_no_count_of_it(site):
    setup = site(shares_min_count=True)
    asked = PlannedSite(setup, table("ifelse(age == 97, 0, load)"), 10)
    assert asked.site.joined.problem == "inexact"
    assert not PlannedSite(setup, asked.base.plan.model_copy(update={"shares_conditions": True}), 10).remarks


def visits(persons=60, seed=1):
    """Return 25 rows for each person, of whom every second one is in each arm."""
    random = np.random.default_rng(seed)
    person = np.repeat(np.arange(persons), 25)
    rows = pd.DataFrame({"patient_id": person + 100, "age": 40 + person, "arm": np.where(person % 2, "a", "b")})
    rows = rows.assign(load=random.normal(500, 99, len(rows)).round(1), ill=random.integers(2, size=len(rows)))
    return rows.assign(days=random.integers(1, 100, len(rows)), stage=1 + person % 3, rare=1 * (person < 2)).assign(
        gap=1, dose=1, dead=1
    )


ALL_ROWS = 'rows = "all"'
GIVEN = 'family = "binomial"\ncoefficients = { "(Intercept)" = -1, load = 0.001 }'


@pytest.mark.parametrize("without", [(), ("patient_id",)])
def test_eight_patients_with_many_rows_release_nothing(site, without):
    plan = (
        'where = "load > 400"\n'
        + table("load", "arm")
        + "".join(
            text.removeprefix(VARIABLES)
            for text in (
                model("ill ~ load", 'family = "binomial"\nby_site = "load"'),
                model("Surv(days, ill) ~ 1", "every = 50", "curves"),
                model("ill ~ load", GIVEN, "validations"),
            )
        )
    )
    asked = PlannedSite(site(visits(8), without=without), plan, is_approved=True)
    assert not asked.answered()
    assert not asked.site.joined.fit.outlines
    assert "8 usable persons" in screen_of(asked)
    asked.restart(has_approved_small_cells=True)
    assert len(asked.answered()) == 7


@pytest.mark.parametrize(
    ("plan", "words"),
    [
        (table("age < 42"), "in 2 persons"),
        (table("rare * 5"), "usual one in 2 persons"),
        (table("ifelse(age == 97, 0, load)"), "only 1 person"),
        (table("load", more='where = "age != 97 | days > 50"'), "only 1 person"),
        (table("ifelse(age >= 75, 0, load)", "ifelse(age > 75, 1, load)"), "only 1 person apart"),
        ('where = "age != 97 | days > 50"\n' + table("load"), "removes 1 person"),
        (model("load ~ rare"), "in 2 persons"),
        (model("Surv(days, ill * rare) ~ load", ""), "an event in 2 persons"),
        (model("Surv(age, ill) ~ 1", "every = 95\nuntil = 95", "curves"), "persons at risk"),
        (model("Surv(days, rare) ~ 1", "every = 100", "curves"), "persons with an event"),
        (model("ill ~ age", GIVEN.replace("load = 0.001", "age = 0.0104"), "validations"), "in 3 persons"),
        (model("ill ~ load + offset(log(1 + 99 * rare))", 'family = "poisson"'), "2 persons"),
    ],
)
def test_each_minimum_counts_persons(site, plan, words):
    assert words in screen_of(PlannedSite(site(visits()), plan))


def test_the_usual_value_may_be_that_of_one_person(site):
    rows = visits().query("age == 97 or days < 3")
    rows = pd.concat([rows, *[rows.query("age == 97")] * 3]).eval("dose = 7 * (age == 97) + 1")
    for plan in (table("dose"), model("load ~ dose")):
        assert "in 1 person" in screen_of(PlannedSite(site(rows), plan))


def test_a_criterion_may_remove_a_few_rows_of_many_persons(site):
    rows = visits()
    rows.loc[rows.age == 97, "days"] = 1
    plan = 'where = "days > 20"\n' + table("load", more=f'by = "arm"\n{ALL_ROWS}')
    assert not PlannedSite(site(rows), plan).remarks


def test_the_record_of_earlier_sets_counts_persons(site):
    assert PlannedSite(site(visits()), table("load", more='where = "age >= 75"')).answered()
    for rows in (visits(), visits()[::-1], visits().query("age >= 52")):
        older = table("load", more='where = "age > 77 & age < 100"')
        assert "only 3 persons apart" in screen_of(PlannedSite(site(rows), older))
    assert not PlannedSite(site(visits()), table("load", more=f'where = "age >= 85"\n{ALL_ROWS}')).remarks


def test_a_shared_minimum_counts_the_persons_of_the_total(tmp_path):
    plan = table("load", more=ALL_ROWS) + '[models.m]\nformula = "load ~ days"\nfamily = "gaussian"'
    with pytest.raises(fedbus.RunFailedError, match="too few persons"):
        rehearsed(tmp_path, plan, [visits(3, seed) for seed in range(3)])
    run = rehearsed(tmp_path, plan, [visits(8, seed) for seed in range(3)])
    assert not run.recording.view.study_result.refused


def test_the_screen_names_only_the_token_that_can_read_the_sums(site):
    screen = "\n".join(PlannedSite(site(), table("load")).request.lines)
    assert "'admin' token" in screen
    assert "'train'" not in screen


KIDNEY = "142 * pmin(age / 75, 1)^ifelse(arm == 'a', -0.241, -0.302) * pmax(age / 75, 1)^-1.2 * 0.9938^days"


@pytest.mark.parametrize(
    "plan",
    [
        table(KIDNEY),
        table("pmin(75, age)", "pmax(age, 75)"),
        table("load * abs(age - 75)", "load * pmax(age - 75, 0)"),
        model("load ~ I(age >= 75) + pmax(age - 75, 0)"),
        model("load ~ I(age > 75) + pmin(age, 75)"),
    ],
)
def test_the_four_rows_at_a_knot_are_no_small_cell(site, plan):
    assert not PlannedSite(site(), plan).remarks


@pytest.mark.parametrize("step", [1, -1])
def test_the_rows_at_a_knot_do_not_set_two_studies_apart(site, step):
    first, second = [table("load * pmax(age - 75, 0)"), table("load", more='where = "age >= 75"')][::step]
    assert PlannedSite(site(), first).answered()
    assert not PlannedSite(site(), second).remarks


def test_close_branches_are_told_as_a_small_cell_of_their_number(site):
    asked = PlannedSite(site(), table("ifelse(age >= 75, 0, load)", "ifelse(age > 75, 1, load)"))
    assert {remark[0] for remark in asked.remarks} == {"small_cells"}
    assert "on one side of a limit in (if (age is at least 75) then 0 else load)" in screen_of(asked)


@pytest.mark.parametrize(
    ("criterion", "is_small"),
    [
        ("!is.na(gap)", False),
        ("gap >= 0", False),
        ("!is.na(gap) & age != 60 | age == 60 & days > 30", True),
        ("!(is.na(gap) & age == 97)", True),
    ],
)
def test_the_count_of_rows_may_show_few_gaps_of_an_analysed_column(site, criterion, is_small):
    asked = PlannedSite(site(), f'where = "{criterion}"\n' + model("load ~ gap"))
    assert any(0 in remark[2] for remark in asked.remarks) == is_small


def test_the_count_of_rows_hides_few_gaps_that_are_all_its_rows_or_that_nothing_analyses(site):
    assert PlannedSite(site(), 'where = "!is.na(gap)"\n' + model("load ~ age")).remarks
    rows = patients().assign(gap=lambda rows: rows.gap.where(rows.age != 75))
    assert PlannedSite(site(rows), 'where = ["age == 75", "!is.na(gap)"]\n' + model("load ~ gap")).remarks


def nearly(number, constant):
    """Return a number that is 0 at the age of 97, and nearly unchanged at all others."""
    return f"{number} * (age - 97) / (age - 97 + {constant})"


@pytest.mark.parametrize(
    ("number", "constant", "copies"),
    [
        *(("load", constant, 0) for constant in (1e-300, 1e-12, 1e-9, 1e-7, 1e-5, 1e-3, 0.1)),
        ("-3 * load", 1e-3, 0),
        ("log(load)", 1e-3, 0),
        ("load", 1e-3, 8),
    ],
)
def test_one_patient_who_dominates_the_difference_from_a_column_is_a_small_cell(site, number, constant, copies):
    rows = patients()[::-1]
    rows = pd.concat([rows, *[rows[:-1]] * copies])
    assert [remark[0] for remark in PlannedSite(site(rows), table(nearly(number, constant))).remarks] == ["small_cells"]


def test_other_sites_do_not_hide_a_patient_who_dominates_a_difference(tmp_path):
    plan = table("load", nearly("load", 0.001)) + '[models.m]\nformula = "days ~ ill"\nfamily = "gaussian"'
    run = rehearsed(tmp_path, plan, [patients(0), patients(1)[1:], patients(2)[1:]])
    study = run.recording.view.study_result
    assert [*study.refused] == ["baseline"]
    assert len(study.refusals) == len(run.table("refusals")) == 1 < len(study.refused["baseline"].reasons)


@pytest.mark.parametrize("number", ["load * days", "load / days", "log(load) + age", "pmin(load, 500)", "load + age"])
def test_the_tail_of_a_skewed_column_is_no_small_cell(site, number):
    for seed in range(2):
        rows = patients().assign(load=np.random.default_rng(seed).lognormal(4, 2, 600))
        assert "small_cells" not in {remark[0] for remark in PlannedSite(site(rows), table(number)).remarks}
