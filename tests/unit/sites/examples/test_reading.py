"""A site reads odd rows right or names them, parses its file once, and keeps the keys of earlier versions."""

from __future__ import annotations

import gzip
import hashlib
import json
import subprocess
import sys
from dataclasses import replace
from datetime import date
from pathlib import Path
from unittest.mock import Mock

import numpy as np
import pandas as pd
import pytest

from fedbus.data.formats.table_files import read_table
from fedbus.data.sites.source import SiteSource
from fedbus.data.sites.split_rule import Split
from fedbus.data.sites.units import has_other_scale
from fedbus.data.tables.days import days_in
from fedbus.data.tables.schema import NumberColumn
from fedbus.sites.examples import data_files, memory
from fedbus.sites.examples.data_files import opened_data
from fedbus.sites.examples.doubts import doubts_of
from fedbus.sites.examples.read_table import read_table as read_under_schema
from fedbus.sites.examples.released_data import compare_rows
from fedbus.sites.examples.site_data import read_examples
from fedbus.sites.examples.summaries import summary_of
from fedbus.sites.learner import SiteProblemError, SiteSetup
from fedbus.sites.records.file_versions import ParsedTables
from fedbus.sites.statistics.fits.reading import ReadRows, read_rows
from fedbus.statistics.fits.formula import formula_of
from tests.support.table_files import write_xlsx
from tests.unit.sites.examples.test_site_data import agree, code_run, own_folder, patients, site

__all__ = ["own_folder"]
HEADER = "age,density,day,notes,ill"
LINES = [f"{30 + row % 50},1.0{11 + row % 20},{1 + row % 28:02}/03/2024,,{row % 2}" for row in range(200)]


def written(*lines: str, **choices: object) -> SiteSetup:
    Path("bern.csv").write_text("\n".join(lines) + "\n")
    return SiteSetup(Path("bern.csv"), **choices)


def source_of(setup: SiteSetup) -> SiteSource:
    with opened_data(setup) as (source, _):
        return source


def rows_of(setup: SiteSetup) -> ReadRows:
    run = code_run()
    run = replace(run, started=run.started.model_copy(update={"config": Mock(users=3)}))
    return read_rows(setup, run, formula_of(run.dataset.table, run.dataset.scaling))


@pytest.mark.parametrize("without", [(), ("notes",)])
@pytest.mark.parametrize("lists", [1, 150])
def test_lists_of_numbers_in_some_notes_drop_no_row(lists: int, without: tuple[str, ...]) -> None:
    with_lists = [line.replace(",,", ",120 118 121 130 125 119 122 127,") for line in LINES[:lists]]
    assert len(source_of(written(HEADER, *with_lists, *LINES[lists:], without=without)).data) == 200


@pytest.mark.parametrize("copies", [1, 11])
@pytest.mark.parametrize(
    ("opening", "closing"),
    [
        ('40,1.011,01/03/2024,"feels dizzy,1', '41,1.012,02/03/2024,scar 5",0'),
        ('40,1.011,01/03/2024,"dizzy, tired,1', '41,1.012,02/03/2024,scar 5",0'),
        ('40,1.011,01/03/2024,"feels dizzy,1', '41,1.012,02/03/2024,,0"'),
    ],
)
def test_two_stray_quotes_that_join_rows_stop_a_site(opening: str, closing: str, copies: int) -> None:
    with pytest.raises(SiteProblemError, match=r"lines 202 to 303.*quotes"):
        source_of(written(HEADER, *LINES, opening, *LINES[:100], closing, *LINES * copies))


def test_notes_with_line_breaks_are_one_cell() -> None:
    source = source_of(written(HEADER, '40,1.011,01/03/2024,"dizzy, tired,\nand pale,\nsince May",1', *LINES * 11))
    assert len(source.data) == 2201


@pytest.mark.parametrize("copies", [1, 11])
@pytest.mark.parametrize("odd", ['40,"1,02",01/03/2024,,1', '"40,5",1.011,01/03/2024,,1', '40,"1.018,5",,,1'])
def test_one_decimal_comma_multiplies_no_other_number(odd: str, copies: int) -> None:
    density = source_of(written(HEADER, odd, *LINES * copies)).contents["density"]
    assert np.nanmax(density.numbers) == 1.03


def test_one_decimal_comma_does_not_settle_a_doubt_between_semicolons() -> None:
    lines = [line.replace(",", ";") for line in (HEADER, *LINES)]
    with pytest.raises(SiteProblemError, match=r"point.*decimal sign"):
        summary_of(written(*lines, "40;1,02;;;1"))


@pytest.mark.parametrize("first", ["unknown", "03/25/2024"])
def test_one_cell_does_not_turn_the_order_of_dates(first: str) -> None:
    assert source_of(written(HEADER, f"40,1.011,{first},,1", *LINES)).contents.notation.day_first


