"""Record a run in one file, with its events and the objects that they refer to, and read such files."""

from __future__ import annotations

import base64
import hashlib
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable, Container, Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Literal

from pydantic import AwareDatetime, BaseModel, Field, ValidationError
from pydantic_core import from_json

from fedbus.bus.errors import FedbusError, MalformedRecordingError
from fedbus.bus.formats import LaterFormatError
from fedbus.bus.interface import EventBus, stored_events
from fedbus.bus.memory.bus import MemoryBus
from fedbus.bus.memory.log import EventLog
from fedbus.bus.memory.objects import MemoryObjects
from fedbus.bus.recording.documents import read_document
from fedbus.bus.recording.lines import (
    RECORDINGS,
    Header,
    Include,
    NoHeaderError,
    check_readable_size,
    line_error,
    lines_before_objects,
    numbered_lines,
    object_line,
    parse_header,
    writing,
)
from fedbus.bus.recording.migration import FORMAT, edge_of, upgrade_event
from fedbus.bus.schemas.envelope import Stored, event_of
from fedbus.bus.schemas.object_references import Reference, references
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.private_fields import require_private_fields
from fedbus.bus.schemas.problems import describe_error
from fedbus.bus.schemas.subjects import event_subject, events_of
from fedbus.bus.schemas.values import Ref

Select = Callable[[Sequence[Stored]], Awaitable[Sequence[Ref]]]
"""Returns the objects that a recording of these events contains."""


class RecordingNameError(FedbusError):
    """A recording's file name must end with `.jsonl`, or with `.jsonl.gz` for a compressed one."""

    code = "recording_name"


@dataclass(frozen=True)
class RecordingContent:
    """The contents of a recording: events in stream order, and objects by SHA-256.

    ``format`` is that of the file. Events of older formats have been upgraded.
    """

    run: str
    include: Include
    events: list[Stored]
    objects: dict[str, bytes]
    format: int = FORMAT.number


@dataclass(frozen=True)
class RecordingCounts:
    """How much ``record`` wrote."""

    events: int
    objects: int


class _NotJsonError(ValueError):
    """A line is not JSON."""


class _EventLine(BaseModel):
    sequence: int = Field(ge=1)
    time: AwareDatetime
    subject: str
    event: dict[str, Any]


class _ObjectLine(BaseModel):
    ref: Ref
    base64: str


def is_recording_name(path: Path) -> bool:
    """Return whether a file with this name may be a recording. Run names never match."""
    return path.name.endswith((".jsonl", ".jsonl.gz"))


def check_recording_name(path: Path) -> None:
    """Raise RecordingNameError if a file with this name could not be read as a recording."""
    if not is_recording_name(path):
        raise RecordingNameError(f"{path.name} cannot be a recording", hint="let its name end in .jsonl or .jsonl.gz")


async def record(
    bus: EventBus,
    run: str,
    path: Path,
    *,
    include: Literal["replay", "all"] = "replay",
    select: Select | None = None,
    expired: Callable[[Iterable[Payload]], set[str]] = lambda events: set(),
    progress: Callable[[int, int], None] = lambda done, total: None,
) -> RecordingCounts:
    """Write a run, as far as it has got, to a ``.jsonl`` or ``.jsonl.gz`` file.

    The file appears complete or not at all, and its folder is created if it is missing. The same events and options
    always produce the same bytes.

    Args:
        include: "replay" leaves out bulk objects, such as training examples. "all" records them too.
        select: returns the objects to record, instead of those that ``include`` names. The header then marks the
            recording as a "summary".
        expired: returns the digests of objects that may have been deleted on purpose, such as those of old rounds.
            They are left out.
        progress: called with the number of objects written so far, and the number of all.

    Raises:
        ObjectMissingError, ObjectCorruptError, ObjectTimeoutError: an object that the recording needs cannot be read.
        RecordingNameError: ``path`` has another ending.
        MalformedRecordingError: all objects together, or one of them, exceed what a reader accepts.
        OutputTakenError: ``path`` is another file than a recording, or has been edited.
        FedbusError: the run has no events, or a document that its events refer to is not valid.
    """
    check_recording_name(path)
    RECORDINGS.check(path)
    events = [stored async for stored in stored_events(bus, events_of(run))]
    if not events:
        raise FedbusError(
            f"there is no run called {run!r}", hint="check its name; the dashboard lists the existing runs"
        )
    require_private_fields(events)
    gone = expired(stored.event.data for stored in events)
    if select:
        refs = await select(events)
    else:
        refs = [ref async for ref in read_needed_objects(bus, events, include, gone)]
    refs = [ref for ref in refs if ref.sha256 not in gone]
    if include == "all":
        check_readable_size(refs)
    with writing(path) as file:
        for line in lines_before_objects(run, "summary" if select else include, events, len(refs)):
            file.write(line)
        for done, ref in enumerate(refs, 1):
            file.write(object_line(ref, await bus.objects.get(ref)))
            progress(done, len(refs))
    return RecordingCounts(len(events), len(refs))


