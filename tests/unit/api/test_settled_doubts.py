"""A doubt about a column stops an exact fit, and each line in the refusal settles it."""

from __future__ import annotations

import json
import re
from pathlib import Path

import numpy as np
import pandas as pd
import pytest
import statsmodels.formula.api as smf

import fedbus
from fedbus.bus.errors import FedbusError
from fedbus.cli.main import _print_error
from tests.unit.sites.statistics.fits.test_exact_fits import agreed, edit, fit, refusal, sites
from tests.unit.sites.statistics.fits.test_fits import own_folder as own_folder

MODEL = '[models.main]\nformula = "ill ~ pressure"\nfamily = "binomial"\n'
PLAN_LINE = re.compile(r"pressure = \{.*? \}")
SCHEMA_LINE = re.compile(r'"(?:gap_codes|accept)": \[.*?\]')


def patients(site: int) -> pd.DataFrame:
    random = np.random.default_rng(site)
    pressure = random.normal(130, 15, 600).round()
    return pd.DataFrame({"pressure": pressure, "ill": (random.logistic(size=600) < 0.028 * (pressure - 130)) * 1})


def with_code(rows: pd.DataFrame, code: float = 999, count: int = 36) -> pd.DataFrame:
    return rows.assign(pressure=rows.pressure.where(rows.index >= count, code))


def odds_ratio(tables: list[pd.DataFrame], terms: str = "") -> float:
    rows = pd.concat([rows.assign(site=site) for site, rows in enumerate(tables)])
    return np.exp(smf.logit(f"ill ~ pressure{terms}", rows).fit(disp=False).params["pressure"])


def planned(variables: str = "", model: str = MODEL, **settings) -> float:
    Path("plan.toml").write_text(f"[variables]\n{variables}\n{model}")
    run = fedbus.simulate(sites=sites(), plan="plan.toml", **settings)
    return np.exp(run.table("coefficients").estimate.iloc[-1])


def refused_plan(*arguments, **settings) -> str:
    with pytest.raises(FedbusError) as refused:
        planned(*arguments, **settings)
    return refused.value.message


def test_a_code_stops_a_plan_until_either_line_is_pasted():
    tables = [with_code(patients(0)), with_code(patients(1), 888), patients(2)]
    agreed(tables)
    missing, real = PLAN_LINE.findall(refused_plan())

    assert missing == "pressure = { missing = [888, 999] }"
    assert planned(missing) == pytest.approx(odds_ratio([rows[rows.pressure < 800] for rows in tables]))
    assert planned(real) == pytest.approx(odds_ratio(tables))


@pytest.mark.parametrize(
    ("variables", "model"),
    [
        ("", MODEL + 'where = "pressure < 900 & ill >= 0"'),
        ('valid = { value = "ifelse(pressure == 999, NA, pressure)" }', MODEL.replace("pressure", "valid")),
    ],
)
def test_a_plan_that_avoids_the_code_in_another_way_is_not_refused(variables, model):
    tables = [with_code(patients(site)) for site in range(3)]
    agreed(tables)
    assert planned(variables, model) == pytest.approx(odds_ratio([rows[36:] for rows in tables]))


def test_a_code_stops_a_linear_model_until_either_line_is_pasted():
    tables = [with_code(patients(site)) for site in range(3)]
    agreed(tables)
    lines = SCHEMA_LINE.findall(refusal())

    assert lines == ['"gap_codes": [999]', '"accept": ["codes"]']
    for line, used in zip(lines, ([rows[36:] for rows in tables], tables), strict=True):
        agreed(tables)
        edit("pressure", **json.loads(f"{{{line}}}"))
        estimates = fit().table("coefficients")
        assert estimates.odds_ratio.iloc[-1] == pytest.approx(odds_ratio(used, " + C(site)"))
        assert "warning" not in estimates


def test_a_code_in_the_label_is_settled_in_the_same_way():
    agreed([with_code(patients(site)) for site in range(3)], "pressure")
    edit("pressure", **json.loads(f"{{{SCHEMA_LINE.findall(refusal())[0]}}}"))
    assert fit().recording.view.fit_result.description.rows == 3 * (600 - 36)


