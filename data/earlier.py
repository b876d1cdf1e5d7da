"""Read the format of an earlier dataset, so that further data can be prepared like it."""

from __future__ import annotations

from pathlib import Path
from typing import NamedTuple

from pydantic import ValidationError

from fedbus.bus.schemas.problems import describe_error
from fedbus.data.dataset import MANIFEST_NAME, USERS, DatasetManifest, read_manifest
from fedbus.data.encodings import read_text
from fedbus.data.errors import PreparationError
from fedbus.data.standardisation import Scaling
from fedbus.data.tables.schema import SchemaFile, TableSchema


class Earlier(NamedTuple):
    """An earlier dataset: its manifest, and the schema of its table, which may have been edited since.

    The manifest is `None` for a schema without a dataset beside it. `scaling` tells how the values were standardised.
    """

    manifest: DatasetManifest | None
    table: TableSchema | None
    scaling: Scaling | None = None


def read_earlier(path: Path) -> Earlier:
    """Read a dataset folder, the folder of datasets for users and for evaluation, or a file `schema.json`.

    Raises DatasetError if the folder has no dataset, and PreparationError if the schema is malformed.
    """
    if path.is_file():
        try:
            schema = SchemaFile.model_validate_json(read_text(path))
        except UnicodeError as error:
            raise PreparationError(f"{path} is not the schema of a table: {error}") from error
        except ValidationError as error:
            raise PreparationError(
                f"{path} is not the schema of a table: {describe_error(error)}",
                hint="correct it, or prepare the data again",
            ) from error
        manifest = path.with_name(MANIFEST_NAME)
        return Earlier(read_manifest(manifest) if manifest.is_file() else None, schema.table, schema.scaling)
    folder = path / USERS if (path / USERS / MANIFEST_NAME).is_file() else path
    manifest_ = read_manifest(folder / MANIFEST_NAME)
    if manifest_.values is not None and manifest_.table is None:
        raise PreparationError(f"{path} has no schema of a table", hint="prepare it again with this version of fedbus")
    return Earlier(manifest_, manifest_.table, manifest_.scaling)
