"""Read text files by user: each file, each person of a chat (WhatsApp, IRC), or each speaker of a play."""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Mapping, Sequence
from itertools import islice, pairwise
from pathlib import Path

from fedbus.data.encodings import ENCODING_HINT, decode
from fedbus.data.errors import TextError, reading
from fedbus.data.file_access import files_below
from fedbus.data.wording import Note, count_of, printable, some_of

_Speech = tuple[str, str]
"""The name of a person, and what this person says. Text without a known person has the name ""."""
_PEEKED_LINES = 200
"""Lines that show whether a text is a chat."""
_BLANK = "[ \u00a0\u202f]"
_DATE = r"\d{1,4}[./-]\d{1,2}[./-]\d{1,4}\.?"
_TIME = rf"\d{{1,2}}[:.]\d\d(?:[:.]\d\d)?(?:{_BLANK}?[AaPp]\.?{_BLANK}?[Mm]\.?)?"
_STAMP = rf"{_DATE},?{_BLANK}(?:(?:à|às|at|um){_BLANK})?{_TIME}"
_WHATSAPP = re.compile(
    # Phones of Apple write brackets, and others a dash. Some lines begin with an invisible mark.
    rf"\u200e?(?:\[{_STAMP}\]|{_STAMP}{_BLANK}[-–]){_BLANK}(?:(?P<name>[^:]{{1,60}}):(?:{_BLANK}|$))?(?P<text>.*)"
)
_IRC = re.compile(rf"(?:\[?(?:{_DATE}[ T])?{_TIME}\]?\s+)?<[ @+%&~]?(?P<name>[^\s<>/]{{1,60}})>\s+(?P<text>.*)")
_MEDIA_MARK = re.compile(r"\u200e?<[^<>]{3,60}>|\u200e.{1,60}")
"""Stands for a photo or another file, such as `<Media omitted>`, in the language of the phone."""
Texts = Mapping[str, str]
"""Text by user. Text without a known user has the key ""."""
_SHOWN_LENGTH = 80
"""Maximum characters of a line in a message."""
_WHOLE_LINE_SHARE = 0.1
"""Smallest share of whole lines among those that begin with the name of a speaker, if names have lines of their own.

In plays with names before the speech, a few are followed by a line break.
"""
_PARAGRAPH_SHARE = 0.95
"""Smallest share of paragraphs that begin with a speaker in a play whose speeches are paragraphs."""
_NAME_WORDS = 4
"""Longer names, in words, look like sentences."""
_SENTENCE_SHARE = 0.1
"""Share of speakers that look like sentences and speak once, above which the pattern is probably too wide."""


def is_chat(text: str) -> bool:
    """Return whether a text begins as a chat of at least two persons."""
    return _pattern(text) is not None


def _chat_speeches(text: str) -> list[_Speech] | None:
    """Return the messages of a chat with their persons, or None for other texts.

    Dates, notes of the program and placeholders of photos are left out.
    """
    pattern = _pattern(text)
    if pattern is None:
        return None
    speeches: list[tuple[str, list[str]]] = []
    for line in text.splitlines():
        if match := pattern.match(line):
            speeches.append((match["name"] or "", [] if _MEDIA_MARK.fullmatch(match["text"]) else [match["text"]]))
        elif speeches and pattern is _WHATSAPP:
            # Messages can have several lines. In IRC, such lines say who comes and goes.
            speeches[-1][1].append(line)
    return [(name.strip(), "\n".join(lines)) for name, lines in speeches if name and any(lines)]


def _pattern(text: str) -> re.Pattern[str] | None:
    """Return the pattern of a message if most messages at the beginning of a text have it, or else None."""
    lines = list(islice((line for line in text[: _PEEKED_LINES * 1_000].splitlines() if line.strip()), _PEEKED_LINES))
    for pattern in (_WHATSAPP, _IRC):
        found = [match for line in lines if (match := pattern.match(line))]
        if len({match["name"] for match in found} - {None}) < 2:
            continue
        # A message of WhatsApp can have many lines, but the first line always begins with a date.
        if pattern is _WHATSAPP and pattern.match(lines[0]):
            return pattern
        # HTML has end tags.
        if pattern is _IRC and 2 * len(found) > len(lines) and "</" not in text:
            return pattern
    return None


