"""A site with a privacy budget fixes the format of its file once, shows it, and keeps it."""

from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest

from fedbus.agents.core.privacy.client_rules import ClientPolicy
from fedbus.data.tables.schema import DateColumn, NumberColumn
from fedbus.sites.approvals.study_request import SiteTerms, summary_request
from fedbus.sites.learner import SiteProblemError, SiteSetup
from fedbus.sites.learners.opening import first_summary
from fedbus.sites.process.migration import complete_formats, migrate
from fedbus.sites.records.budget import RowBudget
from fedbus.sites.statistics.private.summary import pay_for_summary
from fedbus.statistics.fits.noisy_schedule import ROUNDS
from tests.support.private_site import Asked
from tests.unit.sites.examples.test_reading import HEADER, LINES, own_folder, source_of, written
from tests.unit.sites.statistics.fits.test_fits import command

__all__ = ["own_folder"]
FORMATS = Path(".budget/formats.json")
COLUMNS = NumberColumn(name="density", low=0, high=2), DateColumn(name="day", first="2024-03-01")


def private(*lines: str, **choices: object) -> SiteSetup:
    return written(*lines, budget=RowBudget(Path(), 3), **choices)


def paid(*lines: str) -> bytes:
    site = private(*lines)
    summary = first_summary(site)
    assert pay_for_summary(summary, site.budget)
    return summary


@pytest.mark.parametrize(
    "first",
    [
        "40,1.011,01/03/2024,120 118 121 130 125 119 122 127,1",
        "40,1.011,unknown,,1",
        '40,1.011,01/03/2024,"feels dizzy,1',
        '40,"1,02",01/03/2024,,1',
        "Erna Miller,HIV,pending,none,refused",
        "40,1.011,31.12.9999,,1",
    ],
)
def test_an_odd_first_row_does_not_even_change_the_format_that_is_fixed(first: str) -> None:
    header = HEADER.replace("age", "2023")
    site = private(header, first, *LINES, '41,1.012,02/03/2024,scar 5",0', "42,1.013,03/03/2024,total,0")
    names = [column["name"] for column in json.loads(first_summary(site))["columns"]]
    training, held_out, _ = Asked(site, COLUMNS, row_epsilon=2).site.learner.rows
    densities, days, _ = np.hstack([training.columns, held_out.columns])

    assert names == header.split(",")
    assert len(densities) in (202, 203)
    assert (densities.max(), days.min(), days.max()) == (1.03, 0, 27)


def test_the_format_is_shown_with_the_summary_and_lines_that_are_no_rows_only_to_the_operator() -> None:
    site = private("Export", HEADER, '40,1.011,01/03/2024,"two', 'lines",1', *LINES)
    request = summary_request(SiteTerms("https://fl.example", site, ClientPolicy()), first_summary(site))
    facts = (
        "reads --data as: delimited; encoding utf-8; separator ','; header 'age', 'density', 'day', 'notes', 'ill'; "
        "decimal sign '.'; 05/01/2024 is 5 January"
    )
    assert facts in request.lines
    assert "left out 2 lines with no whole row, such as line 3" in request.misfits[0]
    assert facts in command("site join --data bern.csv --epsilon 3 --show")


def test_later_rows_cannot_change_the_format_and_the_operator_can() -> None:
    paid(HEADER, *LINES)
    american = ['40,"1,5",03/25/2024,,1'] * 300
    assert source_of(private(HEADER, *american)).contents.notation == (".", True)
    FORMATS.write_text(json.dumps({"data": json.loads(FORMATS.read_text())["data"] | {"day_first": False}}))
    assert source_of(private(HEADER, *american)).contents.notation == (".", False)


def test_a_later_file_may_have_a_title_another_column_or_no_rows() -> None:
    paid(HEADER, *LINES)
    assert source_of(private("Export", f"{HEADER},ward", f"{LINES[0]},north")).data.columns["ward"].tolist() == [
        "north"
    ]
    formula = Asked(private(HEADER), row_epsilon=2)
    assert np.isfinite(formula.sums(formula.state())).all()


def test_another_format_is_taken_only_until_something_has_left() -> None:
    with_tabs = [line.replace(",", "\t").replace(".", ",") for line in (HEADER, *LINES, *["1,2.5,,,0"] * 20)]
    first_summary(private(*with_tabs))
    paid(HEADER, *LINES)
    with pytest.raises(SiteProblemError, match=r"no longer.*header 'age', 'density'") as refusal:
        first_summary(private(*with_tabs))
    assert str(FORMATS) in refusal.value.hint


def test_a_held_out_file_has_a_format_of_its_own() -> None:
    Path("test.csv").write_text("ill;density\n1;1,5\n")
    formula = Asked(private(HEADER, *LINES, held_out=Path("test.csv")), COLUMNS[:1])
    assert formula.site.learner.rows.held_out.columns.tolist() == [[1.5], [1]]


@pytest.mark.parametrize(("last", "is_scored"), [(LINES[0], True), ("Total,204.1,,,100", False)])
def test_a_migrated_folder_keeps_its_summary_and_scores_only_the_same_held_out_rows(last, is_scored) -> None:
    summary = paid(HEADER, *LINES, last)
    site = private(HEADER, *LINES, last)
    formula = Asked(site, row_epsilon=2)
    formula.sums(formula.state())
    FORMATS.unlink()
    migrate(Path())

    # A refusal advises to delete the formats, so the second start is without them again.
    for _ in range(2):
        site = replace(site, budget=RowBudget(Path(), 3))
        complete_formats(site)
        assert first_summary(site) == summary
        assert (Asked(site, row_epsilon=2).scores(formula.state(ROUNDS)).problem != "kept") == is_scored
        FORMATS.unlink()


def test_a_migration_keeps_the_mark_that_was_stored_with_the_formats() -> None:
    paid(HEADER, *LINES)
    site = private(HEADER, *LINES)
    formula = Asked(site, row_epsilon=2)
    formula.sums(formula.state())
    FORMATS.write_text(FORMATS.read_text().replace("{", '{"has_other_rows": true,', 1))
    migrate(Path())

    site = replace(site, budget=RowBudget(Path(), 3))
    complete_formats(site)
    assert Asked(site, row_epsilon=2).scores(formula.state(ROUNDS)).problem == "kept"


def test_broken_json_is_refused_with_its_cause() -> None:
    Path("rows.json").write_text('[\n{"age": 1},\n{"age": 2},\n]')
    with pytest.raises(SiteProblemError, match=r"rows\.json is not JSON: .* line [34]"):
        first_summary(SiteSetup(Path("rows.json"), budget=RowBudget(Path(), 3)))


def test_data_that_are_no_plain_table_are_refused() -> None:
    Path("rows.txt").write_text("+1 3:0.5 7:1\n-1 2:1 4:2\n" * 20)
    for data in Path("rows.txt"), Path():
        with pytest.raises(SiteProblemError, match=r"--epsilon.*plain table"):
            first_summary(SiteSetup(data, budget=RowBudget(Path(), 3)))
