"""Write a run's tables as files. Each update replaces a file atomically, so readers never see half a table."""

from __future__ import annotations

import shlex
from collections.abc import Callable, Collection, Sequence
from pathlib import Path

from fedbus.agents.core.views.run import RunView
from fedbus.agents.tools.analysis.tables import TABLES, ResultTable, RoundRow, table_of
from fedbus.agents.tools.exports.failures import ExportOccupiedError
from fedbus.bus.process.files import write_atomically

KEYS = {
    "rounds": {"round", "model_sha256"},
    "users": {"round", "user", "assigned_at"},
    "clients": {"client", "last_at"},
}
"""Columns that identify a file as an earlier export of a table. Every version of fedbus has written them."""


class TableFiles:
    """Writes the tables ``rounds``, ``users`` and ``clients`` into ``FOLDER/RUN`` whenever a round's metrics are final.

    Args:
        ending: file name extension, with its dot.
        encode: returns the content of a file.
        columns_of: returns the column names of an existing file. Raises ``ValueError`` if the file has no table.
    """

    def __init__(
        self,
        run: str,
        folder: Path,
        ending: str,
        encode: Callable[[ResultTable], bytes],
        columns_of: Callable[[Path], Collection[str]],
    ) -> None:
        self._folder = folder / run
        self._ending = ending
        self._encode = encode
        self._columns_of = columns_of
        self.hint = f"{shlex.quote(str(self._folder))}/{{{','.join(TABLES)}}}{ending}"

    def begin(self, view: RunView) -> None:
        """Create the folder.

        Raises:
            ExportOccupiedError: the folder has a file of the same name that is not an export.
        """
        self._folder.mkdir(parents=True, exist_ok=True)
        for name in TABLES:
            path = self._folder / f"{name}{self._ending}"
            if path.exists() and not self._is_export(path, name):
                raise ExportOccupiedError(
                    f"{path} exists and was not written by fedbus export",
                    hint="move the file away, or choose another folder with --out",
                )

    def take(self, rounds: Sequence[RoundRow], view: RunView) -> None:
        """Write all tables again, including the state of rounds that are not final."""
        for name in TABLES:
            path = self._folder / f"{name}{self._ending}"
            write_atomically(path, self._encode(table_of(view, name)), durable=False)

    def end(self, view: RunView) -> None:
        """Write all tables a last time, because events may have followed the last round."""
        self.take((), view)

    def _is_export(self, path: Path, name: str) -> bool:
        try:
            return KEYS[name] <= set(self._columns_of(path))
        except ValueError:
            return False
