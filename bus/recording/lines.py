"""Write and read the lines of a recording: its header, then the events, then the objects.

Reading has size limits, so that a small compressed file cannot fill the memory.

``migration.py`` upgrades the lines of earlier formats.
"""

from __future__ import annotations

import base64
import contextlib
import gzip
import json
import re
import zlib
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import IO, Any, Literal, cast

from pydantic import BaseModel, ConfigDict, Field, ValidationError

from fedbus.bus.errors import MalformedRecordingError
from fedbus.bus.process.outputs import Output
from fedbus.bus.recording.gzip_lines import GzipLines
from fedbus.bus.recording.migration import FORMAT, upgrade_header
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.subjects import event_subject
from fedbus.bus.schemas.values import Name, Ref, RefWithin

RECORDINGS = Output("recording", signature=r'\{"fedbus-recording":')
Include = Literal["view", "summary", "replay", "all"]
"""Which objects a recording contains.

- ``replay``: all except bulk data such as examples. This is enough to combine the updates into the same models again.
- ``all``: all objects.
- ``summary``: objects that the caller selects, without updates, for a recording that does not grow with their size.
- ``view``: objects that the caller selects, for a recording that is only displayed. ``record`` does not write such
  recordings. Use ``lines_before_objects`` and ``object_line``."""
PLAIN_LINE_BYTES = 1 << 20
"""Bytes of the largest line without an object. An event is smaller, even with all characters escaped."""
MAX_LINE_BYTES = 512 << 20
"""Bytes of the largest line with an object."""
MAX_TOTAL_BYTES = 4 << 30
"""Bytes of the largest recording, uncompressed."""
_TRAILER_BYTES = 64
"""Bytes that may follow the base64 text in an object's line: closing brackets, and spaces from other programs."""
_OBJECT = re.compile(rb'\s*\{\s*"ref"\s*:\s*(\{[^{}]{1,2000}\})\s*,\s*"base64"\s*:\s*"')
"""Matches an object's line up to where its base64 text begins. The group is the reference, which states the size."""


class NoHeaderError(ValueError):
    """The file does not begin with the header of a recording."""


class Header(BaseModel):
    """The first line of a recording."""

    model_config = ConfigDict(populate_by_name=True)

    version: int = Field(alias="fedbus-recording")
    run: Name
    include: Include
    events: int = Field(ge=0)
    objects: int = Field(ge=0)


def parse_header(fields: Any, path: Path) -> Header:
    """Return the header in the parsed first line of ``path``.

    Raises:
        NoHeaderError: it is not a header.
        LaterFormatError: a later version of fedbus has written the recording.
        ValueError: a field is invalid.
    """
    version = fields.get("fedbus-recording") if isinstance(fields, dict) else None
    if isinstance(version, bool) or not isinstance(version, int) or version < 1:
        raise NoHeaderError
    FORMAT.refuse_later(version, path)
    return Header.model_validate(upgrade_header(fields))


def numbered_lines(path: Path) -> Iterator[tuple[int, bytes]]:
    """Yield the lines of a recording with their numbers.

    Raises:
        MalformedRecordingError: a line is incomplete or longer than its content allows, the recording is too large, or
            the compression is damaged.
        OSError: the file cannot be read.
    """
    number = 0
    total = 0
    with cast(IO[bytes], gzip.open(path, "rb")) if path.suffix == ".gz" else path.open("rb") as file:
        while True:
            number += 1
            try:
                line = file.readline(PLAIN_LINE_BYTES + 1)
                if len(line) > PLAIN_LINE_BYTES:
                    line = _read_object_line(file, line)
            except (EOFError, zlib.error, gzip.BadGzipFile) as error:
                raise line_error(path, number, f"the compressed data is damaged or incomplete: {error}") from None
            except ValueError as error:
                raise line_error(path, number, str(error)) from None
            if not line:
                return
            total += len(line)
            if total > MAX_TOTAL_BYTES:
                raise line_error(path, number, f"the recording is refused: it is larger than {MAX_TOTAL_BYTES} bytes")
            if not line.endswith(b"\n"):
                raise line_error(path, number, "the line is incomplete")
            yield number, line


def _read_object_line(file: IO[bytes], begun: bytes) -> bytes:
    """Read a long line to its end. Only objects have long lines, and they state their size at the beginning.

    Raises:
        ValueError: it is not an object, or is longer than its size allows.
    """
    match = _OBJECT.match(begun)
    if match is None:
        raise ValueError(f"it is larger than {PLAIN_LINE_BYTES} bytes, and is not an object")
    try:
        size = Ref.model_validate_json(match[1]).size
    except ValidationError:
        raise ValueError("the object has no valid reference") from None
    most = min(MAX_LINE_BYTES, match.end() + _base64_bytes(size) + _TRAILER_BYTES)
    line = begun if begun.endswith(b"\n") else begun + file.readline(max(0, most + 1 - len(begun)))
    if len(line) > most:
        raise ValueError(f"it is larger than {most} bytes, the limit for an object of {size} bytes")
    return line


def check_readable_size(refs: Sequence[Ref]) -> None:
    """Raise MalformedRecordingError if a recording with all these objects would be too large to be read."""
    lines = [len(object_line(ref, b"")) + _base64_bytes(ref.size) for ref in refs]
    limits = (("its largest object", max(lines, default=0), MAX_LINE_BYTES), ("it", sum(lines), MAX_TOTAL_BYTES))
    for what, size, limit in limits:
        if size > limit:
            raise MalformedRecordingError(
                f"the recording could not be read again: {what} would take {size:,} bytes, and {limit:,} are allowed",
                hint="leave out the examples with --include replay",
            )


def _base64_bytes(size: int) -> int:
    return 4 * ((size + 2) // 3)


def line_error(path: Path, line: int, cause: str) -> MalformedRecordingError:
    """Return the error for a line of a recording."""
    return MalformedRecordingError(f"{path.name}, line {line}: {cause}", hint="record the run again")


def lines_before_objects(run: str, include: Include, events: Sequence[Stored], objects: int) -> Iterator[bytes]:
    """Yield the lines of a recording's header and events. The caller must add ``objects`` more with ``object_line``."""
    header = Header(version=FORMAT.number, run=run, include=include, events=len(events), objects=objects)
    yield header.model_dump_json(by_alias=True).encode() + b"\n"
    for stored in events:
        yield b'{"sequence":%d,"time":"%s","subject":"%s","event":%s}\n' % (
            stored.sequence,
            stored.time.isoformat().encode(),
            event_subject(stored.event.data).encode(),
            stored.event.to_json(),
        )


def object_line(ref: Ref, data: bytes) -> bytes:
    """Return the line of one object. A range of bytes within a larger object is recorded as an object of its own."""
    ref = ref.alone if isinstance(ref, RefWithin) else ref
    described = json.dumps(ref.model_dump(), separators=(",", ":")).encode()
    return b'{"ref":%s,"base64":"%s"}\n' % (described, base64.b64encode(data))


@contextlib.contextmanager
def writing(path: Path) -> Iterator[IO[bytes]]:
    """Open a file that appears complete or not at all. Compression has no timestamp, so the bytes are repeatable."""
    # Updates and examples belong to this account alone.
    with RECORDINGS.writing(path, mode=0o600) as raw:
        if path.suffix != ".gz":
            yield raw
            return
        file = GzipLines(raw)
        yield cast(IO[bytes], file)
        file.finish()
