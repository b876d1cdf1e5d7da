"""Split an exported chat of WhatsApp or a log of IRC into its messages, so that each person can become a user:

    31/12/2023, 23:59 - Anna: Happy new year
    [23:59] <anna> Happy new year

WhatsApp writes dates and times in the notation of the phone, so the patterns allow many.
"""

from __future__ import annotations

import re
from itertools import islice

_PEEKED_LINES = 200
"""Lines that show whether a text is a chat."""
_PEEKED_LENGTH = 1_000 * _PEEKED_LINES
"""Characters in which these lines are looked for, so that a long text need not be split."""
_BLANK = "[ \u00a0\u202f]"
_DATE = r"\d{1,4}[./-]\d{1,2}[./-]\d{1,4}\.?"
_TIME = rf"\d{{1,2}}[:.]\d\d(?:[:.]\d\d)?(?:{_BLANK}?[AaPp]\.?{_BLANK}?[Mm]\.?)?"
_STAMP = rf"{_DATE},?{_BLANK}(?:(?:à|às|at|um){_BLANK})?{_TIME}"
_WHATSAPP = re.compile(
    # iPhones put the date in brackets, and other phones a dash after it. Some lines begin with an invisible mark.
    rf"\u200e?(?:\[{_STAMP}\]|{_STAMP}{_BLANK}[-–]){_BLANK}(?:(?P<name>[^:]{{1,60}}):(?:{_BLANK}|$))?(?P<text>.*)"
)
_IRC = re.compile(rf"(?:\[?(?:{_DATE}[ T])?{_TIME}\]?\s+)?<[ @+%&~]?(?P<name>[^\s<>/]{{1,60}})>\s+(?P<text>.*)")
_MEDIA_MARK = re.compile(r"\u200e?<[^<>]{3,60}>|\u200e.{1,60}")
"""Stands for a photo or another file, such as `<Media omitted>`, in the language of the phone."""


def is_chat(text: str) -> bool:
    """Return whether a text begins as a chat of at least two persons."""
    return _pattern(text) is not None


def chat_speeches(text: str) -> list[tuple[str, str]]:
    """Return the person and the text of each message of a chat. Other texts have no messages.

    Dates, notes of the program and placeholders of photos are left out.
    """
    pattern = _pattern(text)
    if pattern is None:
        return []
    messages: list[tuple[str, list[str]]] = []
    # These are the lines of the latest message. `messages` holds the same list, so appending to it extends the message.
    lines: list[str] = []
    for line in text.splitlines():
        if match := pattern.match(line):
            lines = [] if _MEDIA_MARK.fullmatch(match["text"]) else [match["text"]]
            # Notices of WhatsApp itself, such as that somebody has joined, have no name.
            if match["name"]:
                messages.append((match["name"].strip(), lines))
        elif pattern is _WHATSAPP:
            # A line without a date continues the last message. In IRC, unmatched lines only report who comes and goes.
            lines.append(line)
    return [(name, "\n".join(lines)) for name, lines in messages if any(lines)]


def _pattern(text: str) -> re.Pattern[str] | None:
    """Return the pattern of WhatsApp or IRC if the text begins as such a chat of at least two persons, or else None."""
    filled_lines = filter(str.strip, text[:_PEEKED_LENGTH].splitlines())
    lines = list(islice(filled_lines, _PEEKED_LINES))
    for pattern in (_WHATSAPP, _IRC):
        messages = list(filter(None, map(pattern.match, lines)))
        persons = {message["name"] for message in messages} - {None}
        if len(persons) < 2:
            continue
        # A message of WhatsApp can have many lines, but the first line always begins with a date.
        if pattern is _WHATSAPP and pattern.match(lines[0]):
            return pattern
        # The tags of HTML look like names in IRC, but HTML also has end tags.
        if pattern is _IRC and 2 * len(messages) > len(lines) and "</" not in text:
            return pattern
    return None
