"""Describe the output folder of a data preparation.

The folder is either a single dataset, or contains two: ``users`` to train on, and ``held_out`` for evaluation. A later
preparation into the same folder can change from one layout to the other.
"""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from fedbus.data.dataset import HELD_OUT, USERS, Dataset, DatasetManifest, check_dataset_outputs, remove_dataset
from fedbus.data.preparing.options import Preparation
from fedbus.data.tables.table import Table


@dataclass(frozen=True)
class PreparedData:
    """Datasets that were written: that of the users, followed by the held-out one if there is one.

    `notes` are plain sentences about what was guessed, merged, skipped or left out.
    """

    folders: tuple[Path, ...]
    manifests: tuple[DatasetManifest, ...]
    notes: tuple[str, ...]

    @property
    def datasets(self) -> tuple[Dataset, ...]:
        """The datasets, opened."""
        return tuple(map(Dataset, self.folders, self.manifests, strict=True))


def dataset_folders(out: Path, *, both: bool) -> tuple[Path, ...]:
    """Return the folder of a single dataset, or with `both` those for the users and for evaluation."""
    return (out / USERS, out / HELD_OUT) if both else (out,)


def check_dataset_folders(out: Path) -> None:
    """Raise OutputTakenError if a preparation into `out` would replace or remove an edited file, in either layout."""
    for folder in (out, *dataset_folders(out, both=True)):
        check_dataset_outputs(folder)


def remove_other_layout(out: Path, *, both: bool) -> tuple[str, ...]:
    """Remove the datasets that an earlier preparation has left in the other layout, and return a note on each.

    `both` says whether the present preparation has written two datasets.
    """
    notes = []
    for folder in dataset_folders(out, both=not both):
        if remove_dataset(folder):
            notes.append(f"removed the earlier dataset in {folder}")
            # The folder may contain other files.
            with suppress(OSError):
                folder.rmdir()
    return tuple(notes)


def dataset_name(request: Preparation) -> str:
    """Return the name that the datasets get: the requested one, or that of their source."""
    if request.name:
        return request.name
    source = request.source
    return Path(source.source if isinstance(source, Table) else source).absolute().name