@pytest.mark.parametrize(("count", "settings"), [(9, {}), (36, {"masked": True, "share_min_count": 10})])
def test_a_refusal_names_no_code_that_the_minimum_withholds(count, settings):
    agreed([with_code(patients(0), count=count), patients(1), patients(2)])
    for message in (refusal(**settings), refused_plan(**settings)):
        assert "[CODE]" in message
        assert "999" not in re.sub(r"simulation-\S+", "", message)


def test_another_unit_stops_a_plan_until_either_line_is_pasted():
    tables = [patients(site) for site in range(3)]
    in_kilopascal = [*tables[:2], tables[2].assign(pressure=(tables[2].pressure / 7.50062).round(3))]
    agreed(in_kilopascal)
    converted, real = PLAN_LINE.findall(refused_plan())

    assert planned(converted) == pytest.approx(odds_ratio(tables), rel=1e-5)
    assert planned(real) == pytest.approx(odds_ratio(in_kilopascal))
    assert "site()" not in refused_plan(masked=True)
    edit("pressure", **json.loads(f"{{{SCHEMA_LINE.findall(refusal())[0]}}}"))
    assert fit().table("coefficients").odds_ratio.iloc[-1] == pytest.approx(odds_ratio(in_kilopascal, " + C(site)"))


@pytest.mark.parametrize(("factor", "count"), [(1 / 1.611, 600), (88.4, 16)], ids=["small factor", "small site"])
def test_a_small_factor_or_a_small_site_stops_a_plan_too(factor, count):
    tables = [patients(0), patients(1), patients(2)[:count]]
    agreed([*tables[:2], tables[2].assign(pressure=(tables[2].pressure * factor).round(4))])
    message = refused_plan(approve_small_cells=True)

    assert ("which may also be 100," in message) == (factor == 88.4)
    converted, _ = PLAN_LINE.findall(message)
    assert planned(converted, approve_small_cells=True) == pytest.approx(odds_ratio(tables), rel=1e-5)


def test_a_command_prints_the_refusal_of_a_linear_model_in_lines(capsys):
    agreed([patients(0), patients(1), patients(2).assign(pressure=lambda rows: rows.pressure * 10)])
    with pytest.raises(FedbusError) as refused:
        fit()
    _print_error(refused.value)
    assert "alike:\n  - pressure has the mean" in capsys.readouterr().err


def test_a_code_and_another_unit_are_settled_in_one_line():
    tables = [patients(site) for site in range(3)]
    agreed([*map(with_code, [*tables[:2], tables[2].assign(pressure=tables[2].pressure * 10)])])
    (key,) = re.findall("value = '.*?'", refused_plan("pressure = { missing = [999] }"))
    key = key.replace("SITE", "site2").replace("COLUMN", "pressure").replace("FACTOR", "0.1")
    line = f"pressure = {{ missing = [999], {key} }}"
    assert planned(line) == pytest.approx(odds_ratio([rows[36:] for rows in tables]))


def test_a_grade_has_no_unit():
    shares = [(0.8, 0.1, 0.05, 0.05), (0.6, 0.2, 0.1, 0.1), (0.05, 0.15, 0.4, 0.4)]
    grades = [np.random.default_rng(0).choice(4, 600, p=of_site) for of_site in shares]
    agreed([patients(site).assign(pressure=grades[site]) for site in range(3)])
    Path("plan.toml").write_text(MODEL)
    assert "units" not in str(fedbus.simulate(sites=sites(), plan="plan.toml").report().warnings)


def test_a_site_that_has_not_measured_a_column_stops_a_plan():
    tables = [patients(0), patients(1), patients(2).assign(pressure=0)]
    agreed(tables)
    missing, _ = PLAN_LINE.findall(refused_plan())
    assert planned(missing) == pytest.approx(odds_ratio(tables[:2]))
