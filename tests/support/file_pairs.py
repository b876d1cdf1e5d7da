"""Compare how a site with a privacy budget reads a file, and the same file with one more row."""

from __future__ import annotations

from datetime import date, timedelta
from pathlib import Path

import numpy as np

from fedbus.data.tables.notation import find_notation
from fedbus.data.tables.schema import CategoryColumn, ClassLabel, DateColumn, NumberColumn, YesNoColumn
from fedbus.data.tables.single_cells import cells_of, read_column, words_of
from fedbus.data.tables.table import Table
from fedbus.sites.examples.data_files import opened_data
from fedbus.sites.learner import SiteSetup
from fedbus.sites.records.budget import Account, RowBudget
from tests.support.table_files import WRITERS, Rows

ROWS = 40
HEADER = ["age", "dose", "ill", "day", "ward", "notes"]
_WORDS = ("0", "1", "True", "north", "total", "Süd", "2024-01-13")


def usual_rows() -> Rows:
    """Return rows in which many cells, such as 1.018 and 05/01/2024, can be read in two ways."""
    rows: Rows = []
    for row in range(ROWS):
        dose = round(1.011 + row % 9 / 1000, 3) if row % 4 else 1.5
        ward = "total" if row == ROWS - 1 else ("north", "Süd")[row % 2]
        notes = 'scar 5"' if row == ROWS - 5 else ""
        rows.append([30 + row * 7 % 50, dose, row // 3 % 2, date(2024, 1, 5) + timedelta(row), ward, notes])
    return rows


def readings_of(table: Table) -> list[tuple[object, ...]]:
    """Return for each row all that a summary or any schema can get from it, with each column declared as each type."""
    notation = find_notation(table, table.columns)
    readings = []
    for name in table.columns:
        for declared in (
            NumberColumn(name=name, low=0, high=1),
            NumberColumn(name=name, low=0, high=1, unit="kg", gap_codes=(1,)),
            YesNoColumn(name=name),
            DateColumn(name=name, first="2024-01-01"),
            CategoryColumn(name=name, categories=_WORDS),
            ClassLabel(name=name, classes=(*_WORDS, "NA")),
        ):
            readings.append([*map(repr, (read_column(declared, table, notation).values + 0.0).tolist())])
        cells = cells_of(table, name)
        readings.append(np.array([*words_of(cells), None], object)[cells.codes].tolist())
    return list(zip(*readings, strict=True))


class FilePair:
    """A site that has sent a summary of `usual_rows` in one of the formats of `WRITERS`."""

    def __init__(self, folder: Path, name: str) -> None:
        folder.mkdir()
        self.path = folder / name
        budget = RowBudget(folder, 3)
        self.setup = SiteSetup(self.path, budget=budget)
        self.write(usual_rows())
        self.first = self.read()
        self._readings = readings_of(self.first)
        budget.pay("summary", Account(name="summary", cost=0.01))

    def write(self, rows: Rows) -> None:
        WRITERS[self.path.name](self.path, [HEADER, *rows])

    def read(self) -> Table:
        with opened_data(self.setup) as (source, _):
            return source.data

    def assert_others_unchanged(self, position: int) -> None:
        """Check that the file is read as at first, apart from at most one more row at this position."""
        table = self.read()
        assert [*table.columns] == [*self.first.columns]
        readings = readings_of(table)
        if len(readings) > ROWS:
            del readings[position]
        assert readings == self._readings
