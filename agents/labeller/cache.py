"""Cache raw labels, so that later runs do not pay for or compute them again.

An older version of fedbus kept those of paid APIs in the store. Opening the cache copies them from there.

Older versions did not record which server gave a raw label. Such *inherited* ones belong to the first server with which
a labelling for the same model and prompt succeeds, because people rarely change the server while they upgrade.
"""

from __future__ import annotations

import contextlib
import json
import logging
import sqlite3
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from pathlib import Path

from fedbus.agents.core.labels.errors import LabellingError
from fedbus.agents.core.labels.labels import RawLabel
from fedbus.agents.labeller.cache_records import PAGE_BYTES
from fedbus.agents.labeller.cache_recovery import Row, recover, take_note_of_loss
from fedbus.agents.runtime.cache_databases import DATABASE_ERRORS, create_database, is_damage, was_emptied
from fedbus.agents.runtime.connection import DEFAULT_STORE
from fedbus.bus.process.private import private_file

_WAIT_S = 20.0
"""Seconds to wait for another process that writes to the file."""
_TABLE = """
CREATE TABLE IF NOT EXISTS answers (
    image TEXT, model TEXT, prompt TEXT, text TEXT, failure TEXT NOT NULL,
    prompt_tokens INTEGER NOT NULL, completion_tokens INTEGER NOT NULL,
    PRIMARY KEY (image, model, prompt)
) WITHOUT ROWID
"""
_PROBABILITIES_TABLE = """
CREATE TABLE IF NOT EXISTS probabilities (
    image TEXT, model TEXT, prompt TEXT, probabilities TEXT NOT NULL, embedding BLOB NOT NULL,
    PRIMARY KEY (image, model, prompt)
)
"""
"""These have a table of their own, because released versions share the file."""
_REFUSALS_TABLE = """
CREATE TABLE IF NOT EXISTS refusals (
    image TEXT, model TEXT, prompt TEXT, PRIMARY KEY (image, model, prompt)
) WITHOUT ROWID
"""
"""The refusals in ``answers`` that are valid. Released versions also stored a used-up token limit as a refusal."""
_HEIRS_TABLE = """
CREATE TABLE IF NOT EXISTS heirs (
    model TEXT, inherited TEXT, prompt TEXT NOT NULL, PRIMARY KEY (model, inherited)
) WITHOUT ROWID
"""
"""For each key without a server, the key with a server that uses its raw labels."""
_FIND_HEIR = "SELECT prompt FROM heirs WHERE (model, inherited) = (?, ?)"
_INSERT_HEIR = """
INSERT OR IGNORE INTO heirs SELECT model, prompt, ? FROM answers WHERE (model, prompt) = (?, ?) LIMIT 1
"""
_FIND = """
SELECT text, failure, prompt_tokens, completion_tokens, probabilities, embedding
FROM answers LEFT JOIN probabilities USING (image, model, prompt) LEFT JOIN refusals USING (image, model, prompt)
WHERE (image, model, prompt) = (?, ?, ?) AND (failure != 'refused' OR refusals.image IS NOT NULL)
"""
_COUNT_BY_IMAGE = "SELECT image, count(*) FROM answers WHERE model = ? GROUP BY image"
_DELETE_REFUSED = "DELETE FROM answers WHERE (image, model, prompt) = (?, ?, ?) AND failure = 'refused'"
_INSERT_REFUSAL = "INSERT OR IGNORE INTO refusals VALUES (?, ?, ?)"
_INSERT_PROBABILITIES = "INSERT OR IGNORE INTO probabilities VALUES (?, ?, ?, ?, ?)"
EARLIER_FILE = "labels.sqlite"
"""The usual name of a cache, and that of the old one in the folder that ``fedbus up --store`` names."""
_COLUMNS = "image, model, prompt, text, failure, prompt_tokens, completion_tokens"
_INSERT = f"INSERT OR IGNORE INTO answers ({_COLUMNS}) VALUES (?, ?, ?, ?, ?, ?, ?)"
_COPIED = "CREATE TABLE IF NOT EXISTS copied (file TEXT PRIMARY KEY) WITHOUT ROWID"
"""Creates the list of the old caches that were copied, each as its path and its time of modification."""
log = logging.getLogger(__name__)


