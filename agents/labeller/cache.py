"""Cache raw labels, so that later runs do not pay for or compute them again.

The key of a migrated raw label may not name its server. Such *inherited* ones belong to the first server with which a
labelling for the same model and prompt succeeds, because people rarely change the server while they upgrade.
"""

from __future__ import annotations

import contextlib
import json
import sqlite3
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from pathlib import Path

from fedbus.agents.core.labels.errors import LabellingError
from fedbus.agents.core.labels.labels import RawLabel
from fedbus.agents.labeller.cache_migration import copy_from_store, has_unnumbered_rows, take_in_unnumbered
from fedbus.agents.labeller.cache_records import PAGE_BYTES
from fedbus.agents.labeller.cache_recovery import recover, take_note_of_loss
from fedbus.agents.labeller.cache_tables import CACHE_NAME, LABEL_CACHE, REPLACING_REFUSALS, TABLES, Row
from fedbus.agents.runtime.cache_databases import (
    DATABASE_ERRORS,
    create_database,
    is_damage,
    refuse_later_database,
    was_emptied,
)
from fedbus.agents.runtime.connection import DEFAULT_STORE
from fedbus.bus.process.database_format import migrate_database, read_database_format
from fedbus.bus.process.private import private_file

_WAIT_S = 20.0
"""Seconds to wait for another process that writes to the file."""
_FIND_HEIR = "SELECT prompt FROM heirs WHERE (model, inherited) = (?, ?)"
_INSERT_HEIR = """
INSERT OR IGNORE INTO heirs SELECT model, prompt, ? FROM labels WHERE (model, prompt) = (?, ?) LIMIT 1
"""
_FIND = """
SELECT text, failure, prompt_tokens, completion_tokens, probabilities, embedding
FROM labels WHERE (image, model, prompt) = (?, ?, ?)
"""
_COUNT_BY_IMAGE = "SELECT image, count(*) FROM labels WHERE model = ? GROUP BY image"
_INSERT = f"INSERT INTO labels VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?) {REPLACING_REFUSALS}"


class _File:
    """The SQLite file of a cache. Each use may find it damaged, and then recovers it.

    The methods raise LabellingError if the file cannot be used, and LaterFormatError if it has a later format.
    """

    def __init__(self, path: Path) -> None:
        self.path = path
        self._database: sqlite3.Connection | None = None

    def use[T](self, work: Callable[[sqlite3.Connection], T]) -> T:
        """Return the result of ``work``, which is repeated after a recovery."""
        try:
            try:
                if not was_emptied(self.path):
                    return work(self._opened())
            except DATABASE_ERRORS as error:
                if not (is_damage(error) and self._may_be_cache()):
                    raise
            except json.JSONDecodeError:
                pass
            self.close()
            refuse_later_database(self.path, LABEL_CACHE)
            recover(self.path, self._connect, wait_s=_WAIT_S)
            return work(self._opened())
        except (OSError, *DATABASE_ERRORS) as error:
            message = f"the label cache {self.path} cannot be used: {error}"
            raise LabellingError(message, hint="set FEDBUS_LABELLER_CACHE") from None

    def rows(self, query: str, values: Row) -> list[Row]:
        """Return the result of a query."""
        return self.use(lambda database: database.execute(query, values).fetchall())

    def write(self, statement: str, rows: Sequence[Row]) -> None:
        """Carry out a statement for each row, all in one transaction."""

        def change(database: sqlite3.Connection) -> None:
            with database:
                database.executemany(statement, rows)

        self.use(change)

    def close(self) -> None:
        """Close the connection."""
        if self._database is not None:
            self._database.close()
            self._database = None

    def _may_be_cache(self) -> bool:
        """Return False if a mistyped setting may have named some other file, which must stay as it is."""
        with self.path.open("rb") as file:
            # The first page describes the tables.
            beginning = file.read(PAGE_BYTES)
        is_garbage = self.path.suffix == ".sqlite" and not beginning.startswith(b"SQLite format")
        return self.path.name == CACHE_NAME or is_garbage or b"completion_tokens" in beginning

    def _opened(self) -> sqlite3.Connection:
        self._database = self._database or self._connect()
        return self._database

    def _connect(self) -> sqlite3.Connection:
        create_database(self.path)
        with contextlib.ExitStack() as on_error:
            database = sqlite3.connect(private_file(self.path), timeout=_WAIT_S)
            on_error.callback(database.close)
            read_database_format(database, self.path, LABEL_CACHE)
            # With a write-ahead log readers never wait for writers.
            database.execute("PRAGMA journal_mode=WAL")
            migrate_database(database, self.path, LABEL_CACHE, _migrate)
            if has_unnumbered_rows(database):
                with database:
                    database.execute("BEGIN IMMEDIATE")
                    take_in_unnumbered(database)
            on_error.pop_all()
        return database


