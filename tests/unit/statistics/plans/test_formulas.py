import numpy as np
import pytest

from fedbus.statistics.studies.models.design import design_columns
from tests.unit.statistics.plans.conftest import model, section

NAMES_IN_R = {
    "1": "",
    "sex:age + arm + age": "armlow; armMedium; age; sexM:age",
    "arm*smokes": "armlow; armMedium; smokesY; armlow:smokesY; armMedium:smokesY",
    "(sex + smokes)/age": "sexM; smokesY; sexF:smokesN:age; sexM:smokesN:age; sexF:smokesY:age; sexM:smokesY:age",
    "(sex + age + died)^3": "sexM; age; died; sexM:age; sexM:died; age:died; sexM:age:died",
    "cut(age,c(0,60.01,60.02),include.lowest=T)": "cut(age, c(0, 60.01, 60.02), include.lowest = T)(60.01,60.02]",
    "sex/age": "sexM; sexF:age; sexM:age",
    "(sex + age + died)^2 - age:sex": "sexM; age; died; sexM:died; age:died",
    "sex:age + smokes:age": "sexF:age; sexM:age; age:smokesY",
    "I((age-65) / 10.0)+log( größe,2 )+`body mass`": "I((age - 65)/10); log(größe, 2); `body mass`",
    "(age>=70) + I(arm=='low') + I(age/100000)": 'age >= 70TRUE; I(arm == "low")TRUE; I(age/1e+05)',
    "as.factor(ph.ecog)": "as.factor(ph.ecog)1; as.factor(ph.ecog)2",
    "relevel(factor(sex),ref='M')": 'relevel(factor(sex), ref = "M")F',
    "cut(age,c(0,60,Inf))": "cut(age, c(0, 60, Inf))(60,Inf]",
    "cut(age,c(-Inf,60,Inf),right=F)": "cut(age, c(-Inf, 60, Inf), right = F)[60, Inf)",
}
"""The names of the columns of ``model.matrix`` after the intercept."""
RECODED = """
[variables]
stage = { categories = { 4 = "late", 2 = "early", 1 = "early" } }
smokes = { categories = { Y = "smoker", N = "never" } }
weeks = { value = "stay / 7" }
stay = { value = "end - start" }
"""


@pytest.mark.parametrize("terms", NAMES_IN_R)
def test_coefficients_have_the_names_and_the_order_of_r(analyst, terms):
    (entry,) = analyst.read(model(f"days ~ {terms}")).entries
    assert "; ".join(column.name for column in design_columns(entry.regression.terms)) == NAMES_IN_R[terms]


