from pathlib import Path

import pytest

from fedbus.statistics.plans.reading import MAX_PLAN_BYTES
from fedbus.statistics.studies import limits
from fedbus.statistics.studies.plan import StudyPlan
from tests.unit.statistics.plans.conftest import Analyst, model, patients, section

WITH_MISTAKES = """title = '''[two
lines'''
where = [  # it's [
  "age >= 18",
  "arm == 'contrl' | dayz > 3",
]
[variables]
ph.ecog = { lable = "ECOG" }
sex = { categories = "F" }
[models.main]
formula = "died ~ sex + AGE"
family = "binomal"
"""
REPORTED = """the analysis plan has 6 mistakes:
plan.toml:5: where: arm has no category 'contrl' in [variables] or the summaries; did you mean 'control'?
    arm == 'contrl' | dayz > 3
           ^
plan.toml:5: where: there is no column 'dayz' at any site; did you mean 'days'?
    arm == 'contrl' | dayz > 3
                      ^
plan.toml:8: variables.ph.ecog.lable: there is no key 'lable'; did you mean 'label'?
plan.toml:9: variables.sex.categories: this must be up to 500 codes, such as ["F", "M"] or { 1 = "Male", 2 = "Female" }
plan.toml:11: models.main.formula: there is no column 'AGE' at any site; did you mean 'age'?
    died ~ sex + AGE
                 ^
plan.toml:12: models.main.family: there is no family 'binomal'; did you mean 'binomial'?"""


def described(*columns, declared=""):
    return f"[variables]\n{declared}\n" + section("baseline", columns=columns)


def test_all_mistakes_are_reported_once_with_their_places(analyst):
    assert analyst.mistakes(WITH_MISTAKES) == REPORTED


@pytest.mark.parametrize(
    ("text", "advice"),
    [
        ("", "there is no analysis"),
        ("where = age > 3", "not a valid TOML file"),
        ("[models]\nformula = 'days ~ age'", "[models.NAME]"),
        (section('models."../a"', formula="days ~ age"), "letters, digits"),
        (section("curves.all", formula="Surv(days, died) ~ 1"), "every: this key is missing"),
        (model("arm ~ age", family="binomial"), 'arm == "Medium"'),
        (model("days ~ arm * sex", by_site="arm"), "part of arm:sex"),
        (described("start"), "a date has no mean"),
        (described("age", declared="where = 'age > 3'"), "above the first table"),
        (described("age", declared="aeg.missing = 999"), "did you mean 'age'"),
        (described("age", declared="age.range = [90, 18]"), "lower limit first"),
        (described("arm", declared="arm.categories = ['control', 'lwo', 'medium']"), "did you mean 'low'"),
        (described("arm", declared="arm.misfits = 'missing'"), "list the categories"),
        (described("a", declared="a.value = 'b + 1'\nb.value = 'a'"), "a -> b -> a"),
    ],
)
def test_mistake_in_the_file_is_refused_with_advice(analyst, text, advice):
    assert advice in analyst.mistakes(text)


def test_plan_from_windows_is_the_same(analyst):
    text = "[baseline]\ncolumns = ['größe', 'body mass']\n"
    assert analyst.read(text.replace("\n", "\r\n").replace("= ", "=\xa0").encode("utf-8-sig")) == analyst.read(text)
    assert "line 2 is not UTF-8" in analyst.mistakes(text.encode("cp1252"))


def test_declared_plan_needs_no_summary_and_asks_only_for_used_columns(tmp_path):
    analyst = Analyst(tmp_path)
    text = """where = { Adults = "age >= 18" }
    [variables]
    age = { range = [0, inf], missing = [999] }
    died = { type = "yes-no" }
    unused = { range = [2020-01-01, 2021-01-01] }
    dose = { categories = { 0.5 = "low", 1 = "high" } }
    """
    plan = analyst.read(text + model("died ~ dose + cluster(id)", family="binomial", where="dose < 1"))
    assert [entry.name for entry in plan.entries] == ["flow", "models.main"]
    assert [column.type for column in plan.columns] == ["number", "category", "yes-no", "id"]
    assert (plan.where[0].label, plan.columns[0].high, plan.columns[0].missing) == ("Adults", None, (999,))
    assert "no site has sent a summary yet" in analyst.mistakes(text + model("died ~ sex", family="binomial"))


def test_baseline_counts_flags_and_averages_other_numbers(analyst):
    (entry,) = analyst.read(described("died", "smokes", "ph.ecog")).entries
    assert [variable.levels for variable in entry.variables] == [("0", "1"), ("N", "Y"), ()]


def test_differences_between_sites_are_refused_or_noted(tmp_path):
    lyon = patients(2).drop(columns="days")
    lyon = lyon.assign(died=lyon.died + 1, größe=lyon.größe / 100, status=lyon.status.map({1: "alive", 2: "dead"}))
    lyon["smokes"] = lyon.smokes.map({"N": 0, "Y": 1})
    lyon.loc[:2, "arm"] = "high"
    analyst = Analyst(tmp_path, oslo=patients(1), lyon=lyon)
    assert "'days' is missing at lyon" in analyst.mistakes(described("days"))
    assert "different codes (0/1 at oslo; 1/2 at lyon)" in analyst.mistakes(described("died"))
    assert "different types" in analyst.mistakes(described("status"))
    assert "rare values besides control, low, Medium" in analyst.mistakes(described("arm"))
    # A labelled file of SPSS has such a summary.
    declared = "status.categories = [1, 2]\n'größe'.accept = ['differences']"
    plan = analyst.read(described("status", "smokes", "größe", declared=declared))
    assert [column.type for column in plan.columns] == ["category", "yes-no", "number"]
    assert "`größe` / 100" in analyst.mistakes(described("größe"))
    assert not any("spellings" in note for note in analyst.notes)


