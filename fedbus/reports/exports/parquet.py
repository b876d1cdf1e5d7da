"""Export a run as Parquet: the same tables as the CSV export, with typed columns and suited to millions of rows."""

from __future__ import annotations

import io
from pathlib import Path

from fedbus.bus.process.installation import import_package
from fedbus.reports.exports.files import TableFiles
from fedbus.result_tables.typed import ResultTable, as_polars

EXTRA = "fedbus[parquet]"


class Export(TableFiles):
    """Writes ``rounds.parquet``, ``users.parquet``, ``clients.parquet`` and ``classes.parquet``."""

    ENDING = ".parquet"

    def __init__(self, run: str, folder: Path) -> None:
        import_package("polars", EXTRA)
        super().__init__(run, folder)

    def encode(self, table: ResultTable) -> bytes:
        """Return the table as Parquet."""
        file = io.BytesIO()
        as_polars(table).write_parquet(file)
        return file.getvalue()
