"""Read the dataset that `fedbus data prepare --like` names, so that a new one gets its columns, classes and scaling."""

from __future__ import annotations

from pathlib import Path
from typing import NamedTuple

from pydantic import ValidationError

from fedbus.bus.schemas.problems import describe_error
from fedbus.data.dataset import MANIFEST_NAME, USERS, DatasetManifest, read_manifest
from fedbus.data.encodings import decode_utf_8, read_limited
from fedbus.data.errors import PreparationError
from fedbus.data.schema_text import parse_table_schema
from fedbus.data.tables.imputed_values import with_gaps
from fedbus.data.tables.schema import Scaling, TableSchema


class EarlierDataset(NamedTuple):
    """What a new dataset takes over from an earlier one.

    Attributes:
        manifest: the description of the dataset, or `None` for a schema file without a dataset beside it.
        table: the encoding of the columns, or `None` for images and texts.
        scaling: the mean and deviation with which each input is standardised, if any.
    """

    manifest: DatasetManifest | None
    table: TableSchema | None
    scaling: Scaling | None = None


def read_earlier(path: Path) -> EarlierDataset:
    """Read a file `schema.json`, a dataset folder, or a folder whose subfolder `USERS` has the dataset for training.

    Raises DatasetError if the folder has no dataset, and PreparationError if the schema is malformed.
    """
    if path.is_file():
        return _read_schema_file(path)
    folder = path / USERS if (path / USERS / MANIFEST_NAME).is_file() else path
    manifest = read_manifest(folder / MANIFEST_NAME)
    # Early versions of fedbus stored no schema for tables.
    if manifest.values is not None and manifest.table is None:
        raise PreparationError(f"{path} has no schema of a table", hint="prepare it again with this version of fedbus")
    table = manifest.table and with_gaps(manifest.table, manifest.scaling)
    return EarlierDataset(manifest, table, manifest.scaling)


def _read_schema_file(path: Path) -> EarlierDataset:
    """Read a schema, which takes precedence over the copy in the manifest beside it."""
    try:
        schema = parse_table_schema(decode_utf_8(read_limited(path)), path)
    except ValueError as error:
        reason = describe_error(error) if isinstance(error, ValidationError) else error
        hint = "correct it, or prepare the data again"
        raise PreparationError(f"{path} is not the schema of a table: {reason}", hint=hint) from error
    if schema.event:
        raise PreparationError(
            f"{path} has survival times, and a prepared dataset has no events",
            hint="give the table itself to fedbus site join, or to fedbus.simulate(sites=…)",
        )
    manifest_path = path.with_name(MANIFEST_NAME)
    manifest = read_manifest(manifest_path) if manifest_path.is_file() else None
    return EarlierDataset(manifest, with_gaps(schema.table, schema.scaling), schema.scaling)
