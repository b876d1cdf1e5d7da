"""Export a run as four CSV files: its rounds, its users' tasks, its clients and its results by class."""

from __future__ import annotations

from fedbus.tools.analysis.result_table import ResultTable, as_csv
from fedbus.tools.exports.files import TableFiles


class Export(TableFiles):
    """Writes ``rounds.csv``, ``users.csv``, ``clients.csv`` and ``classes.csv``."""

    ENDING = ".csv"

    def encode(self, table: ResultTable) -> bytes:
        """Return the table as CSV."""
        return as_csv(table).encode()
