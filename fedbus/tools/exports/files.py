"""Write a run's tables as files. Each update replaces a file atomically, so readers never see half a table."""

from __future__ import annotations

import shlex
from abc import ABC, abstractmethod
from collections.abc import Sequence
from pathlib import Path
from typing import ClassVar

from fedbus.bus.process.files import write_atomically
from fedbus.tools.analysis.report.content import RoundReport
from fedbus.tools.analysis.result_table import ResultTable
from fedbus.tools.analysis.tables import TABLES, table_of
from fedbus.tools.exports.trackers import ExportOccupiedError
from fedbus.tools.views.run import RunView

KEYS = {
    "rounds": {"round", "model_sha256"},
    "users": {"round", "user", "assigned_at"},
    "clients": {"client", "last_at"},
    "classes": {"round", "name", "examples", "recall"},
}
"""Columns that identify a file as an earlier export of a table. They are in the files of every version."""


class TableFiles(ABC):
    """An ``Exporter`` that writes each of ``TABLES`` into ``FOLDER/RUN``. A subclass supplies the file format."""

    ENDING: ClassVar[str]
    """File name extension, with its dot."""

    def __init__(self, run: str, folder: Path) -> None:
        self._folder = folder / run
        self._paths = {name: self._folder / f"{name}{self.ENDING}" for name in TABLES}
        self.hint = f"{shlex.quote(str(self._folder))}/{{{','.join(TABLES)}}}{self.ENDING}"
        """Tells the user where the files are, as a shell pattern such as ``out/run/{rounds,users}.csv``."""

    @abstractmethod
    def encode(self, table: ResultTable) -> bytes:
        """Return the content of a file."""

    @abstractmethod
    def columns_of(self, path: Path) -> list[str]:
        """Return the column names of an existing file, or an empty list if it has no table."""

    def begin(self, view: RunView) -> None:
        """Create the folder.

        Raises:
            ExportOccupiedError: the folder has a file of the same name that is not an export.
        """
        self._folder.mkdir(parents=True, exist_ok=True)
        for name, path in self._paths.items():
            if path.exists() and not KEYS[name] <= set(self.columns_of(path)):
                raise ExportOccupiedError(
                    f"{path} exists and was not written by fedbus export",
                    hint="move the file away, or choose another folder with --out",
                )

    def take(self, rounds: Sequence[RoundReport], view: RunView) -> None:
        """Write all tables again, including the state of rounds that are not final."""
        for name, path in self._paths.items():
            write_atomically(path, self.encode(table_of(view, name)), durable=False)

    def end(self, view: RunView) -> None:
        """Write all tables a last time, because events may have followed the last round."""
        self.take((), view)
