"""Keep the datasets and the model in a demo's folder, so that a demo that gives no results can put them back.

The results of an earlier demo need them for exports, and a new demo prepares its own data in their place.
"""

from __future__ import annotations

import shutil
from contextlib import suppress
from pathlib import Path

from fedbus.artifacts.errors import ManifestError
from fedbus.artifacts.manifest import load_manifest
from fedbus.bus.process.files import link_or_copy
from fedbus.bus.process.receipts import RECEIPT
from fedbus.data.dataset import HELD_OUT, JOURNAL_NAME, MANIFEST_NAME, SCHEMA_NAME, USERS, read_manifest
from fedbus.data.errors import DatasetError
from fedbus.preparing.models.default import MODEL_FOLDER
from fedbus.preparing.raw_sources import STAMP

_FOLDERS = (USERS, HELD_OUT, MODEL_FOLDER, "")
_WHOLE = "whole"
"""File that marks a complete copy."""


class EarlierData:
    """A copy, in the folder ``copy``, of what a preparation may replace in the folder ``data``."""

    def __init__(self, data: Path, copy: Path) -> None:
        self._data = data
        self._copy = copy

    def keep(self) -> None:
        """Make the copy. Links suffice, because a preparation gives new content a new file."""
        self.drop()
        for name in _FOLDERS:
            (self._copy / name).mkdir(parents=True, exist_ok=True)
            for file in _prepared_files(self._data / name):
                link_or_copy(file, self._copy / name / file.name)
        (self._copy / _WHOLE).touch()

    def restore(self) -> None:
        """Undo all preparations since ``keep``, if there is a copy, and drop that."""
        if (self._copy / _WHOLE).exists():
            for name in _FOLDERS:
                _restore(self._copy / name, self._data / name)
        self.drop()

    def drop(self) -> None:
        """Delete the copy."""
        (self._copy / _WHOLE).unlink(missing_ok=True)
        shutil.rmtree(self._copy, ignore_errors=True)


def _restore(copy: Path, folder: Path) -> None:
    present = _prepared_files(folder)
    for file in present:
        file.unlink()
    for file in _prepared_files(copy):
        folder.mkdir(parents=True, exist_ok=True)
        (folder / file.name).unlink(missing_ok=True)
        link_or_copy(file, folder / file.name)
    if present:
        with suppress(OSError):
            folder.rmdir()


def _prepared_files(folder: Path) -> list[Path]:
    """Return the files of a dataset or a model. With ``--out .``, the folder may have the operator's own files too."""
    names = {STAMP, RECEIPT}
    for description in (MANIFEST_NAME, JOURNAL_NAME):
        with suppress(DatasetError, OSError):
            dataset = read_manifest(folder / description)
            names |= {description, *(part.path for part in dataset.parts)}
            if dataset.table is not None:
                names.add(SCHEMA_NAME)
    with suppress(ManifestError, OSError):
        names |= {MANIFEST_NAME, *(file.path for file in load_manifest(folder, verify=False).files.values())}
    return [folder / name for name in sorted(names) if (folder / name).is_file()]
