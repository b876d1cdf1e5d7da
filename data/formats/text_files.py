"""Read text files as one running text for each user, on which a language model can train."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Mapping, Sequence
from pathlib import Path

from fedbus.data.encodings import ENCODING_HINT, decode
from fedbus.data.errors import TextError, reading
from fedbus.data.file_access import listable_files
from fedbus.data.formats.chats import chat_speeches
from fedbus.data.formats.plays import Speech, play_speeches
from fedbus.data.wording import Note, number_of, printable

Texts = Mapping[str, str]
"""Text by user. Text without a known user has the key ""."""


def read_texts(
    source: Path,
    *,
    speaker: str | None = None,
    leave_out: Path | None = None,
    encoding: str | None = None,
    note: Note = lambda sentence: None,
) -> Texts:
    """Read a text file, or all files below a folder except those below `leave_out`, and return the text of each user.

    `speaker` is the value of `--user-pattern`, and decides who the users are:

    - `None`: the persons in files that are recognised as chats. Each other file is one user.
    - An empty string: each file is one user, even a chat.
    - A regular expression: the speakers of a play. A line that it matches names the speaker of the lines below it. The
      name is the first group, or all that matches. Text above the first such line belongs to the file's own user.

    If names have lines of their own, `speaker` must match the whole line. Otherwise, it matches at the beginning of a
    line, and the rest of this line is said by the speaker. If the speeches are paragraphs, a line inside one names a
    speaker only if it is in capitals, or also begins a paragraph.

    `encoding` is the encoding of the files. By default, it is found out, and `note` is called if it is a guess.

    Raises TextError if a file is not text, or if the expression is invalid or matches no line.
    """
    speaker_pattern = user_pattern(speaker) if speaker else None
    files = [source]
    if source.is_dir():
        files = list(listable_files(source, leave_out=leave_out, note=note))
    contents: dict[Path, str] = {}
    for file in files:
        with reading(file, TextError, OSError, ValueError, LookupError, hint=ENCODING_HINT):
            contents[file], guess = decode(file.read_bytes(), encoding)
        if guess:
            note(f"{file} {guess}")

    speeches: dict[Path, list[Speech]] = {}
    if speaker_pattern is not None:
        speeches = play_speeches(contents, speaker_pattern, note)
    elif speaker is None:
        speeches = _chats_among(contents, note)

    texts = []
    users = []
    for file, text in contents.items():
        file_name = printable(file.relative_to(source).as_posix() if source.is_dir() else file.name)
        # A file without speakers is one speech with an empty name.
        for name, speech in speeches.get(file, [("", text)]):
            texts.append(speech)
            users.append(name or file_name)
    return join_texts(texts, users)


def _chats_among(contents: Mapping[Path, str], note: Note) -> dict[Path, list[Speech]]:
    """Return the messages of those files that are chats."""
    chats = {}
    for file, text in contents.items():
        if messages := chat_speeches(text):
            chats[file] = messages
    persons = {name for messages in chats.values() for name, _ in messages}
    if persons:
        note(
            f"found {number_of(len(chats), 'chats')} of {len(persons)} persons, who are the users; dates and "
            "placeholders of media are left out; to keep the text as it is, add --user-pattern ''"
        )
    return chats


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
