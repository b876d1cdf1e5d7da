"""Keep other accounts of the machine out of the folders of a site's runs, whose reports have its table of patients."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path

from fedbus.bus.process.private import private_folder

_RESULTS = ("model", "report")
"""A folder with one of these is a run's, and not the operator's own folder of the same name."""


def protect_results(folders: Iterable[Path]) -> None:
    """Make those of these folders of runs private that have results."""
    for folder in folders:
        if any((folder / name).is_dir() for name in _RESULTS):
            private_folder(folder)