def _migrate(database: sqlite3.Connection) -> None:
    for table, columns in TABLES.items():
        database.execute(f"CREATE TABLE IF NOT EXISTS {table} ({columns}) WITHOUT ROWID")
    take_in_unnumbered(database)


class RawLabelCache:
    """Raw labels by image digest, for one model and prompt version. Several processes can share the file.

    An image without a raw label under ``prompt`` gets one under the ``inherited`` keys, unless another prompt has
    claimed these.
    """

    def __init__(self, file: _File, model: str, prompt: str, inherited: Sequence[str]) -> None:
        self._file = file
        self._key = (model, prompt)
        heirs = {key: file.rows(_FIND_HEIR, (model, key)) for key in inherited}
        self._keys = [self._key, *((model, key) for key, heir in heirs.items() if heir in ([], [(prompt,)]))]
        self._unclaimed = [(prompt, model, key) for key, heir in heirs.items() if not heir]
        self._loss = ""

    def check_no_loss(self) -> None:
        """Call this before paying for labels. The first labelling after a damage gets a LabellingError."""
        self._loss = self._loss or take_note_of_loss(self._file.path)
        if self._loss:
            hint = f"restore {self._file.path} from a backup, or repeat the command to pay for the missing labels"
            raise LabellingError(self._loss, hint=hint)

    def claim_inherited(self) -> None:
        """Keep the inherited raw labels from other servers. A mistyped address must not do this."""
        if self._unclaimed:
            self._file.write(_INSERT_HEIR, self._unclaimed)
            self._unclaimed = []

    def find(self, digests: Iterable[str]) -> dict[str, RawLabel]:
        """Return the cached raw labels by image digest."""
        wanted = set(digests)
        return self._file.use(lambda database: self._find(database, wanted))

    def _find(self, database: sqlite3.Connection, digests: set[str]) -> dict[str, RawLabel]:
        raw_labels = {}
        for digest in digests:
            for key in self._keys:
                if row := database.execute(_FIND, (digest, *key)).fetchone():
                    raw_labels[digest] = _raw_label_of(*row)
                    break
        return raw_labels

    def count_by_image(self) -> dict[str, int]:
        """Return the number of this model's raw labels by image digest, over all prompts."""
        model, _ = self._key
        return dict(self._file.rows(_COUNT_BY_IMAGE, (model,)))

    def keep(self, raw_labels: Mapping[str, RawLabel]) -> None:
        """Store raw labels in one transaction. They replace refusals, but no other existing ones."""
        self.claim_inherited()
        self._file.write(_INSERT, [(digest, *self._key, *_columns_of(label)) for digest, label in raw_labels.items()])


def _columns_of(label: RawLabel) -> Row:
    probabilities = json.dumps(label.probabilities) if label.probabilities else None
    embedding = label.embedding or None
    return label.text, label.failure, label.prompt_tokens, label.completion_tokens, probabilities, embedding


def _raw_label_of(
    text: str | None, failure: str, sent: int, generated: int, probabilities: str | None, embedding: bytes | None
) -> RawLabel:
    pairs = tuple((name, probability) for name, probability in json.loads(probabilities or "[]"))
    return RawLabel(text, failure, sent, generated, pairs, embedding or b"")


@contextlib.contextmanager
def open_cache(
    path: Path, *, model: str, prompt: str, inherited: Sequence[str] = (), store: Path = DEFAULT_STORE
) -> Iterator[RawLabelCache]:
    """Open the cache in the SQLite file ``path``, which is created if it is missing.

    Raw labels that an older version left in ``store`` are copied into it.

    Raises:
        LabellingError: the file cannot be created or is not a cache.
        LaterFormatError: a later version has written it.
    """
    with contextlib.closing(_File(path)) as file:
        file.use(lambda database: copy_from_store(database, store))
        yield RawLabelCache(file, model, prompt, inherited)


def answers_by_image(path: Path, model: str) -> dict[str, int]:
    """Return how many raw labels of a model the cache in ``path`` has for each image digest, over all prompts."""
    if not path.is_file():
        return {}
    with open_cache(path, model=model, prompt="") as cache:
        return cache.count_by_image()


def adopt_store(store: Path, path: Path) -> None:
    """Copy raw labels that an older version left in ``store`` to the cache in ``path``.

    By default, ``open_cache`` does this only for the folder ``.fedbus``.

    Raises:
        LabellingError: ``store`` has such raw labels, and the cache cannot be used.
    """
    if (store / CACHE_NAME).is_file():
        # Opening the cache copies them.
        with open_cache(path, model="", prompt="", store=store):
            pass
