"""Remember each version of a site's data from which the site has sent results, as a keyed hash for each row.

The coordinator can subtract two releases, and the difference describes just the rows that changed between them. If
these rows are few, that reveals individuals. So ``DataWatch`` does not use new data that differ from an earlier version
by fewer than ``--min-count`` persons.

The rows' 64-bit fingerprints are stored only after they were hashed with the site's secret ``key``.
"""

from __future__ import annotations

import hashlib
import json
import secrets
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import UTC, datetime
from functools import lru_cache
from pathlib import Path
from typing import Any, NamedTuple
from zipfile import BadZipFile

import numpy as np

from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.bus.process.files import replacing
from fedbus.bus.process.systems import create_private_folder
from fedbus.data.sites.content_keys import Keys
from fedbus.data.sites.mapping import new_names
from fedbus.data.sites.source import SiteSource
from fedbus.data.sites.versions import compared_columns, differing_persons, person_keys, version_keys
from fedbus.data.tables.table import Table
from fedbus.data.wording import number_of
from fedbus.sites.examples.data_files import parsed_data
from fedbus.sites.learner import SiteSetup

RELEASED = ".answered"
"""The subfolder of a site's folder with the secret key of the hashes, and a file for each version."""
_KEY = "key"
_KEY_BYTES = 32
_PARTS = ("data", "held_out")
_PERSONS = ("data_persons", "held_out_persons")


class _Hashed(NamedTuple):
    """One version of the data.

    Attributes:
        columns: the columns from which the hashes are computed.
        parts: the sorted row hashes of the data, and those of separate held-out data (``_PARTS``). If a table lacks
            the columns, its part is an int, the number of its rows.
        persons: the same with one hash for each person, or None for a part that is not known to have recurring ones.
    """

    columns: tuple[str, ...]
    parts: list[Keys | int]
    persons: list[Keys | int | None]


@dataclass
class ComparedRows:
    """The present version of the data, and the result of comparing it with the earlier ones.

    Attributes:
        too_close: the difference in words, for the file of each earlier version that differs by too few persons.
        noun: what the minimum counts, in the plural.
    """

    folder: Path
    key: bytes = field(repr=False)
    present: _Hashed
    min_count: int
    too_close: dict[Path, str]
    noun: str

    def __post_init__(self) -> None:
        # The file is named after the content, so each version is stored only once.
        digest = hashlib.sha256(json.dumps(self.present.columns).encode())
        for part in self.present.parts:
            digest.update(hashlib.sha256(np.asarray(part).tobytes()).digest())
        self._path = self.folder / f"{digest.hexdigest()}.npz"

    def objection(self) -> str:
        """Return why the site must not answer on these rows and what to do, or an empty text."""
        for path, difference in self.too_close.items():
            try:
                released = datetime.fromtimestamp(path.stat().st_mtime, UTC)
            except FileNotFoundError:
                # The site's operator has deleted the record, and so accepted the risk.
                continue
            return (
                f"they differ by only {difference} from those on which it answered on "
                f"{released:%Y-%m-%d}, and the difference of two answers would reveal that change. Restore the earlier "
                f"data, or add, remove or edit at least {self.min_count} {self.noun} (--min-count); the site then goes "
                'on by itself. To correct a few cells, restore the data and join with --map "COLUMN:OLD=NEW". '
                f"To accept the risk instead, delete {self.folder.absolute()} (the site then also forgets the sets of "
                "rows of its earlier studies, and cannot compare new plans with them)"
            )
        return ""

    def remember(self) -> None:
        """Record that the site answers on these rows. Call it before anything about them leaves."""
        persons: dict[str, Any] = {
            name: keys for name, keys in zip(_PERSONS, self.present.persons, strict=True) if keys is not None
        }
        # The site may have stored the same rows while it did not know their persons.
        if self._path.exists() and not (persons and _lacks_persons(self._path)):
            return
        write_key(self.folder, self.key)
        data, held_out = self.present.parts
        with replacing(self._path, mode=0o600) as file:
            np.savez(file, columns=np.array(self.present.columns, str), data=data, held_out=held_out, **persons)


