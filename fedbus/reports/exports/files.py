"""Write a run's tables as files. Each update replaces them together, so they are never of different rounds."""

from __future__ import annotations

import shlex
from abc import ABC, abstractmethod
from collections.abc import Sequence
from pathlib import Path
from typing import ClassVar

from fedbus.bus.process.outputs import Output
from fedbus.reports.content import RoundReport
from fedbus.reports.tables import TABLES, table_of
from fedbus.result_tables.typed import ResultTable
from fedbus.runs.views.run import RunView

_TABLES = Output("tables of a run")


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

    def begin(self, view: RunView) -> None:
        """Raise OutputTakenError if the folder has a foreign or an edited file with the name of a table."""
        _TABLES.check(*self._paths.values())

    def take(self, rounds: Sequence[RoundReport], view: RunView) -> None:
        """Write all tables again, including the state of rounds that are not final."""
        tables = {path.name: self.encode(table_of(view, name)) for name, path in self._paths.items()}
        _TABLES.write_all(self._folder, tables)

    def end(self, view: RunView) -> None:
        """Write all tables a last time, because events may have followed the last round."""
        self.take((), view)
