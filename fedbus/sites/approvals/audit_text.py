"""Put a site's audit trail into words, for ``fedbus site audit``."""

from __future__ import annotations

import json
from collections.abc import Iterator
from datetime import datetime
from pathlib import Path
from typing import Any

from fedbus.agents.core.schemas.fits import OBSTACLES
from fedbus.agents.core.schemas.real_users import PROBLEMS, WITHHELD
from fedbus.data.wording import SHOWN_DIGEST, number_of, one_line
from fedbus.sites.records.audit import SENT_LOG, NoteKind
from fedbus.sites.records.budget import Ledger
from fedbus.sites.statistics.studies.numbering import numbered

_NOTES: dict[NoteKind, str] = {
    "asked": "{study}: asked by {by} (content {digest})",
    "approved": "{study}: approved by {by} (content {digest})",
    "refused": "{study}: refused by {by} (content {digest})",
    "ended": "{study}: ended",
    "asks": "{by} has set the site to ask before each study",
    "does_not_ask": "{by} has set the site to take part without asking",
    "budget": "{by} has set the privacy budget for each row",
    "protections": "{by} has started the site with these protections, which its folder remembers",
    "grouped": "{study}: put new photos into groups, in which they stay",
    "held_back": "held back its data",
    "released": "stopped holding back its data",
}
_ROUTINE_FRAMES = ("ready", "progress", "upload.commit")
"""Frames that only ask for a task, or belong to an update that has a line of its own."""


def audit_lines(folder: Path) -> Iterator[str]:
    """Yield what a site was asked, has decided and has sent, oldest first."""
    with (folder / SENT_LOG).open(encoding="utf-8", errors="replace") as lines:
        for number, line in enumerate(lines, 1):
            if not line.strip():
                continue
            try:
                yield from map(one_line, _entry_lines(json.loads(line)))
            except ValueError, KeyError, TypeError, AttributeError:
                yield f"line {number} of {SENT_LOG} is damaged, or from a later version of fedbus"
    if ledger := Ledger.of_site(folder):
        yield from ledger.in_words()


def _entry_lines(entry: dict[str, Any]) -> list[str]:
    """Return an entry in words, or no line for a routine one."""
    if "note" in entry:
        text = _NOTES[entry["note"]].format_map(entry | {"digest": entry["digest"][:SHOWN_DIGEST]})
    elif entry["to"] == "/ws":
        text = _frame_text(entry)
    else:
        text = _message_text(entry["to"], entry["message"])
    if not text:
        return []
    time = datetime.fromisoformat(entry["time"])
    return [f"{time:%Y-%m-%d %H:%M:%S} UTC  {text}", *(f"    {line}" for line in entry.get("lines", ()))]


def _message_text(path: str, message: dict[str, Any]) -> str:
    """Describe an HTTP request. Like the functions below, return an empty text for one that auditors need not see."""
    match path:
        case "/site/summary":
            names = ", ".join(column["name"] for column in message.get("columns", ()))
            return f"sent the summary of its data (columns: {names or 'none'})"
        case "/site/status":
            state = WITHHELD[message["withheld"]] if message.get("withheld") else "is not withheld"
            budget = f", and that ε = {message['budget']['left']:g} is left" if message.get("budget") else ""
            return f"told the coordinator that the summary {state}{budget}"
        case "/site/joined" if message.get("problem"):
            return f"{message['run']}: told the coordinator that {PROBLEMS[message['problem']]}{_on_plan(message)}"
        case "/site/joined":
            counts = f", and sent its number of examples ({message['examples']:,})" if message.get("examples") else ""
            return f"{message['run']}: joined{counts}{_on_plan(message)}"
        case "/site/rounds":
            return f"{message['run']}: requested a round"
        case "/site/evaluations":
            return _scores_text(message["event"])
    return f"sent a message to {path}"


def _on_plan(joined: dict[str, Any]) -> str:
    """Describe the remarks of a join on the analyses of a plan."""
    answer = joined.get("fit") or {}
    remarks = [remark for remark in answer.get("remarks", ()) if remark.get("analyses")]
    obstacles = [remark for remark in remarks if remark["kind"] in OBSTACLES]
    withheld = [index for remark in obstacles for index in remark["analyses"]]
    subjects = dict.fromkeys(remark["column"] for remark in remarks if remark.get("column"))
    text = f"; withholds {numbered(withheld)}" if withheld else ""
    return f"{text}; sent remarks on {', '.join(map(repr, subjects))}" if subjects else text


def _scores_text(event: dict[str, Any]) -> str:
    if event.get("problem") == "last_only":
        # A site with a privacy budget scores only the last model, so its other evaluations are empty.
        return ""
    if event.get("problem"):
        what = f"no scores, because {PROBLEMS[event['problem']]}"
    elif counts := event.get("side_by_side"):
        what = f"the {counts['measure']} of three models on {number_of(counts['photos'], 'photos')}"
    else:
        what = f"scores on {number_of(event.get('examples') or 0, 'examples')}"
    description = "; sent each column's counts, mean and standard deviation" if event.get("description") else ""
    return f"{event['run']}: round {event['round']}: sent {what}{description}"


def _frame_text(entry: dict[str, Any]) -> str:
    """Describe a frame of the WebSocket. That of an update is recognised by its SHA-256."""
    message = entry["message"]
    if "sha256" in message:
        task = f"{entry['run']}: round {entry['round']}: " if "run" in entry else ""
        return f"{task}sent an update of {message['size']:,} bytes (SHA-256 {message['sha256'][:SHOWN_DIGEST]})"
    match message["type"]:
        case "hello":
            return f"connected as {message['client']}"
        case "leave":
            return "disconnected"
        case "task.failed":
            return f"returned a task, because {message['reason']}"
    return "" if message["type"] in _ROUTINE_FRAMES else f"sent the message {message['type']}"