def compare_rows(setup: SiteSetup, site_folder: Path) -> ComparedRows:
    """Read the data, and compare them with each version on which the site has answered.

    The rows are compared as the files have them, before ``--map`` renames columns or replaces values.

    Raises:
        WrongUsageError: the record of the versions is damaged. The readers of files raise their own errors.
    """
    folder = site_folder / RELEASED
    with reading_record(folder):
        earlier = {path: _read_version(path) for path in folder.glob("*.npz")}
        key = read_key(folder)
    with parsed_data(setup, lambda sentence: None) as mapped:
        source = mapped.unmapped or mapped
        present_columns = columns_to_compare(source, setup)
        # Compare with each earlier version on that version's columns. Otherwise, an added column would make all rows
        # differ, and a single new row would go unnoticed.
        selections = {present_columns, *(version.columns for version in earlier.values())}
        now = {}
        for columns in selections:
            now[columns] = [_hashed(keys, key) for keys in version_keys(source, columns)]
        persons = mapped.persons[: len(source.data)], mapped.persons[len(source.data) :]
    recur = mapped.persons.recur
    too_close = {}
    for path, version in earlier.items():
        counts_persons = recur or version.persons[0] is not None
        for count in map(
            differing_persons, version.parts, version.persons, now[version.columns], persons, strict=False
        ):
            if 0 < count < setup.min_count:
                too_close[path] = number_of(count, "persons" if counts_persons else "rows")
    rows = now[present_columns]
    of_persons = [_sorted(keys) if recur else None for keys in map(person_keys, rows, persons, strict=False)]
    present = _Hashed(present_columns, [*map(_sorted, rows)], of_persons)
    return ComparedRows(folder, key, present, setup.min_count, too_close, mapped.persons.noun)


def columns_to_compare(unmapped: SiteSource, setup: SiteSetup) -> tuple[str, ...]:
    """Return the columns by which later versions recognise the rows."""
    headers = unmapped.data.columns if isinstance(unmapped.data, Table) else {}
    # Ids are not compared, because an export may renumber them. But columns that the operator has released with
    # --allow are compared, and that option names them as they are called after --map.
    names = zip(headers, new_names(headers, setup.mapping), strict=True)
    return compared_columns(unmapped, [header for header, mapped_name in names if mapped_name in setup.allowed])


def _hashed(keys: Keys | int, secret: bytes) -> Keys | int:
    """Return the ``keyed_hashes``, or a row count unchanged."""
    return keys if isinstance(keys, int) else keyed_hashes(keys, secret)


def _sorted(keys: Keys | int) -> Keys | int:
    return keys if isinstance(keys, int) else np.sort(keys)


def keyed_hashes(keys: Keys, secret: bytes) -> Keys:
    """Hash the 64-bit fingerprint (key) of each row with the secret."""
    return _hashes_of(keys.astype(np.uint64).tobytes(), secret) if len(keys) else keys


# The record of versions and the record of subsets hash the same rows, which takes half a second for a million.
@lru_cache(maxsize=1)
def _hashes_of(keys: bytes, secret: bytes) -> Keys:
    keyed = hashlib.blake2s(key=secret, digest_size=8)
    hashes = bytearray()
    for key in np.frombuffer(keys, np.uint64).tolist():
        # A copy is faster than a new hash with the secret.
        row_hash = keyed.copy()
        row_hash.update(key.to_bytes(8))
        hashes += row_hash.digest()
    return np.frombuffer(bytes(hashes), "<u8")


def read_key(folder: Path) -> bytes:
    """Return the key of a folder's hashes, which is new if there are none yet."""
    key = (folder / _KEY).read_bytes() if any(folder.glob("*.npz")) else secrets.token_bytes(_KEY_BYTES)
    if len(key) != _KEY_BYTES:
        raise ValueError("its key has another length")
    return key


def write_key(folder: Path, key: bytes) -> None:
    """Create the folder of a record, with its key."""
    create_private_folder(folder)
    with replacing(folder / _KEY, mode=0o600) as file:
        file.write(key)


@contextmanager
def reading_record(folder: Path) -> Iterator[None]:
    """Turn the errors of a damaged record into WrongUsageError."""
    try:
        yield
    except (OSError, ValueError, KeyError, EOFError, BadZipFile) as error:
        hint = "restore it from a backup, or delete it; the site then forgets on which data it has answered"
        raise WrongUsageError(f"{folder.absolute()} is damaged: {error}", hint=hint) from None


def _read_version(path: Path) -> _Hashed:
    with np.load(path) as saved:
        parts = [_keys_in(saved[name]) for name in _PARTS]
        persons = [_keys_in(saved[name]) if name in saved else None for name in _PERSONS]
        return _Hashed(tuple(saved["columns"].tolist()), parts, persons)


def _keys_in(array: Keys) -> Keys | int:
    # A count is stored as an array without dimensions.
    return array if array.ndim else int(array)


def _lacks_persons(path: Path) -> bool:
    with np.load(path) as saved:
        return _PERSONS[0] not in saved
