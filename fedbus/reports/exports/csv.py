"""Export a run as four CSV files: its rounds, its users' tasks, its clients and its results by class."""

from __future__ import annotations

from fedbus.reports.exports.files import TableFiles
from fedbus.result_tables.typed import ResultTable, as_csv


class Export(TableFiles):
    """Writes ``rounds.csv``, ``users.csv``, ``clients.csv`` and ``classes.csv``."""

    ENDING = ".csv"

    def encode(self, table: ResultTable) -> bytes:
        """Return the table as CSV."""
        return as_csv(table).encode()
