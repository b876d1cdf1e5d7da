"""Export a run as Parquet: the same tables as the CSV export, with typed columns and suited to millions of rows."""

from __future__ import annotations

import io
from pathlib import Path

from fedbus.agents.tools.analysis.tables import ResultTable, as_polars
from fedbus.agents.tools.exports.files import TableFiles
from fedbus.bus.process.installation import package

EXTRA = "fedbus[parquet]"


class Export(TableFiles):
    """``rounds.parquet``, ``users.parquet`` and ``clients.parquet``."""

    def __init__(self, run: str, folder: Path) -> None:
        package("polars", EXTRA)
        super().__init__(run, folder, ".parquet", _encoded, _columns_of)


def _encoded(table: ResultTable) -> bytes:
    file = io.BytesIO()
    as_polars(table).write_parquet(file)
    return file.getvalue()


def _columns_of(path: Path) -> list[str]:
    polars = package("polars", EXTRA)
    try:
        return list(polars.read_parquet_schema(path))
    except polars.exceptions.PolarsError as error:
        raise ValueError(str(error)) from None