def test_a_first_row_of_words_does_not_become_the_header() -> None:
    words = "Erna Miller,HIV,pending,none,refused"
    assert b"Miller" not in summary_of(written(HEADER.replace("density", "2023"), words, *LINES))
    with pytest.raises(SiteProblemError, match=r"header.*row 1 or row 2"):
        summary_of(written(HEADER.replace("density", "2023-01-01"), words, *LINES))


def test_odd_cells_of_a_sheet_change_no_other() -> None:
    rows = [[50, row % 2, date(2024, 3, 1 + row % 28)] for row in range(100)]
    odd_rows = [[40, True, "unknown"], [40, 0, date(9999, 12, 31)]]
    write_xlsx(Path("bern.xlsx"), {"rows": [["age", "ill", "day"], *odd_rows, *rows]})
    *_, day = json.loads(summary_of(SiteSetup(Path("bern.xlsx"))))["columns"]
    assert source_of(SiteSetup(Path("bern.xlsx"))).data.cells("ill").counts.tolist() == [1, 51, 50]
    assert day["type"] == "date"
    assert day["sums"][0]["sum"] / day["sums"][0]["summed"] == pytest.approx(19_796, abs=5)


def test_dates_that_stand_for_open_do_not_fit() -> None:
    days = ["9999-12-31", "0001-01-01", *(f"2024-03-{1 + row % 28:02}" for row in range(198))]
    agree(setup := site("bern", patients().assign(day=days)))
    (invalid,) = rows_of(setup).invalid_values.values()
    assert (invalid.cells, invalid.location) == ({"9999-12-31": 1, "0001-01-01": 1}, "bern.csv, row 2")
    assert np.isnan(days_in(["31.12.9999 23:59:59"], day_first=True)).all()


def test_a_fit_gets_every_row_with_its_words_and_invalid_values() -> None:
    agree(site("lyon", patients()))
    rows = patients().astype(object)
    rows.loc[:4, "chol"] = ["<5", "<5", "5 mmol/l", "unknown", 1e30]
    rows.loc[:3, "ward"] = ["annex", "Annex", "roof", ""]
    rows.loc[:1, "ill"] = ["maybe", ""]
    read = rows_of(site("bern", rows))

    assert len(read.rows) == 200
    assert np.isnan(read.rows.columns).sum(axis=1).tolist() == [0, 5, 1, 2]
    assert {index: invalid.cells for index, invalid in read.invalid_values.items()} == {
        1: {"<5": 2, "5 mmol/l": 1, "1e+30": 1},
        3: {"maybe": 1},
    }
    assert np.isnan(read.rows.columns[1][read.invalid_values[1].rows]).all()
    assert sorted(np.unique(read.words[2], return_counts=True)[1])[:3] == [1, 1, 2]


@pytest.mark.parametrize("count", [1, 4])
def test_a_tiny_site_has_a_summary_and_rows_whatever_its_cells(count: int) -> None:
    setup = site("bern", patients()[:count].assign(chol=["<5", 200, "<5", "<5"][:count]), min_count=1)
    agree(site("lyon", patients()))
    assert json.loads(summary_of(setup))["training_examples"] >= 1
    read = rows_of(setup)
    assert len(read.rows) == count
    assert read.training >= 1


def test_chance_makes_no_id_no_free_text_and_no_other_unit_at_a_small_site() -> None:
    long_names = ["department of cardiology and vascular medicine", "department of geriatrics and rehabilitation"]
    agree(site("lyon", patients().assign(ward=long_names * 100)))
    assert len(rows_of(site("bern", patients()[:2].assign(ward=long_names))).rows) == 2
    ages = [40, 43, 45, *range(48, 55), 57, *range(60, 66), 68, 71, 77]
    assert len(rows_of(site("bern", patients()[:20].assign(age=ages))).rows) == 20

    days = NumberColumn(name="days", low=0, high=340)
    longer_follow_up = np.linspace(230, 650, 10)
    assert not has_other_scale(longer_follow_up, days)
    assert has_other_scale(longer_follow_up * 3, days)


@pytest.mark.parametrize(("invalid_values", "is_told"), [(9, False), (10, True)])
def test_the_analyst_of_a_network_learns_of_frequent_invalid_values(invalid_values: int, is_told: bool) -> None:
    agree(site("lyon", patients()))
    rows = patients(count=200).assign(ill=np.random.default_rng(0).integers(0, 2, 200)).astype(object)
    rows.loc[: invalid_values - 1, "chol"] = "lost"
    read_examples(setup := site("bern", rows), run := code_run())
    assert ("other_finding" in doubts_of(setup, run)) == is_told