def test_tiny_sites_need_declared_categories(tmp_path):
    analyst = Analyst(tmp_path, oslo=patients(1, rows=8), lyon=patients(2, rows=8))
    assert "no summary shows the categories of sex" in analyst.mistakes(described("sex"))
    analyst.read(described("sex", "age", "smokes", declared="sex.categories = ['F', 'M']"))


def test_column_named_site_is_not_mistaken_for_the_site(tmp_path):
    tumours = Analyst(tmp_path, oslo=patients(1).rename(columns={"arm": "site"}))
    assert "backticks" in tumours.mistakes(model("days ~ site"))
    regression = tumours.read(model("days ~ `site` + site()")).entries[0].regression
    assert (len(regression.terms), regression.has_site_intercepts) == (1, True)
    centres = Analyst(tmp_path, oslo=patients(1).assign(site="Oslo"), lyon=patients(2).assign(site="Lyon"))
    assert centres.read(model("days ~ site")).entries[0].regression.has_site_intercepts


GROWING = {
    "bytes": (MAX_PLAN_BYTES, lambda size: model("days ~ age").ljust(size)),
    "text": (limits.MAX_TEXT, lambda size: model("days ~ age".ljust(size))),
    "nesting": (limits.MAX_NESTING - 1, lambda size: described("abs(" * size + "age" + ")" * size)),
    "terms": (limits.MAX_TERMS, lambda size: model("days ~ 1" + "".join(f" + I(age^{n})" for n in range(size)))),
    "interaction": (
        limits.MAX_INTERACTION,
        lambda size: model("days ~ " + "*".join(f"I(age^{n})" for n in range(size))),
    ),
    "coefficients": (limits.MAX_MODEL_COEFFICIENTS, lambda size: model(f"days ~ factor(age, 0:{size})")),
    "levels": (limits.MAX_LEVELS, lambda size: described(f"cut(age, 0:{size})")),
    "values": (limits.MAX_LISTED_VALUES, lambda size: described(f"age %in% 1:{size}")),
    "criteria": (limits.MAX_CRITERIA, lambda size: model("days ~ age", where=["age > 1"] * size)),
    "analyses": (
        limits.MAX_ANALYSES,
        lambda size: "".join(section(f"models.m{n}", formula="days ~ 1") for n in range(size)),
    ),
}


@pytest.mark.parametrize("limited", GROWING)
def test_limit_holds_at_its_edge(analyst, limited):
    limit, text_of = GROWING[limited]
    plan = analyst.read(text_of(limit))
    assert StudyPlan.model_validate_json(plan.model_dump_json()) == plan
    assert analyst.mistakes(text_of(limit + 1))


def test_short_plan_cannot_explode(analyst):
    tripling = "v0.value = 'age'\n" + "".join(f"v{n + 1}.value = 'pmin(v{n}, v{n}, v{n})'\n" for n in range(30))
    assert "100,000 parts" in analyst.mistakes(described("v30", declared=tripling))
    assert "nested more than" in analyst.mistakes(described("(" * 5000))
    assert "nested more than" in analyst.mistakes(described("age" + "-1" * 1000))
    assert "more than 100 terms" in analyst.mistakes(model(f"days ~ ({'+'.join('abcdefghijklmnopq')})^99999"))


def test_example_of_the_manual_is_a_complete_plan(tmp_path):
    page = (Path(__file__).parents[4] / "docs/sites/plans.md").read_text()
    example = page.split("```")[1].removeprefix("toml")
    assert len(Analyst(tmp_path).read(example).entries) == 7


def test_declared_yes_no_has_the_same_levels_in_any_spelling(analyst):
    declared = 'variables = { died.type = "yes-no", smokes.type = "yes-no" }\n'
    text = model("age ~ died + smokes", family="gaussian", where="smokes == 'Y' | died == 1")
    (entry,) = analyst.read(declared + text).entries
    assert {term.variables[0].levels for term in entry.regression.terms} == {("no", "yes")}


def test_each_key_of_a_declaration_reaches_the_sites_and_a_range_limits_the_levels(analyst):
    declared = """
    age = { range = [18, 99.5], missing = [999, "n/a"], misfits = "missing", bounds = true, accept = ["codes"] }
    start.range = [1970-01-11, 2021-01-01]
    arm = { categories = ["low", "control"], missing = ["Medium", 9], spellings = "merge" }
    stage.range = [-inf, 2]
    """
    plan = analyst.read(described("age", "end - start", "arm", "factor(stage)", declared=declared))
    assert {column.name: column.model_dump(exclude_defaults=True, exclude={"name"}) for column in plan.columns} == {
        "age": {"type": "number", "low": 18, "high": 99.5, "missing": (999, "n/a"), "misfits": "missing"}
        | {"bounds": True, "accept": ("codes",)},
        "end": {"type": "date"},
        "start": {"type": "date", "low": 10, "high": 18_628},
        "arm": {"type": "category", "categories": ("low", "control"), "missing": ("Medium", "9")}
        | {"merges_spellings": True},
        "stage": {"type": "number", "high": 2},
    }
    assert plan.entries[0].variables[-1].levels == ("1", "2")