def load_recording(path: Path) -> RecordingContent:
    """Read a recording. Events of older formats are upgraded, and every object is verified.

    Raises:
        MalformedRecordingError: the file is not a recording, or is damaged, incomplete or too large.
        LaterFormatError: a later version of fedbus has written it.
        OSError: the file cannot be read.
    """
    header: Header | None = None
    events: list[Stored] = []
    objects: dict[str, bytes] = {}
    number = 0
    for number, line in numbered_lines(path):
        try:
            fields = _parsed(line)
            if header is None:
                header = parse_header(fields, path)
            elif isinstance(fields, dict) and "event" in fields:
                events.append(_event(fields, header, events[-1].sequence if events else 0))
            else:
                ref, data = _object(fields, events)
                objects[ref.sha256] = data
        except LaterFormatError:
            raise
        except (ValueError, RecursionError, FedbusError) as error:
            if header is None and isinstance(error, _NotJsonError | NoHeaderError):
                raise _no_recording_error(path) from None
            raise line_error(path, number, _error_text(error)) from None
    if header is None:
        raise _no_recording_error(path)
    if (len(events), len(objects)) != (header.events, header.objects):
        raise line_error(
            path,
            number,
            f"it ends with {len(events)} of {header.events} events and {len(objects)} of {header.objects} objects",
        )
    return RecordingContent(header.run, header.include, events, objects, header.version)


async def read_needed_objects(
    bus: EventBus, events: list[Stored], include: Literal["replay", "all"], gone: Container[str] = ()
) -> AsyncIterator[Ref]:
    """Yield the objects that a recording of these events contains, each once, in the order of the references.

    This includes objects that JSON documents refer to. Bulk objects, such as training examples, are yielded only with
    ``include="all"``, after the other objects of the same event. The digests in ``gone`` are left out.
    """
    seen: set[str] = set()
    followed: set[str] = set()
    for stored in events:
        waiting = deque(references(stored.event.data))
        bulk = deque[Reference]()
        while waiting or (bulk and include == "all"):
            if waiting and waiting[0].bulk:
                bulk.append(waiting.popleft())
                continue
            reference = (waiting or bulk).popleft()
            ref = reference.ref
            if edge_of(ref) or ref.sha256 in gone:
                continue
            if ref.sha256 not in seen:
                seen.add(ref.sha256)
                yield ref
            if reference.document is not None and ref.sha256 not in followed:
                followed.add(ref.sha256)
                waiting += references(await read_document(bus, ref, reference.document))


def _parsed(line: bytes) -> Any:
    try:
        # This takes a third of the time of the standard library.
        return from_json(line)
    except ValueError:
        raise _NotJsonError("it is not JSON") from None


def _event(fields: dict[str, Any], header: Header, previous: int) -> Stored:
    """Parse the line of an event. Raise ValueError unless it belongs to the run and follows sequence ``previous``."""
    line = _EventLine.model_validate(fields)
    event = event_of(upgrade_event(line.event, header.version))
    if event_subject(event.data) != line.subject or event.data.run != header.run:
        raise ValueError(f"the event does not belong on {line.subject} of run {header.run}")
    if line.sequence <= previous:
        raise ValueError(f"sequence {line.sequence} does not follow {previous}")
    return Stored(line.sequence, line.time, event)


def _object(fields: object, events: list[Stored]) -> tuple[Ref, bytes]:
    """Parse and verify the line of an object. ``events`` only serve to name the affected event in the error."""
    line = _ObjectLine.model_validate(fields)
    data = base64.b64decode(line.base64, validate=True)
    if len(data) != line.ref.size or hashlib.sha256(data).hexdigest() != line.ref.sha256:
        referrers = (
            f"; event {stored.sequence} refers to them: {event_subject(stored.event.data)}"
            for stored in events
            if any(reference.ref.sha256 == line.ref.sha256 for reference in references(stored.event.data))
        )
        raise ValueError(f"the bytes of {line.ref.name} do not have its size and digest{next(referrers, '')}")
    return line.ref, data


def _no_recording_error(path: Path) -> MalformedRecordingError:
    return MalformedRecordingError(
        f"{path.name} is not a recording: it does not begin with the header of one",
        hint="fedbus record RUN -o FILE.jsonl.gz writes one, and fedbus demo writes one next to its report",
    )


def _error_text(error: Exception) -> str:
    if isinstance(error, ValidationError):
        return describe_error(error)
    return str(error) or type(error).__name__


def bus_of(recording: RecordingContent) -> MemoryBus:
    """Return a bus with the events and objects of a recording."""
    log = EventLog(lambda: recording.events[-1].time)
    for stored in recording.events:
        log.restore(stored)
    return MemoryBus(log, MemoryObjects(recording.objects))
