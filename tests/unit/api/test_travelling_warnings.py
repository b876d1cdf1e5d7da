"""The doubts about a study's sites reach every output of its numbers, with or without summaries."""

import json
import re

import numpy as np
import pandas as pd
import pytest
import statsmodels.formula.api as smf
from typer.testing import CliRunner

import fedbus
from fedbus.agents.core.schemas.run_dataset import MAX_FINDING_LENGTH, lines_of
from fedbus.bus.errors import FedbusError
from fedbus.cli.main import app
from fedbus.coordinator.common_schema import merged_schema
from fedbus.data.checks.codes import codes_among
from fedbus.data.findings import MAX_FINDINGS
from fedbus.preparing.statistics.start_warnings import as_findings
from fedbus.sites.learner import SiteSetup
from fedbus.sites.rehearsal import summaries_of
from fedbus.statistics.studies.doubts import ColumnDoubt
from tests.support.planned_site import PlannedSite

SITES = ("bern", "lyon", "oslo")
UNITS = "may use other units for 'chol'"
VARIABLES = """[variables]
chol = { type = "number" }
t = { type = "number" }
e = { type = "number" }
stage = { type = "number" }
smokes = { type = "number" }
"""
COX = '[models.cox]\nformula = "Surv(t, e == 1) ~ chol + stage + smokes"\n'


def rows_of(site, count=200):
    random = np.random.default_rng(SITES.index(site))
    rows = pd.DataFrame({"chol": random.normal(5, 1, count).round(2), "t": random.integers(1, 400, count)})
    rows["e"] = random.integers(0, 2, count)
    rows["stage"] = random.integers(0, 4, count)
    rows["smokes"] = (random.random(count) < 0.12).astype(int)
    rows["y"] = (2 * rows.chol + random.normal(0, 1, count)).round(2)
    return rows


def write_sites(folder, **at_oslo):
    for site in SITES:
        rows_of(site).assign(**(at_oslo if site == "oslo" else {})).to_csv(folder / f"{site}.csv", index=False)
    return {site: folder / f"{site}.csv" for site in SITES}


def rehearsed(folder, plan, settings=None, **at_oslo):
    (folder / "plan.toml").write_text(plan)
    sites = write_sites(folder, **at_oslo)
    return fedbus.simulate(sites=sites, plan=folder / "plan.toml", approve_small_cells=True, **settings or {})


def warnings_of(run):
    return " ".join(run.report().warnings)


def in_milligrams(rows):
    return (rows.chol * 38.67).round()


def shifted(rows):
    """Return numbers whose mean is far from the others', and whose deviation speaks against another unit."""
    return rows.chol + 8


def refusal_of(folder, plan, settings=None, **at_oslo):
    with pytest.raises(FedbusError) as refused:
        rehearsed(folder, plan, settings, **at_oslo)
    return refused.value.message


@pytest.fixture
def without_summaries(monkeypatch):
    monkeypatch.setattr("fedbus.api.simulation.summaries_of", lambda sites: {})


def test_a_warning_of_the_start_reaches_every_output_once_and_without_a_mean(tmp_path, caplog):
    plan = '[baseline]\ncolumns = ["chol"]\n[models.main]\nformula = "y ~ chol"\n'
    run = rehearsed(tmp_path, plan, {"updates": True}, chol=shifted)

    assert "at oslo; they may use other units" in caplog.text
    (warning,) = run.report().warnings
    assert UNITS in warning
    assert not any(map(str.isdigit, warning))
    assert "oslo" not in warning
    for name in ("coefficients", "baseline", "curves", "refusals", "rounds"):
        assert run.table(name).attrs["notes"] == [warning]
    assert run.record(tmp_path / "run.jsonl").replay().warnings == (warning,)

    recording = str(tmp_path / "run.jsonl")
    for command in (["replay", recording], ["report", recording, "-o", str(tmp_path / "report")]):
        assert CliRunner().invoke(app, command).output.count(UNITS) == 1
    assert "may use other units" in (tmp_path / "report/report.html").read_text()
    report = json.loads((tmp_path / "report/report.json").read_text())
    assert report["warnings"] == report["study"]["warnings"] == [warning]
    for name in ("coefficients", "models", "baseline"):
        assert pd.read_csv(tmp_path / f"report/{name}.csv").notes.str.contains(UNITS).all()


@pytest.mark.parametrize("masked", [False, True])
def test_equal_sites_get_no_warning_and_an_unused_column_does_not_count(tmp_path, masked):
    plan = f'{VARIABLES}y = {{ type = "number" }}\n{COX}'
    run = rehearsed(tmp_path, plan, {"masked": masked}, y=lambda rows: rows.y * 100)
    assert run.table("coefficients").attrs["notes"] == run.table("users").attrs["notes"] == []