def test_a_network_reads_the_bounds_that_are_invalid_in_a_fit() -> None:
    rows = patients().astype(object)
    rows.loc[:59, "chol"] = "<150"
    rows["ended"] = [f"2024-03-{1 + row % 28:02}" if row % 3 else "9999-12-31" for row in range(200)]
    agree(setup := site("bern", rows))
    assert [invalid.cells for invalid in rows_of(setup).invalid_values.values()] == [{"<150": 60}, {"9999-12-31": 67}]

    schema = code_run().dataset.table
    with opened_data(setup) as (source, _):
        read = read_under_schema(source.data, schema, source, setup, source.persons)
    assert read.columns["chol"].values[:60].tolist() == [150] * 60
    assert read.columns["ended"].fitting == 133
    assert not any(column.is_invalid.any() for column in read.columns.values())


def long_table() -> pd.DataFrame:
    """Return columns of many numbers, some with a late cell that a typed parser would misread."""
    rows = np.arange(2_500)
    table = pd.DataFrame({"dose": rows * 37 % 997 / 8, "zip": 10_000 + rows * 7 % 900, "crp": rows % 311 / 4})
    table = table.assign(age=rows % 70, long=10**17 + rows % 200, ward=np.array(["a, b", "c"])[rows % 2]).astype(object)
    table.loc[2_400, ["zip", "crp", "age", "dose"]] = ["01234", "<5", "NA", None]
    return table


@pytest.mark.parametrize("notation", [{}, {"quoting": 1, "lineterminator": "\r\n"}, {"sep": ";"}])
def test_a_long_table_is_typed_and_has_the_keys_of_released_sites(notation: dict[str, object]) -> None:
    text = long_table().to_csv(index=False, **notation)
    Path("bern.csv").write_text(text.replace(".", ",") if "sep" in notation else text, newline="")
    setup = SiteSetup(Path("bern.csv"))
    source = source_of(setup)
    assert [name for name, cells in source.data.columns.items() if cells.dtype != object] == ["dose", "age"]
    assert source.data.columns["dose"][1] == 37 / 8
    assert read_table(setup.data).columns["dose"].dtype == object

    # Commit 9026a199 gives these digests: of the keys that choose the held-out rows, and of the record in `.answered`.
    keys = source.divided(Split(columns=tuple(source.data.columns))).keys
    assert hashlib.sha256(keys.tobytes()).hexdigest()[:16] == "6242d2b6f24cca8d"
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("secrets.token_bytes", bytes)
        compare_rows(setup, Path()).remember()
    assert [path.name[:16] for path in Path(".answered").glob("*.npz")] == ["7d7b321c4303b0dc"]


@pytest.mark.parametrize("late_zip", ["01234", "71234"])
def test_ids_with_leading_zeros_hide_no_late_postcode(late_zip: str) -> None:
    table = long_table().assign(id=[f"{row:05}" for row in range(2_500)])
    table.loc[2_400, "zip"] = late_zip
    kind = source_of(site("bern", table)).contents["zip"].kind
    assert kind == ("words" if late_zip.startswith("0") else "number")


def test_each_version_of_a_file_is_parsed_once(monkeypatch: pytest.MonkeyPatch) -> None:
    agree(site("lyon", patients()))
    monkeypatch.setattr(data_files, "open_source", opened := Mock(wraps=data_files.open_source))
    setup = site("bern", patients(), parsed=ParsedTables(), mapping=("ward:north=North",))
    for version, count in enumerate((200, 150), 1):
        site("bern", patients(count=count))
        summary_of(setup)
        compare_rows(setup, Path())
        assert len(rows_of(setup).rows) == count
        assert opened.call_count == version


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux enforces a limit on the address space")
@pytest.mark.parametrize("ending", [".csv", ".csv.gz"])
@pytest.mark.in_ci(".csv.gz")
def test_a_file_that_needs_more_than_a_real_memory_limit_gets_one_line(ending: str) -> None:
    """The site cannot tell beforehand how large a compressed file is."""
    content = b"age,ill\n" + b"50,1\n" * 20_000_000
    Path(f"bern{ending}").write_bytes(gzip.compress(content, 1) if ending.endswith(".gz") else content)
    program = f"""
import resource, sys, pandas, psutil
import fedbus.cli.sites.join_options, fedbus.sites.process.start, fedbus.sites.examples.summaries
limit = psutil.Process().memory_info().vms + 150_000_000
resource.setrlimit(resource.RLIMIT_AS, (limit, limit))
sys.argv[1:] = "site join --data bern{ending} --show".split()
import runpy; runpy.run_module("fedbus", run_name="__main__")
"""
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=False)
    line, _hint = done.stderr.splitlines()
    assert f"bern{ending} needs more memory than this site has" in line


def test_a_file_that_the_free_memory_cannot_hold_is_refused_before_it_is_read(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(memory, "available_memory", lambda: 5_000)
    with pytest.raises(SiteProblemError, match=r"bern\.csv.*more memory"):
        summary_of(site("bern", patients()))
