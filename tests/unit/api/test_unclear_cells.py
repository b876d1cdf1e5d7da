"""Cells with two readings stop plans and fits until the analyst has chosen, and the refusal says how."""

import json
import re
from datetime import date, timedelta

import numpy as np
import pandas
import pyreadstat
import pytest

import fedbus
from fedbus.bus.errors import FedbusError
from fedbus.data.sites.merging import LabelChoice, merge
from fedbus.data.sites.remarks import Remarks
from fedbus.data.sites.summary import Summary
from fedbus.sites.rehearsal import summaries_of
from tests.support.true_tables import CASES, Written, write_site

pytestmark = pytest.mark.usefixtures("shared_reader")
ROWS = 240
X = np.tile([0, 1, 2], ROWS // 3)
NOISE = np.repeat([-1.0, 1.0], ROWS // 2) + np.tile([0.0] * 3 + [0.25] * 3 + [-0.25] * 3 + [0.0] * 3, ROWS // 12)
Y = 10 * X + NOISE
BORN = [date(1940, 1, 1) + timedelta(days=int(10_000 * x + 100 * noise)) for x, noise in zip(X, NOISE, strict=True)]


def sites_with(folder, cells):
    pandas.DataFrame({"x": cells, "y": Y}).to_csv(folder / "rows.csv", index=False)
    return dict.fromkeys("ab", folder / "rows.csv")


def fitted(folder, sites, entry, model="linear", **options):
    label = {"type": "quantity", "name": "y", "low": -10, "high": 30, "levels": [-10, 30]}
    (folder / "schema.json").write_text(json.dumps({"columns": [{"name": "x", **entry}], "label": label}))
    return fedbus.simulate(sites=sites, like=folder / "schema.json", model=model, **options)


def planned(folder, sites, declared, **options):
    (folder / "plan.toml").write_text(
        f"[variables]\nx = {{ {declared} }}\n[models.m]\nformula = 'y ~ x'\nfamily = 'gaussian'"
    )
    return fedbus.simulate(sites=sites, plan=folder / "plan.toml", **options)


def estimates(run):
    return run.table("coefficients").estimate.tolist()[1:]


def category(*names, **further):
    return {"type": "category", "categories": names, **further}


DATES = {"type": "date", "first": "1940-01-01"}
NUMBERS = {"type": "number", "low": 0, "high": 3000}


@pytest.mark.parametrize("model", ["linear", "additive"])
@pytest.mark.parametrize(
    ("cells", "entry", "line", "answered", "expected"),
    [
        (np.array(["AA", "Aa", "aa"])[X], category("AA"), '"spellings"', category("AA", "Aa", "aa"), [10, 20]),
        (np.array(["a", "left", "LEFT"])[X], category("a", "left"), '"spellings"', {"accept": ["spellings"]}, [15]),
        (np.array(["-", "+", "++"])[X], category("+", "++"), '"dashes"', category("-", "+", "++"), [10, 20]),
        (np.array(["I", "-", "II"])[X], category("I", "II"), '"dashes"', {"accept": ["dashes"]}, [20]),
        ([f"{day:%d.%m.%y}" for day in BORN], DATES, '"last"', {"last": "2020-12-31"}, [0.001]),
        (np.array(["1,000", "2,000", "3,000"])[X], NUMBERS, '"thousands"', {"accept": ["thousands"]}, [0.01]),
    ],
)
def test_a_fit_stops_until_its_schema_has_the_answer(tmp_path, model, cells, entry, line, answered, expected):
    sites = sites_with(tmp_path, cells)
    with pytest.raises(FedbusError, match=f"(?s)'x' has .*{line}"):
        fitted(tmp_path, sites, entry, model)

    run = fitted(tmp_path, sites, entry | answered, model)
    if model == "linear":
        assert estimates(run) == pytest.approx(expected, rel=2e-3)
    else:
        assert estimates(run)


def test_the_schema_from_summaries_keeps_genotypes_apart_and_asks_for_the_century(tmp_path):
    table = {
        "gene": np.array(["AA", "Aa", "aa"])[X],
        "born": [f"{day:%d.%m.%y}" for day in BORN],
        "y": Y + np.arange(ROWS) / 7,
    }
    pandas.DataFrame(table).to_csv(tmp_path / "a.csv", index=False)
    summary = Summary.model_validate_json(summaries_of({"a": tmp_path / "a.csv"})["a"])
    checks = []

    schema = merge({"a": summary}, LabelChoice("y"), Remarks(pytest.fail, checks.append))

    assert schema.columns[0].categories == ("AA", "Aa", "aa")
    assert re.search(r"""(?s)"accept": \["spellings"\].*'born' has two-digit years.*"last":""", "\n".join(checks))


def test_noise_reads_the_answers_too_and_refuses_an_unclear_century(tmp_path):
    sites = sites_with(tmp_path, [f"{day:%d.%m.%y}" for day in BORN])
    with pytest.raises(FedbusError, match="two-digit years"):
        fitted(tmp_path, sites, DATES, row_epsilon=100)

    sites = sites_with(tmp_path, np.array(["-", "Aa", "aa"])[X])
    run = fitted(tmp_path, sites, category("-", "Aa", "aa"), row_epsilon=100)
    assert estimates(run)[:2] == pytest.approx([10, 20], abs=1)


def labelled_sites(folder, *labels):
    sites = {}
    for site, of_site in zip("ab", labels, strict=True):
        sites[site] = folder / f"{site}.sav"
        is_male = X > 0
        codes = np.where(is_male == of_site[1].startswith(("M", "m")), 1, 2)
        frame = pandas.DataFrame({"x": codes, "y": 15 * is_male + NOISE})
        pyreadstat.write_sav(frame, sites[site], variable_value_labels={"x": of_site})
    return sites


@pytest.mark.parametrize(
    "declared", ['categories = { 1 = "Women", 2 = "Men" }', "categories = [1, 2]", 'type = "number"']
)
@pytest.mark.in_ci('categories = { 1 = "Women", 2 = "Men" }')
def test_labels_that_contradict_the_plan_or_another_site_refuse_the_analysis(tmp_path, declared):
    sites = labelled_sites(tmp_path, {1: "Female", 2: "Male"}, {1: "männlich", 2: "weiblich"})
    with pytest.raises(
        FedbusError, match=r"(?s)'x' has value labels that give its codes another meaning.*categories = "
    ):
        planned(tmp_path, sites, declared)

    agreeing = labelled_sites(tmp_path, {1: "Female", 2: "Male"}, {1: "weiblich", 2: "männlich"})
    assert estimates(planned(tmp_path, agreeing, declared)) == pytest.approx([15])


def test_labels_that_cannot_be_compared_stand_in_the_result(tmp_path):
    sites = labelled_sites(tmp_path, {1: "Mild", 2: "Severe"}, {1: "Mild", 2: "Severe"})
    for names, is_doubted in ('{ 1 = "mild", 2 = "severe" }', False), ('{ 1 = "low", 2 = "high" }', True):
        notes = planned(tmp_path, sites, f"categories = {names}").table("coefficients").attrs["notes"]
        assert any("The value labels of 'x' differ" in note for note in notes) == is_doubted
        assert not any("earlier version" in note for note in notes)


def test_yes_and_no_follow_labels_with_remarks_and_the_living_are_no_event(tmp_path):
    frame = pandas.DataFrame({"x": 1 - X.clip(max=1), "y": 15 * X.clip(max=1) + NOISE})
    sites = {"a": tmp_path / "a.sav"}
    pyreadstat.write_sav(frame, sites["a"], variable_value_labels={"x": {0: "0 - Yes, daily", 1: "1 - No"}})
    assert estimates(planned(tmp_path, sites, 'type = "yes-no"')) == pytest.approx([15])

    pyreadstat.write_sav(frame, sites["a"], variable_value_labels={"x": {0: "Died", 1: "Survived"}})
    with pytest.raises(FedbusError, match="value labels"):
        planned(tmp_path, sites, 'type = "yes-no"')


def test_an_additive_model_stops_for_a_code_in_its_outcome(tmp_path):
    outcome = np.where(np.arange(ROWS) % 15, Y + np.arange(ROWS) / 99, 999)
    pandas.DataFrame({"x": X, "y": outcome}).to_csv(tmp_path / "a.csv", index=False)
    with pytest.raises(FedbusError, match=r""""gap_codes": \[999\] to 'y'"""):
        fitted(tmp_path, {"a": tmp_path / "a.csv"}, {"type": "number", "low": 0, "high": 2}, "additive")


@pytest.mark.full
def test_labels_that_contradict_another_site_fail_a_linear_model(tmp_path):
    sites = labelled_sites(tmp_path, {1: "Female", 2: "Male"}, {1: "Male", 2: "Female"})
    with pytest.raises(FedbusError, match="'x' has value labels that give its codes another meaning than at b"):
        fitted(tmp_path, sites, category("1", "2"))
    assert estimates(fitted(tmp_path, sites, category("Female", "Male"))) == pytest.approx([15])


def test_a_plan_that_asks_for_a_dash_learns_why_no_summary_has_it(tmp_path):
    (tmp_path / "plan.toml").write_text("""where = 'x == "-"'\n[baseline]\ncolumns = ["y"]""")
    with pytest.raises(FedbusError, match="counts as a missing value, unless you list it"):
        fedbus.simulate(sites=sites_with(tmp_path, np.array(["-", "left", "right"])[X]), plan=tmp_path / "plan.toml")
    run = fedbus.simulate(sites=sites_with(tmp_path, np.array(["-", "+", "++"])[X]), plan=tmp_path / "plan.toml")
    assert run.report().status == "completed"


def test_a_range_of_over_100_years_settles_only_the_dates_that_fit_one_century(tmp_path):
    sites = sites_with(tmp_path, [f"{day:%d.%m.%y}" for day in BORN])
    assert estimates(planned(tmp_path, sites, "range = [1900-01-01, 2020-12-31]")) == pytest.approx([0.001], rel=2e-3)
    with pytest.raises(FedbusError, match="less than 100 years"):
        planned(tmp_path, sites, "range = [1900-01-01, 2050-12-31]")


@pytest.mark.parametrize("file", ["frame.parquet", "arrays.npz"])
@pytest.mark.parametrize("dtype", [np.float32, np.float16])
def test_codes_with_few_bits_match_their_categories(tmp_path, file, dtype):
    cells, _ = CASES["hba1c"].draw(np.random.default_rng(0))
    columns = {
        "x": Written(cells, dtype=dtype),
        "y": Written([0 if x is None else 10 * x + row % 2 for row, x in enumerate(cells)]),
    }
    write_site(tmp_path / file, columns)
    run = planned(tmp_path, {"a": tmp_path / file}, "categories = [5.6, 5.7, 5.8]", approve_small_cells=True)
    assert estimates(run) == pytest.approx([1, 2], abs=0.3)
