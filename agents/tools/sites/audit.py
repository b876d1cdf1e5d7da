"""Keep the audit trail of a site: what it was asked, what its operator decided, and what it sent.

The trail is a file of JSON lines. ``connection.py`` appends the sent messages, and this module appends notes on
requests and decisions. A note has an empty ``to`` and ``message``, so a program that reads only the messages can pass
over it. A *study* is a run, or the summary of the site's data, that the coordinator has asked for. ``audit_text.py``
has a sentence for each ``NoteKind``.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import Literal

from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.bus.process.systems import open_to_append

SENT_LOG = "sent.jsonl"
SHOWN_DIGEST = 12
"""Characters of a digest, as in all other messages."""
NoteKind = Literal["asked", "approved", "refused", "ended", "asks", "does_not_ask", "held_back", "released", "budget"]


def write_note(
    folder: Path, kind: NoteKind, *, study: str = "", by: str = "", digest: str = "", lines: Sequence[str] = ()
) -> None:
    """Add a note to the log. A single write keeps it whole if the site and a command append at the same time.

    Args:
        by: who has asked or decided.
        digest: the hash of the request's content.
        lines: details to print below the note.
    """
    entry = {"time": datetime.now(UTC).isoformat(timespec="seconds"), "to": "", "message": {}}
    note = {"note": kind, "study": study, "by": by, "digest": digest, "lines": lines}
    with open(folder / SENT_LOG, "a+b", opener=open_to_append) as file:
        # A crash can leave half a line.
        file.seek(max(0, file.tell() - 1))
        is_mid_line = file.read(1) not in (b"", b"\n")
        text = json.dumps({**entry, **note}, ensure_ascii=False) + "\n"
        if is_mid_line:
            text = "\n" + text
        file.write(text.encode(errors="replace"))


def check_site_folder(folder: Path) -> None:
    """Raise WrongUsageError unless a site has run in this folder."""
    if not (folder / SENT_LOG).is_file():
        hint = "go to the folder of fedbus site join, or name it with --out"
        raise WrongUsageError(f"no site has run in {folder.absolute()}", hint=hint)


def has_answered(folder: Path) -> bool:
    """Return whether the site has ever sent a summary of its data or an evaluation."""
    with (folder / SENT_LOG).open(encoding="utf-8", errors="replace") as lines:
        return any('"/site/summary"' in line or '"/site/evaluations"' in line for line in lines)
