import numpy as np
import pytest

from tests.unit.statistics.plans.conftest import section

OF_A_PLAN = """model,name,reference,estimate,outcome,family
main,(Intercept),,-2,died=yes,binomial
main,ph.ecog,,0.5,died=yes,binomial
main,smokesyes,no,0.25,died=yes,binomial
main,sexM,F,1,died=yes,binomial
"""
OF_A_LINEAR_FIT = """outcome,column,level,reference,unit,estimate,odds_ratio
1,(intercept),,,,-2,
1,ph.ecog,,,,0.5,
1,smokes,yes,no,,0.25,
1,sex,M,F,,1,
"""
FORMULA = "died ~ sex + ph.ecog + smokes"


def validation(formula=FORMULA, **keys):
    return section("validations.score", formula=formula, family="binomial", **keys)


def predictor(analyst, text):
    plan = analyst.read(text)
    assert [entry.kind for entry in plan.entries] == ["validation", "calibration"]
    return analyst.values(plan, *plan.entries[0].regression.terms[0].variables)


def test_published_coefficients_give_the_linear_predictor(analyst):
    given = 'coefficients = { "(Intercept)" = -2, ph.ecog = 3, sexM = 1, "sexM:ph.ecog" = 2, "I(age-65)" = 0.5 }'
    expected = analyst.table.eval("-2 + 3 * `ph.ecog` + (sex == 'M') * (1 + 2 * `ph.ecog`) + (age - 65) / 2")
    np.testing.assert_allclose(predictor(analyst, validation("died ~ sex * ph.ecog + I(age - 65)") + given), expected)


def test_each_column_of_the_design_needs_its_coefficient(analyst):
    mistakes = analyst.mistakes(validation("died ~ sex") + "coefficients = { Intercept = 1, sexF = 1 }")
    assert "did you mean '(Intercept)'" in mistakes
    assert "no coefficient for '(Intercept)', 'sexM'" in mistakes


@pytest.mark.parametrize("content", [OF_A_PLAN, OF_A_LINEAR_FIT], ids=["plan", "linear"])
def test_earlier_fit_is_scored_only_as_the_same_model(analyst, content):
    path = analyst.folder / "coefficients.csv"
    path.write_text(content)
    text = validation(coefficients=path.name)
    expected = analyst.table.eval("-2 + `ph.ecog` / 2 + (smokes == 'Y') / 4 + (sex == 'M')")
    np.testing.assert_allclose(predictor(analyst, text), expected)

    assert "has the outcome" in analyst.mistakes(text.replace("died", "died == 0"))
    assert "has the outcome" in analyst.mistakes("variables.died.categories = [1, 0]\n" + text)
    assert "has the family" in analyst.mistakes(text.replace("binomial", "poisson"))
    assert "offset" in analyst.mistakes(text.replace("sex", "offset(age) + sex"))
    assert "smokes" in analyst.mistakes(text.replace(" + smokes", ""))
    assert "no coefficient for 'sexF'" in analyst.mistakes("variables.sex.categories = ['M', 'F']\n" + text)
    path.write_text(content.replace("M,F", "M,other"))
    assert "compares sexM with 'other'" in analyst.mistakes(text)


def test_file_with_several_models_needs_a_choice(analyst):
    (analyst.folder / "two.csv").write_text(OF_A_PLAN + "crude,sexM,F,3,died=yes,binomial\n")
    assert "choose from 'main', 'crude'" in analyst.mistakes(validation(coefficients="two.csv"))
    assert "no common intercept" in analyst.mistakes(validation(coefficients="two.csv", model="crude"))
    analyst.read(validation(coefficients="two.csv", model="main"))


def test_a_level_that_the_earlier_fit_lacks_is_unfit(analyst):
    (analyst.folder / "subgroup.csv").write_text(OF_A_PLAN + "main,armMedium,low,3,died=yes,binomial\n")
    values = predictor(analyst, validation(f"{FORMULA} + arm", coefficients="subgroup.csv"))
    expected = analyst.table.eval("-2 + `ph.ecog` / 2 + (smokes == 'Y') / 4 + (sex == 'M') + 3 * (arm == 'Medium')")
    np.testing.assert_allclose(values, expected.mask(analyst.table.arm == "control", np.inf))
    assert "has no arm = 'control'" in " ".join(analyst.notes)


def test_an_earlier_fit_may_spell_a_declared_yes_otherwise(analyst):
    earlier = OF_A_PLAN.replace("smokesyes,no", "smokes1,0") + 'main,sexM:smokes1,"F, 0",1,died=yes,binomial\n'
    (analyst.folder / "digits.csv").write_text(earlier)
    text = 'variables.smokes.type = "yes-no"\n' + validation(f"{FORMULA} + sex:smokes", coefficients="digits.csv")
    expected = analyst.table.eval("-2 + `ph.ecog` / 2 + (smokes == 'Y') * (0.25 + (sex == 'M')) + (sex == 'M')")
    np.testing.assert_allclose(predictor(analyst, text), expected)
