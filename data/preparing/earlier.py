"""Read the dataset that `fedbus data prepare --like` names, so that a new one gets its columns, classes and scaling.

A prepared dataset is a folder with a manifest. If it was made from a table, it also has the file `schema.json`, which
describes how columns become values.
"""

from __future__ import annotations

from pathlib import Path
from typing import NamedTuple

from pydantic import ValidationError

from fedbus.bus.schemas.problems import describe_error
from fedbus.data.dataset import MANIFEST_NAME, USERS, DatasetManifest, read_manifest
from fedbus.data.encodings import read_limited_text
from fedbus.data.errors import PreparationError
from fedbus.data.tables.schema import Scaling, SchemaFile, TableSchema


class EarlierDataset(NamedTuple):
    """An earlier dataset: its manifest, and the schema of its table, which may have been edited since.

    The manifest is `None` for a schema without a dataset beside it. `scaling` standardises the values.
    """

    manifest: DatasetManifest | None
    table: TableSchema | None
    scaling: Scaling | None = None


def read_earlier(path: Path) -> EarlierDataset:
    """Read a dataset folder, the folder of datasets for users and for evaluation, or a file `schema.json`.

    Raises DatasetError if the folder has no dataset, and PreparationError if the schema is malformed.
    """
    if path.is_file():
        return _read_schema_file(path)
    folder = path / USERS if (path / USERS / MANIFEST_NAME).is_file() else path
    manifest = read_manifest(folder / MANIFEST_NAME)
    if manifest.values is not None and manifest.table is None:
        raise PreparationError(f"{path} has no schema of a table", hint="prepare it again with this version of fedbus")
    return EarlierDataset(manifest, manifest.table, manifest.scaling)


def _read_schema_file(path: Path) -> EarlierDataset:
    try:
        schema = SchemaFile.model_validate_json(read_limited_text(path))
    except ValidationError as error:
        raise PreparationError(
            f"{path} is not the schema of a table: {describe_error(error)}",
            hint="correct it, or prepare the data again",
        ) from error
    except ValueError as error:
        raise PreparationError(f"{path} is not the schema of a table: {error}") from error
    if schema.event:
        raise PreparationError(
            f"{path} has survival times, and a prepared dataset has no events",
            hint="give the table itself to fedbus site join, or to fedbus.simulate(sites=…)",
        )
    manifest_path = path.with_name(MANIFEST_NAME)
    manifest = read_manifest(manifest_path) if manifest_path.is_file() else None
    return EarlierDataset(manifest, schema.table, schema.scaling)
