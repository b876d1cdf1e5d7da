"""Store the files that administrators upload in the dashboard, within the gateway's limits on number, size and age.

An upload announces its totals first (``begin``). Its files then arrive in parts (``write``), which the browser may send
again if a response was lost, until ``complete`` checks the totals. The datasets and the model that are made from the
files go into the same folder.
"""

from __future__ import annotations

import contextlib
import json
import logging
import re
import secrets
import shutil
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path, PurePosixPath
from typing import Any

from pydantic import BaseModel, ConfigDict, Field, ValidationError, field_validator

from fedbus.agents.gateway.settings import GatewaySettings
from fedbus.bus.errors import FedbusError
from fedbus.bus.process.files import write_atomically
from fedbus.bus.process.private import private_folder
from fedbus.bus.schemas.problems import describe_error
from fedbus.bus.schemas.values import Frozen
from fedbus.dashboard.forms.new_run import LabelledSources
from fedbus.dashboard.uploads.jobs import MODEL, PREPARED_FOLDER, SOURCE, SUMMARY_FILE
from fedbus.data.dataset import USERS
from fedbus.data.wording import size_text
from fedbus.preparing.datasets.summary import DataSummary

log = logging.getLogger(__name__)
ENTRY_FILE = "entry.json"
"""Description of an upload, in its folder."""
ID = re.compile(r"[0-9a-f]{16}")
UNFINISHED_LIFETIME = timedelta(hours=24)
"""Time after which an upload that was not completed is deleted. A person may continue it after a night."""
MAX_PART = 255
"""Maximum bytes of a file or folder name on Linux."""
MAX_DEPTH = 32
"""Maximum number of folders above a file. Datasets have at most five or so."""
_DELETED = ".deleted"
_SHOWN_PATH = 40
"""Characters of a path in a message. Its end says most about the file."""


class UploadError(FedbusError):
    """Uploaded files exceed a limit, have an unusable name, or are incomplete."""

    code = "upload_refused"


class UploadsUnavailableError(FedbusError):
    """This gateway cannot store or delete uploaded files."""

    code = "uploads_unavailable"


class DataUnknownError(FedbusError):
    """This gateway has no uploaded data with this id."""

    code = "data_unknown"


class Entry(BaseModel):
    """The files of one upload.

    Attributes:
        name: name of the file or folder, as the uploader's device has it.
        files: number of files. `size` is that of all files together, in bytes.
        used: when the data were last prepared, or lost their last run. They are deleted some time after that.
        runs: the runs that were started with the data, and keep them from expiring.
        is_complete: whether all files have arrived.
        options: the options with which the data were last prepared.
    """

    model_config = ConfigDict(frozen=True)

    id: str = Field(pattern=ID.pattern)
    name: str
    files: int
    size: int
    created: datetime
    used: datetime
    runs: tuple[str, ...] = ()
    is_complete: bool = False
    options: dict[str, Any] = {}

    @field_validator("options")
    @classmethod
    def _without_removed(cls, options: dict[str, Any]) -> dict[str, Any]:
        """Drop the options of stored uploads that have become the default. The dashboard would send them again."""
        return {name: value for name, value in options.items() if name not in ("gaps", "distinct")}


class FilePart(Frozen):
    """A part of an uploaded file: its path below the dropped folder, its first byte, and its number of bytes."""

    path: str
    offset: int = Field(ge=0)
    size: int = Field(ge=0)


def read_parts(body: bytes) -> Iterator[tuple[FilePart, bytes]]:
    """Yield the parts of files in the body of a request. Before each part is a line of JSON that describes it.

    Raises:
        UploadError: a line is no such description, or a part is incomplete.
    """
    start = 0
    while start < len(body):
        end = body.find(b"\n", start)
        try:
            part = FilePart.model_validate_json(body[start : end if end >= 0 else None])
        except ValidationError as error:
            raise UploadError(f"the request is malformed: {describe_error(error)}") from None
        start = end + 1 + part.size
        if end < 0 or start > len(body):
            raise UploadError("the request is malformed: it ends in the middle of a file")
        yield part, body[end + 1 : start]


@dataclass
class _Received:
    """Names and total size of the files that have arrived so far."""

    files: set[str]
    size: int