class _File:
    """The SQLite file of a cache. Each use may find it damaged, and then recovers it.

    The methods raise LabellingError if the file cannot be used.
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
            recover(self.path, self._connect, wait_s=_WAIT_S)
            return work(self._opened())
        except (OSError, *DATABASE_ERRORS) as error:
            message = f"the label cache {self.path} cannot be used: {error}"
            raise LabellingError(message, hint="set FEDBUS_LABELLER_CACHE") from None

    def rows(self, query: str, values: Row) -> list[Row]:
        """Return the result of a query."""
        return self.use(lambda database: database.execute(query, values).fetchall())

    def write(self, changes: Mapping[str, Sequence[Row]]) -> None:
        """Carry out each statement for its rows, all in one transaction."""

        def change(database: sqlite3.Connection) -> None:
            with database:
                for statement, rows in changes.items():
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
        return self.path.name == EARLIER_FILE or is_garbage or b"completion_tokens" in beginning

    def _opened(self) -> sqlite3.Connection:
        self._database = self._database or self._connect()
        return self._database

    def _connect(self) -> sqlite3.Connection:
        create_database(self.path)
        with contextlib.ExitStack() as on_error:
            database = sqlite3.connect(private_file(self.path), timeout=_WAIT_S)
            on_error.callback(database.close)
            # With a write-ahead log readers never wait for writers.
            database.execute("PRAGMA journal_mode=WAL")
            for table in (_TABLE, _PROBABILITIES_TABLE, _REFUSALS_TABLE, _HEIRS_TABLE, _COPIED):
                database.execute(table)
            on_error.pop_all()
        return database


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
            self._file.write({_INSERT_HEIR: self._unclaimed})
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
        rows = [
            (digest, *self._key, label.text, label.failure, label.prompt_tokens, label.completion_tokens)
            for digest, label in raw_labels.items()
        ]
        with_probabilities = [
            (digest, *self._key, json.dumps(label.probabilities), label.embedding)
            for digest, label in raw_labels.items()
            if label.probabilities
        ]
        refused = [(digest, *self._key) for digest, label in raw_labels.items() if label.failure == "refused"]
        self.claim_inherited()
        self._file.write(
            {
                _DELETE_REFUSED: [(digest, *self._key) for digest in raw_labels],
                _INSERT: rows,
                _INSERT_REFUSAL: refused,
                _INSERT_PROBABILITIES: with_probabilities,
            }
        )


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
    """
    with contextlib.closing(_File(path)) as file:
        file.use(lambda database: _adopt_raw_labels(database, store / EARLIER_FILE))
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
    if (store / EARLIER_FILE).is_file():
        # Opening the cache copies them.
        with open_cache(path, model="", prompt="", store=store):
            pass


def _adopt_raw_labels(cache: sqlite3.Connection, earlier: Path) -> None:
    """Copy the raw labels in ``earlier`` that ``cache`` lacks, and log their number. ``earlier`` is not changed.

    A file is copied again only if it has changed. So raw labels that the operator deletes from the cache stay deleted.
    """
    if not earlier.is_file():
        return
    file = f"{earlier.absolute()} {earlier.stat().st_mtime_ns}"
    try:
        # Read-only, because an older version may still use the file.
        with contextlib.closing(sqlite3.connect(f"{earlier.absolute().as_uri()}?mode=ro", uri=True)) as old, cache:
            if cache.execute("SELECT file FROM copied WHERE file = ?", (file,)).fetchone():
                return
            models = [model for (model,) in old.execute("SELECT DISTINCT model FROM answers ORDER BY model")]
            before = cache.total_changes
            cache.executemany(_INSERT, old.execute(f"SELECT {_COLUMNS} FROM answers"))
            added = cache.total_changes - before
            cache.execute("INSERT OR IGNORE INTO copied VALUES (?)", (file,))
    except sqlite3.Error as error:
        log.warning("cannot read the paid answers of an older version in %s: %s", earlier, error)
        return
    if added:
        log.info(
            "copied %d paid answers of an older version from %s; runs use them with --label-model %s",
            added,
            earlier,
            " or ".join(models),
        )
