"""Control characters in a table's names and categories reach no terminal, CSV file, README or log."""

from __future__ import annotations

import json
import logging
import re
import traceback
from pathlib import Path

import pandas as pd
import pytest

import fedbus
from fedbus.sites.process.terminal_log import _Lines
from fedbus.sites.records.audit import append_entry, entries_in
from tests.support.fits import cohort
from tests.unit.sites.statistics.fits.test_fits import SITES, agreed, command, exported, fit, own_folder, predicted

__all__ = ["own_folder"]
CONTROLS = re.compile("[\x00-\x09\x0b-\x1f\x7f-\x9f\u202e]")
COLOURS = ("\x1b[31mred", "bl\x07ue\x9b2J", "gr\u202eeen")
NAME = "col\x1b]0;title\x07our"


def coloured(rows: pd.DataFrame) -> pd.DataFrame:
    colours = [COLOURS[row % len(COLOURS)] for row in range(len(rows))]
    return rows.assign(**{NAME: colours}).rename(columns={"age": "a\x1b[1mge"})


def test_the_outputs_of_a_study_have_escapes_and_its_program_still_predicts(capsys, monkeypatch) -> None:
    monkeypatch.setattr("fedbus.sites.process.terminal_log.print_logs", lambda: None)
    tables = agreed("ill", coloured)
    shown = command(f"site join --show --data {SITES['bern']}")
    columns = json.JSONDecoder().raw_decode(shown)[0]["columns"]
    assert set(columns[-1]["frequent"]) == set(COLOURS)
    coefficients = exported(fit())
    assert r"\x1b[31mred" in {*coefficients.level, *coefficients.reference}
    files = [Path("model", name).read_text() for name in ("coefficients.csv", "README.md")]
    rows = tables[0].dropna()[:2].assign(**{NAME: [COLOURS[0], "pink\x1b[0m"], "a\x1b[1mge": [50, 1e9]})
    lines = predicted(rows, capsys, monkeypatch)
    assert lines[-2].startswith("row 2: {")
    for text in (shown, *files, *lines):
        assert not CONTROLS.search(text)


def test_python_prints_a_dataset_and_its_errors_with_escapes() -> None:
    rows = coloured(cohort(0))
    assert r"\x1b[31mred" in repr(fedbus.prepare(rows, label="ill", held_out=0.2))
    with pytest.raises(fedbus.FedbusError) as refused:
        fedbus.prepare(rows, label="missing", held_out=0.2)
    printed = "".join(traceback.format_exception_only(refused.value))
    assert r"a\x1b[1mge" in printed
    assert not CONTROLS.search(printed)


def test_a_sites_logs_have_escapes_and_no_forged_line() -> None:
    append_entry(Path(), {"message": COLOURS})
    assert not CONTROLS.search(Path("sent.jsonl").read_text("utf-8"))
    assert [entry["message"] for entry in entries_in(Path())] == [list(COLOURS)]
    record = logging.makeLogRecord({"msg": f"has {COLOURS[0]}\n12:00:00  sent nothing"})
    assert _Lines().format(record) == "has \\x1b[31mred\n    12:00:00  sent nothing"
