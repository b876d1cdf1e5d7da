"""Export a run as four CSV files: its rounds, its users' tasks, its clients and its results by class."""

from __future__ import annotations

import csv
from contextlib import suppress
from pathlib import Path

from fedbus.tools.analysis.result_table import ResultTable, as_csv
from fedbus.tools.exports.files import TableFiles


class Export(TableFiles):
    """Writes ``rounds.csv``, ``users.csv``, ``clients.csv`` and ``classes.csv``."""

    ENDING = ".csv"

    def encode(self, table: ResultTable) -> bytes:
        """Return the table as CSV."""
        return as_csv(table).encode()

    def columns_of(self, path: Path) -> list[str]:
        """Return the header of an existing file, or an empty list if it is no CSV."""
        with suppress(csv.Error, ValueError), path.open(encoding="utf-8", newline="") as file:
            return next(csv.reader(file), [])
        return []
