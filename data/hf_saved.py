"""Read datasets that the Hugging Face library `datasets` saved with `save_to_disk`.

Such a folder has Arrow files and a JSON file that describes their columns.
"""

from __future__ import annotations

import contextlib
import io
import json
import warnings
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import IO, Any

import numpy as np

from fedbus.bus.process.installation import install_command
from fedbus.data.errors import ImageFileError, SourceMissingError, TableError
from fedbus.data.files import some_of
from fedbus.data.part_names import WHOLE, group_by_part
from fedbus.data.prepare import ImageSource
from fedbus.data.tables.arrays import class_names
from fedbus.data.tables.table import Table

_STATE, _FEATURES, _SPLITS = "state.json", "dataset_info.json", "dataset_dict.json"


def is_saved(folder: Path) -> bool:
    """Return whether the folder has the files of `save_to_disk`."""
    return (folder / _SPLITS).is_file() or ((folder / _STATE).is_file() and (folder / _FEATURES).is_file())


def read_saved(folder: Path) -> dict[str, Table]:
    """Return the columns of a saved dataset, by part. Images are Python dictionaries with `bytes` or `path`.

    Raises TableError if the folder cannot be read, or if its splits are not one each for training and evaluation.
    Raises SourceMissingError without nanoarrow.
    """
    if not (folder / _SPLITS).is_file():
        return {WHOLE: _read_split(folder)}
    splits = [name for name in _json(folder / _SPLITS).get("splits", []) if Path(name).name == name != ".."]
    groups = {WHOLE: splits} if len(splits) == 1 else {**group_by_part(splits), WHOLE: []}
    if max(map(len, groups.values())) != 1:
        raise TableError(
            f"{folder} has several splits: {some_of(splits)}",
            hint=f"choose one of them: {folder}/SPLIT, and another one with --held-out",
        )
    return {part: _read_split(folder / names[0]) for part, names in groups.items() if names}


def _read_split(folder: Path) -> Table:
    features = _json(folder / _FEATURES).get("features") or {}
    files = [folder / file["filename"] for file in _json(folder / _STATE).get("_data_files", [])]
    batches = [batch for file in files for batch in _batches(file)]
    if not batches:
        raise TableError(f"{folder} has no rows")
    columns = {name: np.concatenate([batch[name] for batch in batches]) for name in batches[0]}
    pixels = {name: column.astype(np.uint8) for name, column in columns.items() if _is_pixels(features.get(name))}
    return Table(
        str(folder),
        {**columns, **pixels},
        classes=class_names(features),
    )


def image_column(table: Table) -> str | None:
    """Return the name of the first column with encoded images, if there is one."""
    for name, column in table.columns.items():
        if column.dtype == object and len(column) and isinstance(column[0], dict) and "bytes" in column[0]:
            return name
    return None


def image_sources(
    table: Table, images: str, *, labels: Sequence[str | None], users: Sequence[str | None]
) -> list[ImageSource]:
    """Return the images of the column `images`, which `fedbus.data.prepare.prepare` writes into a dataset folder.

    `labels` and `users` have one entry for each row.
    """
    return [
        ImageSource(table.row(index), label, _opener(image), user)
        for index, (image, label, user) in enumerate(
            zip(table.column(images, "--column").tolist(), labels, users, strict=True)
        )
    ]


def _opener(image: Any) -> Callable[[], contextlib.AbstractContextManager[Path | IO[bytes]]]:
    @contextlib.contextmanager
    def open_image() -> Iterator[Path | IO[bytes]]:
        if image and image["bytes"]:
            yield io.BytesIO(image["bytes"])
        elif image and image["path"] and Path(image["path"]).is_file():
            yield Path(image["path"])
        else:
            raise ImageFileError("the dataset has neither the image nor the path of an existing file")

    return open_image


def _batches(file: Path) -> Iterator[dict[str, Any]]:
    """Yield the record batches of an Arrow stream, as arrays by column.

    nanoarrow needs a fiftieth of pyarrow's disk space. But a damaged file can crash the process: with nanoarrow 0.9.0,
    about one in 1,600 files with one changed byte did. So read only trusted files.
    """
    try:
        import nanoarrow
    except ImportError as error:
        raise SourceMissingError(
            "reading a folder saved by the library datasets needs nanoarrow", hint=install_command("fedbus[arrow]")
        ) from error
    try:
        with nanoarrow.ArrayStream.from_path(str(file)) as stream:
            for batch in stream:
                names = [column.name for column in batch.schema.fields]
                yield {name: _column(batch.child(index)) for index, name in enumerate(names)}
    except (OSError, ValueError, RuntimeError) as error:
        raise TableError(f"cannot read {file}: {error}", hint="save the dataset again") from error


def _column(column: Any) -> Any:
    with warnings.catch_warnings():
        # `datasets` saves arrays of two and more axes as extension types. nanoarrow warns that it reads them as lists,
        # which the code below converts.
        warnings.simplefilter("ignore")
        values = column.to_pylist()
    if values and isinstance(values[0], int | float | list):
        with contextlib.suppress(ValueError, TypeError):
            return np.array(values)
    objects = np.empty(len(values), object)
    objects[:] = values
    return objects


def _is_pixels(feature: Any) -> bool:
    return isinstance(feature, dict) and feature.get("_type") in ("Array2D", "Array3D") and feature["dtype"] == "uint8"


def _json(path: Path) -> dict[str, Any]:
    try:
        content = json.loads(path.read_text(encoding="utf-8"))
    except (OSError, ValueError, RecursionError) as error:
        raise TableError(f"cannot read {path}: {error}", hint="save the dataset again") from error
    if not isinstance(content, dict):
        raise TableError(f"{path} is not a JSON object", hint="save the dataset again")
    return content
