"""Store a helper's keys and sums, so that no crash or damage lets it reveal two sums for one round.

The folder has ``identity.key``, with which the helper signs, and a folder ``runs/RUN.ID`` for each open run:

- ``key``: the run's private seal key together with its signed statement. It is written once.
- ``journal``: one line for each sum, with the users in it.
- ``latest``: a line with the length and the digest of the journal, and then the bytes of the latest sum. A sum
  exists from the moment in which this file is replaced. A journal that is shorter or differs is damaged.

``ID`` follows from the run's first event. Runs with the same name on another or a new bus therefore get their own keys.
"""

from __future__ import annotations

import contextlib
import hashlib
import os
import shutil
from collections.abc import Iterator
from pathlib import Path

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey

from fedbus.agents.core.privacy.seals import StatementError, from_text, public_key_of, to_text
from fedbus.agents.core.privacy.signed_statements import sign, verified
from fedbus.agents.core.rounds.helper_rules import NewSum, SummedRound, statement_for
from fedbus.agents.core.schemas.events import RunStarted
from fedbus.agents.core.schemas.protection import SignedStatement
from fedbus.bus.errors import FedbusError
from fedbus.bus.formats import StoredFormat
from fedbus.bus.process.crash_points import crash_point
from fedbus.bus.process.file_names import from_file_name, to_file_name
from fedbus.bus.process.files import remove_half_written, replacing
from fedbus.bus.process.folder_format import migrate_folder, read_format
from fedbus.bus.process.systems import create_private_folder, locked_folder, make_private, sync_folder, when_free
from fedbus.bus.schemas.values import Frozen, Sha256

HELPER_FOLDER = StoredFormat("the helper's folder", 1)
"""A folder without a number has the same files."""
_DIGITS = 16
"""Hexadecimal digits at the end of the name of a run's folder."""
MAX_STORED_RUNS = 256
"""Most runs whose keys a folder holds. The key of a run that never finishes stays until it is deleted by hand."""
IDENTITY = "identity.key"
RUNS = "runs"
KEY = "key"
JOURNAL = "journal"
LATEST_FILE = "latest"


class HelperLockedError(FedbusError):
    """Another helper uses the folder. Two processes with the same keys could answer twice for one round.

    Stop the other process. `fedbus up` runs the helper `own` itself.
    """

    code = "helper_locked"


class HelperFolderError(FedbusError):
    """A helper's folder is damaged or full, or does not have the key with which the helper has joined a run.

    The helper does not answer for this run. Never restore the folder from a backup, because the helper would then
    forget answers. Cancel the run, and continue with `fedbus fork`.
    """

    code = "helper_folder"


class _Key(Frozen):
    private: str
    signed: SignedStatement


class JournalLine(Frozen):
    """The record of a sum, with its SHA-256."""

    record: SummedRound
    sum: Sha256


class _Head(Frozen):
    """Size of the journal in bytes, and SHA-256 of the public seal key and the journal."""

    size: int
    sha256: Sha256


class StoredRun:
    """The key and the sums of one run.

    Attributes:
        signed, statement: the only statement that exists for ``key``.
        summed: the lines of the journal, by round.

    Raises:
        HelperFolderError: a file is missing or damaged.
    """

    def __init__(self, path: Path) -> None:
        self._path = path
        try:
            stored = _Key.model_validate_json((path / KEY).read_bytes())
            self.key = X25519PrivateKey.from_private_bytes(from_text(stored.private))
            self.signed = stored.signed
            self.statement = verified(stored.signed)
            with (path / LATEST_FILE).open("rb") as latest:
                head = _Head.model_validate_json(latest.readline())
            # Later bytes belong to a sum whose writing was interrupted, and which was never sent.
            journal = (path / JOURNAL).read_bytes()[: head.size]
            self._size = len(journal)
            self._digest = hashlib.sha256(public_key_of(self.key).encode() + journal)
            if self._digest.hexdigest() != head.sha256:
                raise ValueError
            lines = map(JournalLine.model_validate_json, journal.splitlines())
            self.summed = {line.record.round: line for line in lines}
        except FileNotFoundError, ValueError, StatementError:
            # The error of the parser could quote the key.
            raise HelperFolderError(f"the key or the journal in {path} is missing or damaged") from None
        remove_half_written(path)
        # The previous process may have ended between replacing a file and syncing the folder.
        sync_folder(path)

    def write(self, new_sum: NewSum) -> None:
        """Store a sum, and sync it to the disk. It replaces the bytes of the previous sum.

        After an ``OSError``, do not send the sum, and do not use this object again.
        """
        line = JournalLine(record=new_sum.record, sum=hashlib.sha256(new_sum.sum).hexdigest())
        text = _as_line(line)
        with (self._path / JOURNAL).open("r+b") as journal:
            journal.seek(self._size)
            journal.write(text)
            journal.truncate()
            journal.flush()
            os.fsync(journal.fileno())
        crash_point("helper.before_sync")
        self._size += len(text)
        self._digest.update(text)
        head = _Head(size=self._size, sha256=self._digest.hexdigest())
        _write(self._path / LATEST_FILE, _as_line(head), new_sum.sum)
        self.summed[new_sum.record.round] = line
        crash_point("helper.synced")

    def sum_of(self, number: int) -> bytes:
        """Return the bytes of the sum for a round.

        Raises:
            HelperFolderError: they are damaged, or a later sum has replaced them.
        """
        _, _, total = (self._path / LATEST_FILE).read_bytes().partition(b"\n")
        if hashlib.sha256(total).hexdigest() != self.summed[number].sum:
            raise HelperFolderError(f"{self._path} no longer has the sum with which round {number} was answered")
        return total