@pytest.mark.parametrize(
    ("written", "in_pandas"),
    [
        ("-age^2 + 2^-1 * 2^3^2 - 8/4/2", "255 - age**2"),
        ("!age > 60 & sex == 'F' | died", "(age <= 60 and sex == 'F') or died == 1"),
        ("2 <= stage", "stage >= 2"),
        ("stage == 1", "stage == 1"),
        ("stage != 'early'", "stage == 4"),
        ("stage * 2", "stage * 2"),
        ("stage == status", "stage == status"),
        ("stage %in% 1:2 & !arm %in% c('low', 'Medium')", "stage < 3 and arm == 'control'"),
        ("smokes & smokes == 'yes' & smokes == TRUE & smokes == 'smoker'", "smokes == 'Y'"),
        ("start >= '2020-01-01' & end + 1 < as.Date('2020-07-01')", "start >= '2020-01-01' and end < '2020-06-30'"),
        ("weeks + difftime(end, start, units = 'weeks')", "days / 3.5"),
        ("is.na(ifelse(age > 60, NA, arm))", "age > 60"),
        ("ifelse(age > 70, 'c', ifelse(age > 50, 'B', 'a'))", "(age > 70) * 1 + (age > 50) * 1"),
        ("ifelse(died, arm, 'low') == arm", "died == 1 or arm == 'low'"),
        ("cut(age, seq(30, 90, 20), c('a', 'b', 'b'), include.lowest = TRUE)", "age > 50"),
        ("factor(status, levels = 2:1, labels = c('dead', 'alive'))", "2 - status"),
        ("factor(sex, levels = c('M', 'F'))", "sex == 'F'"),
        ("site == 'oslo'", "age > 0"),
        ("(60 < age) + 2 * (70 > age) + 4 * (50 >= age)", "(age > 60) * 1 + (age < 70) * 2 + (age <= 50) * 4"),
        ("log(age, 3) + log10(days) + log1p(status)", "log(age) / log(3) + log10(days) + log(1 + status)"),
        ("sqrt(age) + exp(status) + abs(60 - age)", "age**0.5 + exp(status) + abs(age - 60)"),
        ("pmax(age, 60) - pmin(age, 50, days + 50)", "(age > 60) * (age - 60) + 10 + (age < 50) * (50 - age)"),
        ("pmax(start, end) - (7 + start) + difftime(end, start)", "2 * days - 7"),
        ("ifelse(died, end, start) - start", "died * days"),
        ("start %in% as.Date(c('2019-06-02', '2020-01-01')) | age == '60'", "start == '2020-01-01' or age == 60"),
        ("ifelse(arm != 'low', as.numeric(stage), +age)", "(arm != 'low') * stage + (arm == 'low') * age"),
        ("cut(age, c(90, 0, 120/2), right = FALSE)", "age >= 60"),
        ("age %in% c(seq(30, 50, 10), 62:(-2 + 62))", "age in [30, 40, 50, 60, 61, 62]"),
        ("(age / 100) %in% seq(0.1, 0.7, 0.1)", "age in [30, 40, 50, 60, 70]"),
        ("relevel(arm, ref = 'Medium')", "(arm == 'control') * 1 + (arm == 'low') * 2"),
    ],
)
def test_expression_has_the_values_that_its_words_say(analyst, written, in_pandas):
    plan = analyst.read(RECODED + section("baseline", columns=[written]))
    np.testing.assert_allclose(analyst.values(plan, *plan.entries[0].variables), analyst.table.eval(in_pandas))


def test_site_offset_strata_and_cluster_are_not_terms(analyst):
    plan = analyst.read(
        model("stage ~ factor(site) + offset(log(days)) + age + arm", family="poisson", cluster="id", by_site="arm")
        + section("models.cox", formula="Surv(days, status == 2) ~ age + strata(site, sex) + cluster(id) + site")
    )
    counts, alone, cox = (entry.regression for entry in plan.entries)
    assert (counts.has_site_intercepts, alone.has_site_intercepts, cox.has_site_intercepts) == (True, False, False)
    assert (counts.offset.text, plan.entries[1].term) == ("log(days)", 1)
    assert (cox.family, cox.cluster, [factor.text for factor in cox.strata]) == ("cox", "id", ["sex"])
    assert [column.name for column in plan.columns if column.type == "id"] == ["id"]


def test_curves_combine_factors_and_take_yes_as_the_event_in_any_order(analyst):
    plan = analyst.read(RECODED + section("curves.all", formula="Surv(stay, smokes) ~ sex + died", every=30))
    (curves,) = plan.entries
    groups = np.take(curves.by.levels, analyst.values(plan, curves.by).astype(int))
    assert [*groups] == [f"sex={row.sex}, died={row.died}" for row in analyst.table.itertuples()]
    np.testing.assert_equal(analyst.values(plan, curves.event), np.array(analyst.table.smokes == "Y"))


