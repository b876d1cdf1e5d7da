"""Export a run as three CSV files: its rounds, its users' tasks and its clients."""

from __future__ import annotations

import csv
from pathlib import Path

from fedbus.agents.tools.analysis.tables import as_csv
from fedbus.agents.tools.exports.files import TableFiles


class Export(TableFiles):
    """``rounds.csv``, ``users.csv`` and ``clients.csv``."""

    def __init__(self, run: str, folder: Path) -> None:
        super().__init__(run, folder, ".csv", lambda table: as_csv(table).encode(), _columns_of)


def _columns_of(path: Path) -> list[str]:
    try:
        with path.open(encoding="utf-8", newline="") as file:
            return next(csv.reader(file), [])
    except csv.Error as error:
        raise ValueError(str(error)) from None