class HelperFolder:
    """The folder of the helper ``name``. It is created with a new identity if it has none.

    Attributes:
        is_new: whether the folder had no identity.

    Raises:
        HelperFolderError: the identity is damaged, or the folder has other files and no identity.
        LaterFormatError: a later version has written the folder.
    """

    def __init__(self, path: Path, name: str) -> None:
        self.path = path
        self.name = name
        read_format(path, HELPER_FOLDER)
        self.is_new = not (path / IDENTITY).exists()
        if self.is_new and _has_other_files(path):
            raise HelperFolderError(f"{path} has files that are not a helper's", hint="name a new or empty --folder")
        path.mkdir(parents=True, exist_ok=True)
        make_private(path)
        (path / RUNS).mkdir(exist_ok=True)
        if self.is_new:
            with self.locked():
                if not (path / IDENTITY).exists():
                    identity = Ed25519PrivateKey.generate()
                    _write(path / IDENTITY, to_text(identity.private_bytes_raw()).encode())
                    sync_folder(path.parent)
        try:
            private_bytes = from_text((path / IDENTITY).read_text("utf-8").strip())
            self._identity = Ed25519PrivateKey.from_private_bytes(private_bytes)
        except ValueError:
            raise HelperFolderError(
                f"{path / IDENTITY} is damaged", hint="delete it to get a new key, which clients have to pin again"
            ) from None

    @property
    def pin(self) -> str:
        """The pin with which a client demands exactly this helper."""
        return f"{self.name}:{public_key_of(self._identity)}"

    @contextlib.contextmanager
    def locked(self) -> Iterator[None]:
        """Keep other helpers out of the folder within the block. Only the lock's holder may use the runs.

        Raises:
            HelperLockedError: another process has the lock, or the file system has no locks.
        """
        with contextlib.ExitStack() as stack:
            try:
                if not stack.enter_context(locked_folder(self.path.resolve(), required=True)):
                    raise HelperLockedError(f"another helper uses {self.path}", hint="stop it first")
            except OSError as error:
                raise HelperLockedError(
                    f"{self.path} cannot be locked: {error.strerror}", hint="choose a --folder on a local disk"
                ) from None
            migrate_folder(self.path, HELPER_FOLDER, migrate=lambda _: None)
            yield

    def folder_of(self, started: RunStarted, event_id: str) -> Path:
        """Return a run's own folder. ``event_id`` is that of ``started``."""
        identity = "\n".join((self.name, started.run, started.config_digest, event_id))
        digest = hashlib.sha256(identity.encode()).hexdigest()
        return self.path / RUNS / f"{to_file_name(started.run)}.{digest[:_DIGITS]}"

    def load(self, run_folder: Path) -> StoredRun | None:
        """Return a run's key and sums, or None if it has no key."""
        return StoredRun(run_folder) if (run_folder / KEY).exists() else None

    def create(self, run_folder: Path, started: RunStarted) -> StoredRun:
        """Create the key of a run that has none, and sign its statement.

        Raises:
            HelperFolderError: the folder has ``MAX_STORED_RUNS`` runs.
        """
        self.delete(run_folder)
        if len(stored_runs(self.path)) >= MAX_STORED_RUNS:
            raise HelperFolderError(
                f"{self.path / RUNS} has the keys of {MAX_STORED_RUNS} runs, which is the maximum",
                hint="delete the folders of runs that are over, and restart the helper",
            )
        key = X25519PrivateKey.generate()
        signed = sign(statement_for(started, self.name, public_key_of(key)), self._identity)
        create_private_folder(run_folder)
        sync_folder(run_folder.parent)
        # The key comes last, so that a key without a journal is always a sign of damage.
        _write(run_folder / JOURNAL)
        head = _Head(size=0, sha256=hashlib.sha256(public_key_of(key).encode()).hexdigest())
        _write(run_folder / LATEST_FILE, _as_line(head))
        _write(run_folder / KEY, _as_line(_Key(private=to_text(key.private_bytes_raw()), signed=signed)))
        crash_point("helper.key_stored")
        return StoredRun(run_folder)

    def delete(self, run_folder: Path) -> bool:
        """Delete a run's folder, and return False if it has none.

        The key goes first, so that a crash cannot leave a key without the record of its sums.
        """
        if not run_folder.exists():
            return False
        when_free(lambda: (run_folder / KEY).unlink(missing_ok=True))
        sync_folder(run_folder)
        crash_point("helper.key_deleted")
        when_free(lambda: shutil.rmtree(run_folder))
        return True


def stored_runs(path: Path) -> dict[Path, str]:
    """Return the folders of the runs in a helper's folder, each with the name of its run."""
    # The helper deletes these, so a name must end as those of ``folder_of`` do.
    digest = "[0-9a-f]" * _DIGITS
    folders = sorted((path / RUNS).glob(f"*.{digest}"))
    return {run_folder: from_file_name(run_folder.stem) for run_folder in folders}


def _has_other_files(path: Path) -> bool:
    """Return whether a folder without an identity is used for something else. A new volume has ``lost+found``."""
    visible = {entry.name for entry in path.glob("[!.]*")}
    return not visible <= {RUNS, "lost+found"}


def _as_line(value: Frozen) -> bytes:
    return value.model_dump_json().encode() + b"\n"


def _write(path: Path, *parts: bytes) -> None:
    """Replace a private file atomically, and sync it together with its folder."""
    with replacing(path, mode=0o600) as stream:
        stream.writelines(parts)
    sync_folder(path.parent)