@pytest.mark.parametrize(
    ("formula", "advice"),
    [
        ("days ~ age + (1|site)", "write + site"),
        ("days ~ ns(age, 3)", "write bands"),
        ("days ~ poly(age, 2)", "x + I(x^2)"),
        ("days ~ scale(age)", "I((age - 65)/10)"),
        ("days ~ .", "name each"),
        ("days ~ age - 1", "always has its intercept"),
        ("days ~ 0 + age", "always has its intercept"),
        ("days ~ age^2", "write I(age^2)"),
        ("days ~ end - start", "I(a - b)"),
        ("days ~ sex + age > 70", "put a condition into I()"),
        ("days ~ arm * site", "by_site"),
        ("days ~ 'age'", "backticks"),
        ("days ~ lgo(age)", "did you mean 'log'"),
        ("days ~ cut(age, 3)", "each limit"),
        ("days ~ relevel(factor(stage), ref = 2)", "in quotes"),
        ("days ~ system('touch file')", "there is no function 'system'"),
        ("days ~ age + strata(sex)", "needs the outcome Surv"),
        ("days ~ id", "--allow 'id'"),
        ("died ~ age", 'family = "binomial"'),
        ("status - 1 ~ age", 'family = "binomial"'),
        ("ifelse(days > 30, 1, 0) ~ age", 'family = "binomial"'),
        ("cbind(died, stage) ~ age", "give each patient a row"),
        ("Surv(age, days, died) ~ arm", "late entry"),
        ("Surv(days, status) ~ arm", "status == 2"),
        ("Surv(end, died) ~ arm", "subtract another"),
    ],
)
def test_unsupported_formula_is_refused_with_what_to_write(analyst, formula, advice):
    assert advice in analyst.mistakes(model(formula))


@pytest.mark.parametrize(
    ("criterion", "advice"),
    [
        ("age = 18", "write =="),
        ("age > 18 and died", "write &"),
        ("not died", "write !"),
        ("18 < age < 65", "a < b & b < c"),
        ("sex == F", 'write "F"'),
        ("arm > 'low'", "%in%"),
        ("arm == c('low', 'control')", "%in%"),
        ("age == NA", "is.na"),
        ("start > 2020-01-01", "in quotes"),
        ("'age' > 18", "backticks"),
        ("age", "not a condition"),
        ("site != 'oslo'", "with secure aggregation"),
    ],
)
def test_unsupported_criterion_is_refused_with_what_to_write(analyst, criterion, advice):
    assert advice in analyst.mistakes(model("days ~ age", where=criterion), is_masked=True)


def test_strata_absorb_their_main_term_and_a_date_names_its_unit(analyst):
    terms = analyst.read(model("Surv(days, died) ~ start * sex + strata(sex)")).entries[0].regression.terms
    assert [column.name for column in design_columns(terms)] == ["start", "start:sexM"]
    assert terms[0].variables[0].label == "start in days"


@pytest.mark.parametrize(
    ("declared", "formula", "modelled", "is_noted"),
    [
        ("", "smokes ~ age", "smokes == 'Y'", False),
        ("smokes.categories = ['Y', 'N']", "smokes ~ age", "smokes == 'N'", True),
        ("died.categories = [1, 0]", "died ~ age", "died == 0", True),
        ("", "sex ~ age", "sex == 'M'", False),
        ("died.categories = [1, 0]", "Surv(days, died) ~ age", "died == 1", False),
    ],
)
def test_the_second_category_is_modelled_but_an_event_is_always_yes(analyst, declared, formula, modelled, is_noted):
    family = "cox" if "Surv" in formula else "binomial"
    plan = analyst.read(f"[variables]\n{declared}\n" + model(formula, family=family))
    regression = plan.entries[0].regression
    np.testing.assert_array_equal(
        analyst.values(plan, regression.event or regression.outcome), analyst.table.eval(modelled)
    )
    assert any("is modelled" in note for note in analyst.notes) == is_noted


@pytest.mark.parametrize(
    ("declared", "event", "advice"),
    [
        ("censored.value = 'died'", "censored", "censored == 0"),
        ("died.categories = { 0 = 'yes', 1 = 'no' }", "died", 'died == "yes"'),
        ("", "sex", 'sex == "M"'),
        ("", "age", "age > 0"),
    ],
)
def test_an_event_that_could_mean_its_opposite_has_to_be_named(analyst, declared, event, advice):
    assert advice in analyst.mistakes(f"[variables]\n{declared}\n" + model(f"Surv(days, {event}) ~ arm"))