class DataFolder:
    """The gateway's folder for uploaded data, with a folder for each upload.

    The methods read and write files. Call them in a thread, and never two of them for the same upload at a time.
    """

    def __init__(self, settings: GatewaySettings) -> None:
        self._root = settings.data_dir.absolute()
        self._settings = settings
        self._received: dict[str, _Received] = {}
        if self._root.is_dir():
            private_folder(self._root)

    def check(self) -> None:
        """Check that files can be stored.

        Raises:
            UploadsUnavailableError: the folder cannot be created or written.
        """
        probe = self._root / f".{secrets.token_hex(8)}"
        try:
            private_folder(self._root)
            probe.touch()
            probe.unlink()
        except OSError as error:
            raise UploadsUnavailableError(
                f"this gateway cannot store files, because its folder for them is not writable ({error.strerror})",
                hint="its operator can set FEDBUS_GATEWAY_DATA_DIR to a writable folder; or prepare the data in a "
                "terminal with fedbus data prepare",
            ) from None

    def entries(self) -> list[Entry]:
        """Return all uploads, the last used one first. Delete those that have not been used for too long."""
        for remains in self._root.glob(f"*{_DELETED}"):
            shutil.rmtree(remains, ignore_errors=True)
        found = []
        for path in self._root.glob(f"*/{ENTRY_FILE}"):
            with contextlib.suppress(DataUnknownError, UploadsUnavailableError):
                entry = self.entry(path.parent.name)
                expiry = self.expiry(entry)
                if expiry and datetime.now(UTC) > expiry:
                    log.info("deleting the data %s, which expired", entry.id)
                    self.delete(entry.id)
                else:
                    found.append(entry)
        return sorted(found, key=lambda entry: entry.used, reverse=True)

    def expiry(self, entry: Entry) -> datetime | None:
        """Return when an upload is deleted if it is not used before, or None while it has a run."""
        if entry.runs:
            return None
        lifetime = timedelta(days=self._settings.data_days) if entry.is_complete else UNFINISHED_LIFETIME
        return entry.used + lifetime

    def begin(self, name: str, files: int, size: int) -> Entry:
        """Create an upload for this number of files and of bytes.

        Raises:
            UploadsUnavailableError: the gateway cannot store files.
            UploadError: there are too many files or bytes.
        """
        self.check()
        most_files = self._settings.max_data_files
        most_bytes = self._settings.max_data_bytes
        if files > most_files:
            raise UploadError(
                f"these are {files:,} files; this gateway takes at most {most_files:,}",
                hint="pack them into a ZIP file; the operator can raise FEDBUS_GATEWAY_MAX_DATA_FILES",
            )
        stored = sum(entry.size for entry in self.entries())
        if size + stored > most_bytes:
            others = f", and {size_text(stored)} are in use" if stored else ""
            raise UploadError(
                f"these files have {size_text(size)}; this gateway stores at most {size_text(most_bytes)}{others}",
                hint="delete earlier data, or ask the operator to raise FEDBUS_GATEWAY_MAX_DATA_BYTES",
            )
        free = shutil.disk_usage(self._root).free
        if size > free:
            raise UploadError(f"these files have {size_text(size)}; the gateway's disk has {size_text(free)} left")
        now = datetime.now(UTC)
        entry = Entry(id=secrets.token_hex(8), name=name, files=files, size=size, created=now, used=now)
        (private_folder(self._root / entry.id) / SOURCE).mkdir()
        self._write(entry)
        return entry

    def entry(self, id: str) -> Entry:
        """Return an upload.

        Raises:
            DataUnknownError: there is none with this id.
        """
        with contextlib.suppress(OSError, ValidationError):
            if ID.fullmatch(id):
                return Entry.model_validate_json((self._root / id / ENTRY_FILE).read_bytes())
        raise DataUnknownError(
            "this gateway does not have these files",
            hint="they were deleted, or another gateway at the same address has them; then the load balancer has to "
            "send each visitor to the same gateway",
        )

    def folder(self, id: str) -> Path:
        """Return the folder of an upload. It also holds everything that is made from its files."""
        return self._root / self.entry(id).id

    def sources(self, id: str) -> LabelledSources:
        """Return the folders of the datasets and the model that were made from an upload, and the run's labeller.

        Raises:
            DataUnknownError: there is no such upload.
        """
        folder = self.folder(id)
        photos = None
        with contextlib.suppress(OSError, ValidationError):
            photos = DataSummary.model_validate_json((folder / SUMMARY_FILE).read_bytes()).photos
        # The summary of uploaded photos names their labeller. All other data get the default of LabelledSources.
        labeller = LabelledSources.labeller if photos is None else photos.labeller
        return LabelledSources(
            artifacts=folder / MODEL,
            users=folder / PREPARED_FOLDER / USERS,
            labeller=labeller,
            has_own_classes=photos is not None and photos.has_own_classes,
        )

    def write(self, id: str, body: bytes) -> None:
        """Write the parts of files that are in the body of a request. A part that was sent before is replaced.

        Raises:
            UploadError: a path is unusable, or more arrives than was announced.
        """
        entry = self.entry(id)
        if entry.is_complete:
            raise UploadError("this upload is complete")
        source = self._root / id / SOURCE
        if id not in self._received:
            # Files may have arrived before the gateway restarted.
            self._received[id] = _scan(source)
        received = self._received[id]
        for part, content in read_parts(body):
            path = source / safe_path(part.path)
            try:
                path.parent.mkdir(parents=True, exist_ok=True)
                is_new = part.path not in received.files
                stored_size = 0 if is_new else path.stat().st_size
                if part.offset > stored_size:
                    raise UploadError(f"a part of {_short(part.path)} is missing", hint="upload the files again")
                count = len(received.files) + (1 if is_new else 0)
                # Only bytes beyond the file's present end count, so that a repeated part is not counted twice.
                size = received.size + max(0, part.offset + len(content) - stored_size)
                if count > entry.files or size > entry.size:
                    raise UploadError("more files or bytes arrived than were announced", hint="upload the files again")
                with path.open("r+b" if path.exists() else "wb") as file:
                    file.seek(part.offset)
                    file.write(content)
                received.files.add(part.path)
                received.size = size
            except OSError as error:
                raise UploadError(f"the gateway cannot store {_short(part.path)}: {error.strerror}") from None

    def complete(self, id: str) -> Entry:
        """Mark an upload as complete.

        Raises:
            UploadError: files or bytes are missing.
        """
        entry = self.entry(id)
        received = _scan(self._root / id / SOURCE)
        self._received.pop(id, None)
        if (len(received.files), received.size) != (entry.files, entry.size):
            raise UploadError(
                f"{len(received.files):,} of {entry.files:,} files arrived, with {received.size:,} of {entry.size:,} "
                "bytes",
                hint="upload the files again",
            )
        return self.update(entry, is_complete=True)

    def update(self, entry: Entry, **changes: Any) -> Entry:
        """Store changed fields of an upload, and that it was used now."""
        changed = entry.model_copy(update={"used": datetime.now(UTC), **changes})
        self._write(changed)
        return changed

    def delete(self, id: str) -> None:
        """Delete an upload and everything made from it. Do nothing if it does not exist.

        Raises:
            UploadsUnavailableError: some of its files cannot be deleted. ``entries`` tries again.
        """
        if not ID.fullmatch(id):
            return
        self._received.pop(id, None)
        # Under this name, a folder that is half deleted is not listed, and is found again after a crash.
        remains = self._root / f"{id}{_DELETED}"
        with contextlib.suppress(OSError):
            (self._root / id).rename(remains)
        shutil.rmtree(remains, ignore_errors=True)
        if remains.exists() or (self._root / id).exists():
            raise UploadsUnavailableError(
                "the gateway cannot delete all of these files",
                hint=f"its operator must let it write to the folder {id} in FEDBUS_GATEWAY_DATA_DIR",
            )

    def _write(self, entry: Entry) -> None:
        write_atomically(self._root / entry.id / ENTRY_FILE, entry.model_dump_json(indent=1).encode())


def safe_path(path: str) -> PurePosixPath:
    """Return the path of an uploaded file below the upload's folder.

    Raises:
        UploadError: the path would leave the folder, or no file can have it.
    """
    parts = path.split("/")
    if len(parts) > MAX_DEPTH:
        message = f"a file cannot be stored under the name {_short(path)}, which is {MAX_DEPTH} or more folders deep"
        raise UploadError(message, hint="move it up")
    is_long = any(len(part.encode("utf-8", "surrogatepass")) > MAX_PART for part in parts)
    if is_long or "\0" in path or any(part in ("", ".", "..") for part in parts):
        raise UploadError(f"a file cannot be stored under the name {_short(path)}", hint="rename it")
    return PurePosixPath(path)


def _scan(folder: Path) -> _Received:
    files = {path.relative_to(folder).as_posix(): path.stat().st_size for path in folder.rglob("*") if path.is_file()}
    return _Received(set(files), sum(files.values()))


def _short(path: str) -> str:
    """Return the end of a path in quotes, for a message."""
    if len(path) > _SHOWN_PATH:
        path = "…" + path[-(_SHOWN_PATH - 1) :]
    return json.dumps(path, ensure_ascii=False)