def read_texts(
    source: Path,
    *,
    speaker: str | None = None,
    leave_out: Path | None = None,
    encoding: str | None = None,
    note: Note = lambda sentence: None,
) -> Texts:
    """Read a text file, or all files below a folder except those below `leave_out`. Each file is one user.

    The persons of a chat are the users instead, unless `speaker` is empty. With a `speaker`, so are the speakers of a
    play. It is a regular expression. A line that it matches names the speaker of the lines below it. The name is the
    first group, or all that matches. Text above the first such line of a file belongs to a user with the file's name.

    If names have lines of their own, `speaker` must match the whole line. Otherwise, it matches at the beginning of a
    line, and the rest of this line is said by the speaker. If the speeches are paragraphs, a line inside one names a
    speaker only if it is in capitals, or also begins a paragraph.

    `encoding` is the encoding of the files. By default, it is found out, and `note` is called if it is a guess.

    Raises TextError if a file is not text, or if the expression is invalid or matches no line.
    """
    speaker_pattern = user_pattern(speaker) if speaker else None
    files = [entry.path for entry in files_below(source, leave_out=leave_out)] if source.is_dir() else [source]
    contents: dict[Path, str] = {}
    for file in files:
        with reading(file, TextError, OSError, ValueError, LookupError, hint=ENCODING_HINT):
            contents[file], guess = decode(file.read_bytes(), encoding)
        if guess:
            note(f"{file} {guess}")
    speeches: dict[Path, list[_Speech]] = {}
    if speaker_pattern is not None:
        speeches = _speeches(contents, speaker_pattern, note)
    elif speaker is None:
        speeches = {file: chat for file, text in contents.items() if (chat := _chat_speeches(text))}
        if persons := {name for chat in speeches.values() for name, _ in chat}:
            note(
                f"found {count_of(len(speeches), 'chat')} of {len(persons)} persons, who are the users; dates and "
                "placeholders of media are left out; to keep the text as it is, add --user-pattern ''"
            )
    texts, users = [], []
    for file, text in contents.items():
        file_name = printable(file.relative_to(source).as_posix() if source.is_dir() else file.name)
        for name, speech in speeches.get(file, [("", text)]):
            texts.append(speech)
            users.append(name or file_name)
    if speaker and not any(name for found in speeches.values() for name, _ in found):
        first_line = next((line for text in contents.values() for line in text.splitlines() if line.strip()), "")
        raise TextError(
            f"--user-pattern {speaker!r} matches at the beginning of no line with text on or below it; "
            f"the first line is {first_line[:_SHOWN_LENGTH]!r}",
            hint="for example, '(.+):' matches 'ROMEO:' above or before his speech",
        )
    return join_texts(texts, users)


def join_texts(texts: Sequence[str | None], users: Sequence[str | None]) -> Texts:
    """Join the texts of each user, separated by line breaks."""
    by_user: defaultdict[str, list[str]] = defaultdict(list)
    for text, user in zip(texts, users, strict=True):
        by_user[user or ""].append(text or "")
    return {user: "\n".join(parts) for user, parts in by_user.items()}


def user_pattern(speaker: str) -> re.Pattern[str]:
    """Compile the value of `--user-pattern`, or raise TextError."""
    try:
        return re.compile(speaker)
    except re.error as error:
        raise TextError(f"--user-pattern {speaker!r} is not a valid regular expression: {error}") from error


def _speeches(contents: Mapping[Path, str], speaker: re.Pattern[str], note: Note) -> dict[Path, list[_Speech]]:
    """Split texts at the names of speakers. Return each speaker with the text that follows."""
    lines = [line for text in contents.values() for line in text.splitlines()]
    whole = [match for line in lines if (match := speaker.fullmatch(line))]
    beginnings = sum(speaker.match(line) is not None for line in lines)
    find = speaker.fullmatch if len(whole) >= _WHOLE_LINE_SHARE * beginnings else speaker.match
    said = [match for match in whole if speaker.groups and match[1] and re.search(r"\w", match[0][match.end(1) :])]
    if find == speaker.fullmatch and 2 * len(said) > len(whole):
        note(
            f"--user-pattern also matches what is said behind the name on {count_of(len(said), 'line')}, which is left "
            "out; to keep it, end the pattern behind the name"
        )
    spoken = _inside_speeches(contents.values(), speaker) if find == speaker.fullmatch else set()
    if spoken:
        note(
            f"--user-pattern also matches {count_of(len(spoken), 'line')} inside paragraphs, such as "
            f"{min(spoken)[:_SHOWN_LENGTH]!r}; such a line stays speech, unless you put an empty line above it"
        )
    speeches = {file: _speeches_in(text, find, spoken) for file, text in contents.items()}
    turns = Counter(name for found in speeches.values() for name, _ in found if name)
    sentences = [
        name[:_SHOWN_LENGTH] for name, count in turns.items() if count == 1 and len(name.split()) > _NAME_WORDS
    ]
    if len(sentences) > _SENTENCE_SHARE * len(turns):
        note(
            f"the names of {len(sentences):,} of {count_of(len(turns), 'user')} look like sentences and occur once: "
            f"{some_of(sentences, 2)}; for names in capitals, use a narrower --user-pattern, such as '([A-Z ]+):'"
        )
    return speeches


def _inside_speeches(texts: Collection[str], speaker: re.Pattern[str]) -> set[str]:
    """Return the lines that match but are speech, such as `Hear me:`, if the speeches of a play are paragraphs."""
    first, inner = list[str](), list[str]()
    for text in texts:
        for above, line in pairwise(["", *text.splitlines()]):
            if line.strip():
                (inner if above.strip() else first).append(line)
    names, others = [*filter(speaker.fullmatch, first)], [*filter(speaker.fullmatch, inner)]
    if len(names) < _PARAGRAPH_SHARE * len(first) or len(names) <= 2 * len(others):
        return set()
    return {line for line in others if not line.isupper()}.difference(names)


def _speeches_in(text: str, find: Callable[[str], re.Match[str] | None], spoken: Collection[str]) -> list[_Speech]:
    parts: list[tuple[str, list[str]]] = [("", [])]
    for line in text.splitlines():
        if line not in spoken and (match := find(line)):
            name = match[1] if match.re.groups and match[1] else match[0]
            rest = line[match.end() :].strip()
            parts.append((name, [rest] if rest else []))
        else:
            parts[-1][1].append(line)
    return [(name, "\n".join(lines)) for name, lines in parts if any(lines)]