def test_a_constant_and_a_note_on_the_plan_travel_too(tmp_path):
    plan = '[variables]\ne = { categories = [1, 0] }\n[models.main]\nformula = "e ~ y"\nfamily = "binomial"\n'
    warnings = warnings_of(rehearsed(tmp_path, plan, y=3))
    assert warnings.count("the same value in 'y'") == 1
    assert "About the plan: e = 0 is modelled" in warnings


def test_a_validation_says_that_its_coefficients_had_a_warning(tmp_path):
    rehearsed(tmp_path, '[models.main]\nformula = "y ~ chol"\n', chol=shifted).save_report(tmp_path / "earlier")
    plan = '[validations.again]\nformula = "y ~ chol"\ncoefficients = "earlier/coefficients.csv"\n'
    assert "coefficients for y have warnings" in warnings_of(rehearsed(tmp_path, plan))


def test_a_site_that_shows_no_values_is_named(tmp_path):
    run = rehearsed(tmp_path, VARIABLES + COX, chol=lambda rows: rows.chol.where(rows.index < 8))
    assert "not compared with the others" in warnings_of(run)
    assert "'chol' at oslo" in warnings_of(run)


def test_masked_sites_say_that_missing_codes_hide_the_units(tmp_path):
    plan = VARIABLES.replace('chol = { type = "number"', "chol = { missing = [999]") + COX
    assert "units of 'chol' were not compared" in warnings_of(rehearsed(tmp_path, plan, {"masked": True}))
    assert UNITS in refusal_of(tmp_path, plan, chol=in_milligrams)


@pytest.mark.usefixtures("without_summaries")
@pytest.mark.parametrize(
    ("at_oslo", "masked", "found"),
    [
        ({"e": lambda rows: rows.e + 1}, False, "different codes for 'e'"),
        ({"e": lambda rows: rows.e + 1}, True, "different codes for 'e'"),
        ({"e": lambda rows: 2 * rows.e - 1}, True, "different codes for 'e'"),
        ({"stage": lambda rows: rows.stage + 1}, True, "different codes for 'stage'"),
        ({"smokes": lambda rows: 1 - rows.smokes}, False, "codes of 'smokes' may be reversed"),
        ({"smokes": lambda rows: 1 + (rows.index < 3)}, False, "codes of 'smokes' may be reversed"),
        ({"chol": in_milligrams}, False, UNITS),
    ],
)
def test_without_summaries_the_joins_show_differences_that_stop_a_plan(tmp_path, at_oslo, masked, found):
    refusal = refusal_of(tmp_path, VARIABLES + COX, {"masked": masked}, **at_oslo)
    assert found in refusal
    assert 'accept = ["differences"]' in refusal


@pytest.mark.usefixtures("without_summaries")
@pytest.mark.parametrize(
    ("at_oslo", "masked", "found"),
    [({}, False, None), ({"chol": 0}, False, "the same value in 'chol'"), ({"chol": in_milligrams}, True, None)],
)
def test_without_summaries_the_report_says_so(tmp_path, at_oslo, masked, found):
    *differences, not_compared = rehearsed(tmp_path, VARIABLES + COX, {"masked": masked}, **at_oslo).report().warnings
    assert "not compared before the analysis, because no usable summary came from bern, lyon, oslo" in not_compared
    assert [found in warning for warning in differences] == ([True] if found else [])


def outlines_at(folder, rows, plan=VARIABLES + COX, **decision):
    rows.to_csv(folder / "lyon.csv", index=False)
    site = PlannedSite(SiteSetup(folder / "lyon.csv"), plan, is_approved=True, **decision)
    outlines = site.site.joined.fit.outlines
    return {site.base.plan.columns[outline.column].name: outline for outline in outlines}


def test_an_outline_does_not_depend_on_a_rare_value(tmp_path):
    plan = f'where = "e < 5"\n{VARIABLES}[baseline]\ncolumns = ["chol"]\n'
    found = [
        outlines_at(tmp_path, rows_of("lyon").assign(e=[rare] * count + [0] * (200 - count)), plan)
        for rare, count in ((1, 0), (1, 9), (2, 1), (-1, 4))
    ]
    assert found[0]["e"].codes == (0, 1)
    assert all(outlines == found[0] for outlines in found)


def test_a_refused_analysis_has_no_outlines(tmp_path):
    assert not outlines_at(tmp_path, rows_of("lyon").assign(e=[1] * 3 + [0] * 197))


def test_masked_sites_outline_only_their_codes(tmp_path):
    run = rehearsed(tmp_path, VARIABLES + COX, {"masked": True})
    joins = [event.data for event in run.events() if event.type.endswith("user.joined")]
    outlines = [outline.model_dump() for joined in joins for outline in joined.fit.outlines]
    assert not any(joined.fit.trends for joined in joins)
    assert {key for outline in outlines for key in outline} == {"column", "codes"}

    shared = fedbus.simulate(sites=write_sites(tmp_path), plan=tmp_path / "plan.toml", masked=True, share_min_count=10)
    assert not any(event.data.fit.outlines for event in shared.events() if event.type.endswith("user.joined"))


