"""A plan stops for repeated persons and for cells such as <0.5, and the line in its refusal gives the right result."""

from __future__ import annotations

import re
from pathlib import Path

import numpy as np
import pandas as pd
import pytest

import fedbus
from fedbus.sites.learner import SiteSetup
from fedbus.statistics.studies.plan_checks import PlanError
from tests.support.planned_site import PlannedSite
from tests.unit.sites.statistics.fits.test_exact_fits import sites
from tests.unit.sites.statistics.fits.test_fits import own_folder as own_folder

TABLE = '[baseline]\ncolumns = ["load"]\n'
CURVES = '[curves.main]\nformula = "Surv(days, ill) ~ arm"\nevery = 1\n'
FIRST = 'rows = "first"\n'


def visits() -> pd.DataFrame:
    """Return 60 persons. Those in the arm b have three rows, and the others one."""
    random = np.random.default_rng(0)
    person = np.repeat(np.arange(60), [1, 3] * 30)
    rows = pd.DataFrame({"patient_id": person + 100, "arm": np.where(person % 2, "b", "a")})
    rows["visit"] = rows.groupby("patient_id").cumcount() + 1
    rows["load"] = (random.normal(50, 5, 120) + rows.visit).round(1)
    return rows.assign(days=random.integers(1, 30, 120), ill=random.integers(2, size=120))


def result_of(plan: str, *tables: pd.DataFrame):
    for number, rows in enumerate(tables):
        rows.to_csv(f"site{number}.csv", index=False)
    Path("plan.toml").write_text(plan)
    run = fedbus.simulate(sites=sites(), plan="plan.toml", approve_small_cells=True)
    study = run.recording.view.study_result
    assert not study.warnings
    (result,) = study.results
    return result


def refusal_of(plan: str, *tables: pd.DataFrame) -> str:
    with pytest.raises(fedbus.RunFailedError) as refused:
        result_of(plan, *tables)
    return refused.value.message


@pytest.mark.parametrize(
    ("lines", "query", "note"),
    [
        (FIRST, "visit == 1", "Each person counts once"),
        (FIRST + 'where = "visit > 1"', "visit == 2", "Each person counts once"),
        ('rows = "all"', "visit > 0", "rows, not persons"),
        ('where = "visit == 1"', "visit == 1", ""),
    ],
)
def test_a_table_says_what_it_counts(lines, query, note):
    result = result_of(TABLE + lines, visits())
    (cell,) = result.lines[1].cells
    expected = visits().query(query).load
    assert (cell.rows, cell.mean) == (len(expected), pytest.approx(expected.mean()))
    assert note in " ".join(result.notes)


@pytest.mark.parametrize("plan", [TABLE, CURVES])
def test_repeated_persons_stop_tables_and_curves(plan):
    assert f"add under {plan.splitlines()[0]}: {FIRST.strip()}" in refusal_of(plan, visits())


def test_first_rows_need_the_ids_at_every_site():
    without_ids = visits().query("visit == 1").drop(columns="patient_id")
    assert re.search("At site1,.*single_rows", refusal_of(TABLE + FIRST, visits(), without_ids))


def test_curves_of_first_rows_have_a_test_unless_their_groups_share_persons():
    first = result_of(CURVES + FIRST, visits())
    selected = result_of(CURVES + 'where = "visit == 1"', visits())
    assert first.tests
    assert (first.curves, first.tests) == (selected.curves, selected.tests)

    eyes = result_of(CURVES + FIRST, visits().assign(arm=np.where(visits().visit == 1, "a", "b")))
    assert [curve.rows for curve in eyes.curves] == [60, 30]
    assert not eyes.tests


def test_later_rows_do_not_hide_that_a_criterion_removes_one_first_row():
    rows = visits()
    rows["score"] = np.where((rows.visit > 1) | (rows.patient_id == 100), 0, 1)
    rows.to_csv("site.csv", index=False)
    asked = PlannedSite(SiteSetup(Path("site.csv")), TABLE + FIRST + 'where = "score > 0"', is_approved=True)
    assert not asked.answered()


@pytest.mark.parametrize("limit", [45, 55], ids=["few", "most"])
def test_bounds_count_as_their_limits_after_the_line_of_the_refusal(limit):
    rows = visits().drop(columns="patient_id")
    cells = rows.assign(load=rows.load.astype(str).where(rows.load >= limit, f"<{limit}"))
    line = re.search(r"load = \{.*?\}", refusal_of(TABLE, cells))[0]
    (cell,) = result_of(f"[variables]\n{line}\n{TABLE}", cells).lines[1].cells
    assert (cell.rows, cell.mean) == (120, pytest.approx(rows.load.clip(lower=limit).mean()))


def test_only_is_na_needs_no_rare_categories():
    rows = pd.DataFrame({"cause": ["heart"] * 30 + ["fall"] * 2 + [""] * 88, "load": visits().load})
    result = result_of(TABLE + 'where = "!is.na(cause)"', rows)
    assert result.lines[1].cells[0].mean == pytest.approx(rows.load[:32].mean())
    with pytest.raises(PlanError, match="list all its categories"):
        result_of(TABLE + 'by = "cause"\nwhere = "!is.na(cause)"', rows)
