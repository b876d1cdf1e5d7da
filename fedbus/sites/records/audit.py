"""Keep the audit trail of a site: what it was asked, what its operator decided, and what it sent.

The trail is a file of JSON lines. Each has a ``time``, and either a ``note``, or a ``message`` that the site sent
``to`` a path of the gateway. ``connection.py`` appends the sent messages, and this module appends notes on requests and
decisions. A note has an empty ``to`` and ``message``, so a program that reads only the messages can pass over it.
``audit_text.py`` has a sentence for each ``NoteKind``.
"""

from __future__ import annotations

import contextlib
import errno
import json
import os
from collections.abc import Iterator, Mapping, Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Literal

from fedbus.bus.escapes import escaped_json
from fedbus.bus.process.systems import open_to_append

SENT_LOG = "sent.jsonl"
NoteKind = Literal[
    "asked",
    "approved",
    "refused",
    "ended",
    "asks",
    "does_not_ask",
    "held_back",
    "released",
    "budget",
    "protections",
    "grouped",
]


def write_note(
    folder: Path,
    kind: NoteKind,
    *,
    study: str = "",
    by: str = "",
    digest: str = "",
    lines: Sequence[str] = (),
    record: object = None,
) -> None:
    """Add a note to the log.

    Args:
        by: who has asked or decided.
        digest: the hash of the request's content.
        lines: details to print below the note.
        record: the same details for a program, as JSON values.
    """
    note = {"to": "", "message": {}, "note": kind, "study": study, "by": by, "digest": digest, "lines": lines}
    append_entry(folder, note if record is None else {**note, "record": record})


def append_entry(folder: Path, entry: Mapping[str, object]) -> None:
    """Add a line with the time to the log. A single write keeps it whole if the site and a command append at once.

    Raises:
        OSError: the line is not in the log, as on a full disk.
    """
    timed = {"time": datetime.now(UTC).isoformat(timespec="seconds"), **entry}
    line = (escaped_json(json.dumps(timed, ensure_ascii=False)) + "\n").encode(errors="replace")
    # Without a buffer, a line that has failed cannot reach the log later.
    with open(folder / SENT_LOG, "a+b", buffering=0, opener=open_to_append) as file:
        size = file.seek(0, os.SEEK_END)
        # A crash can leave half a line.
        file.seek(max(0, size - 1))
        if file.read(1) not in (b"", b"\n"):
            line = b"\n" + line
        written = file.write(line)
        if written < len(line):
            # Take the part back, unless another process has appended too. Windows does not allow that.
            with contextlib.suppress(OSError):
                if file.seek(0, os.SEEK_END) == size + written:
                    file.truncate(size)
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC), str(folder / SENT_LOG))


def entries_in(folder: Path, containing: str = "") -> Iterator[dict[str, Any]]:
    """Yield the whole entries of the log, oldest first. ``containing`` spares the parsing of all other lines."""
    path = folder / SENT_LOG
    if not path.is_file():
        return
    with path.open(encoding="utf-8", errors="replace") as lines:
        for line in lines:
            if containing in line:
                with contextlib.suppress(ValueError):
                    if isinstance(entry := json.loads(line), dict):
                        yield entry


def last_note(folder: Path, kind: NoteKind) -> dict[str, Any] | None:
    """Return the newest note of a kind, if there is one."""
    notes = [entry for entry in entries_in(folder, f'"{kind}"') if entry.get("note") == kind]
    return notes[-1] if notes else None


def has_released(folder: Path) -> bool:
    """Return whether the site has ever sent a summary of its data or an evaluation."""
    with (folder / SENT_LOG).open(encoding="utf-8", errors="replace") as lines:
        return any('"/site/summary"' in line or '"/site/evaluations"' in line for line in lines)