def test_reversed_codes_stop_a_linear_model_and_an_additive_one_repeats_the_warning(tmp_path):
    sites = write_sites(tmp_path, smokes=lambda rows: 1 - rows.smokes)
    schema, conflicts = merged_schema(summaries_of(sites), "y")
    assert "may be reversed" in " ".join(conflicts)
    (tmp_path / "schema.json").write_bytes(schema)
    with pytest.raises(FedbusError, match="may be reversed"):
        fedbus.simulate(sites=sites, like=tmp_path / "schema.json", model="linear")
    run = fedbus.simulate(sites=sites, like=tmp_path / "schema.json", model="additive", approve_small_cells=True)

    assert warnings_of(run).count("codes of 'smokes' may be reversed") == 1
    table = run.table("coefficients")
    assert "may be reversed" in table.attrs["notes"][0]
    assert table.warning.str.contains("may be reversed").all()


def deaths(folder, *, is_reversed):
    """Write sites with about a third of deaths, which are more common among smokers. Return their files and rows."""
    tables = {}
    for site in SITES:
        rows = rows_of(site, 300).assign(smokes=lambda rows: rows.index % 2)
        tables[site] = rows.assign(died=(rows.t < 80 + 120 * rows.smokes).astype(int))[["smokes", "chol", "died"]]
        is_odd = is_reversed and site == "oslo"
        tables[site].assign(died=tables[site].died ^ int(is_odd)).to_csv(folder / f"{site}.csv", index=False)
    return {site: folder / f"{site}.csv" for site in SITES}, pd.concat(tables, names=["site"]).reset_index()


def test_an_outcome_with_opposite_trends_stops_a_plan_until_the_offered_line_swaps_its_codes(tmp_path):
    sites, rows = deaths(tmp_path, is_reversed=True)
    model = '[models.m]\nformula = "died ~ smokes + site"\nfamily = "binomial"\n'
    (plan := tmp_path / "plan.toml").write_text(model)
    with pytest.raises(FedbusError, match="codes of 'died' may be reversed") as refused:
        fedbus.simulate(sites=sites, plan=plan)

    (line,) = re.findall(r"died = \{ value.*?' \}", refused.value.message)
    plan.write_text(f"[variables]\n{line.replace('SITE', 'oslo')}\n{model}")
    found = fedbus.simulate(sites=sites, plan=plan).table("coefficients").set_index("name")
    expected = smf.logit("died ~ smokes + site", rows).fit(disp=False)
    assert found.estimate["smokes"] == pytest.approx(expected.params["smokes"], abs=1e-5)


def test_an_outcome_with_opposite_trends_stops_a_linear_model(tmp_path):
    sites, _ = deaths(tmp_path, is_reversed=True)
    (schema := tmp_path / "schema.json").write_bytes(merged_schema(summaries_of(sites), "died")[0])
    with pytest.raises(FedbusError, match="codes of 'died' may be reversed"):
        fedbus.simulate(sites=sites, like=schema, model="linear")
    sites, _ = deaths(tmp_path, is_reversed=False)
    assert "reversed" not in warnings_of(fedbus.simulate(sites=sites, like=schema, model="linear"))


@pytest.mark.parametrize(
    ("counts", "codes"),
    [
        ({1: 300, 8: 300}, []),
        ({0: 900, 1: 300, 2: 40, 3: 20, 4: 20, 5: 6, 8: 9}, []),
        ({1: 100, 2: 100, 3: 100, 4: 100, 5: 100, 8: 9}, [8]),
        ({0: 500, 1: 500, 8: 1}, [8]),
        ({0: 500, 9: 20}, [9]),
    ],
)
def test_an_8_is_no_code_as_a_second_dose_or_at_the_end_of_a_count(counts, codes):
    assert codes_among(np.repeat([*counts], [*counts.values()]).astype(float)) == codes


def test_a_linear_model_finds_another_unit_beside_declared_codes(tmp_path):
    sites = write_sites(tmp_path, chol=in_milligrams)
    schema = json.loads(merged_schema(summaries_of(sites), "y")[0])
    # Codes widen the range of a schema so much that no site notices its other unit.
    schema["columns"][0] |= {"gap_codes": [999], "low": -300, "high": 500}
    (tmp_path / "schema.json").write_text(json.dumps(schema))
    with pytest.raises(FedbusError, match=UNITS):
        fedbus.simulate(sites=sites, like=tmp_path / "schema.json", model="linear", approve_small_cells=True)


def test_the_findings_hold_many_warnings_and_count_those_without_room():
    doubts = [ColumnDoubt("units", f"column {index}") for index in range(500)]
    findings = as_findings(doubts, [f"Note {index} {'x' * 300}" for index in range(40)])

    assert len(findings) == MAX_FINDINGS
    assert max(map(len, findings)) <= MAX_FINDING_LENGTH
    on_units, *notes, rest = lines_of(findings)
    assert "'column 0'" in on_units
    assert " more, " in on_units
    assert f"{40 - len(notes)} further warnings" in rest
