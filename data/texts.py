"""Convert text into examples for language models: windows of tokens, each labelled with the token that follows."""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Mapping, Sequence
from functools import partial
from itertools import pairwise
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from fedbus.bus.process.installation import install_command
from fedbus.data.chats import Speech, speeches_in
from fedbus.data.dataset import MAX_ID, ImageEntry
from fedbus.data.encodings import decode, read_text
from fedbus.data.errors import SourceMissingError, TextError
from fedbus.data.examples import Examples
from fedbus.data.files import AS_UTF8, files_below, printable, some_of
from fedbus.data.source_options import Note
from fedbus.data.tables.marks import count_of
from fedbus.data.vocabulary_files import VOCABULARIES, converted_tokenizer, download_tokenizer

Texts = Mapping[str, str]
"""Text by user. Text without a known user has the key ""."""
PADDING = -1
"""Marks the positions after the end of a short text to classify. Each model has its own token for them."""
BYTES = tuple(chr(byte) if 0x20 < byte < 0x7F else f"\\x{byte:02x}" for byte in range(256))
"""Classes of the byte tokenizer: visible ASCII characters, and escapes such as `\\x0a` for all other bytes."""
_PEEK_BYTES = 4096
"""Bytes that are read to find out whether a file is text."""
_SHOWN = 80
"""Maximum characters of a line in a message."""
_WHOLE_LINES = 0.1
"""Smallest share of whole lines among those that begin with the name of a speaker, if names have lines of their own.

In plays with names before the speech, a few are followed by a line break.
"""
_PARAGRAPHS = 0.95
"""Smallest share of paragraphs that begin with a speaker in a play whose speeches are paragraphs."""
_NAME_WORDS = 4
"""Longer names, in words, look like sentences."""
_SENTENCES = 0.1
"""Share of speakers that look like sentences and speak once, above which the pattern is probably too wide."""
TOKENIZER_NAME = "tokenizer.json"
"""File name of tokenizers on the Hugging Face hub."""
_HUB_NAME = re.compile(r"[\w.-]+/[\w.-]+")
"""Matches the name of a model on the hub, such as `sentence-transformers/all-MiniLM-L6-v2`."""
_REASON = 200
"""Maximum characters of the library's reason in a message."""
_BATCH = 1_000
"""Number of texts that are encoded at a time. The library uses all CPU cores for them."""


class Tokenizer(NamedTuple):
    """A tokenizer. `encode` returns the tokens of a text as int32 [n] indices into `classes`.

    The tokens are the classes of the examples of a language model, because it predicts the next token.

    `encode_texts` is for texts to classify. It takes texts and the length of the result, int32 [n, length]. Longer
    texts are cut, and shorter ones are followed by `PADDING`. The tokens include the special ones with which models
    such as BERT expect a text to begin and end.
    """

    classes: tuple[str, ...]
    encode: Callable[[str], NDArray[np.int32]]
    encode_texts: Callable[[Sequence[str], int], NDArray[np.int32]]


def open_tokenizer(source: Path | None = None) -> Tokenizer:
    """Load a tokenizer from a `tokenizer.json`, a folder that contains one, or a model on the Hugging Face hub.

    A source that does not exist and looks like `owner/name` is a model on the hub. Without a source, return a tokenizer
    whose tokens are the bytes of UTF-8.

    Raises TextError if the tokenizer cannot be read, and SourceMissingError without the library `tokenizers`.
    """
    if source is None:
        return Tokenizer(BYTES, lambda text: np.frombuffer(text.encode(), np.uint8).astype(np.int32), _encode_bytes)
    try:
        import tokenizers
    except ImportError as error:
        raise SourceMissingError(
            "reading a tokenizer.json needs the library tokenizers", hint=install_command("fedbus[export]")
        ) from error
    file = source / TOKENIZER_NAME if source.is_dir() else source
    is_on_hub = _HUB_NAME.fullmatch(source.as_posix()) and not source.exists() and source.suffix != ".json"
    try:
        if is_on_hub:
            file = download_tokenizer(source.as_posix())
        elif not file.exists() and any((source / name).is_file() for name in VOCABULARIES):
            file = converted_tokenizer(str(source))
        loaded = tokenizers.Tokenizer.from_str(read_text(file))
    except SourceMissingError:
        raise
    except Exception as error:
        # The library raises plain `Exception` for malformed files.
        raise TextError(
            f"cannot read the tokenizer {source}: {' '.join(str(error).split())[:_REASON]}",
            hint=f"use a {TOKENIZER_NAME}, or the name of a model on the Hugging Face hub",
        ) from error
    # Files often contain the length for which a model was trained. It must not cut the texts that windows are made of.
    loaded.no_truncation()
    loaded.no_padding()
    names = (loaded.id_to_token(id_) for id_ in range(max(loaded.get_vocab().values(), default=-1) + 1))
    return Tokenizer(
        tuple(f"unused {id_}" if name is None else name for id_, name in enumerate(names)),
        lambda text: np.array(loaded.encode(text, add_special_tokens=False).ids, np.int32),
        partial(_encode_texts, loaded),
    )


def _encode_bytes(texts: Sequence[str], length: int) -> NDArray[np.int32]:
    """Return the bytes of each text as int32 [n, length], cut or padded."""
    values = np.full((len(texts), length), PADDING, np.int32)
    for row, text in zip(values, texts, strict=True):
        ids = np.frombuffer(text.encode()[:length], np.uint8)
        row[: len(ids)] = ids
    return values


def _encode_texts(tokenizer: Any, texts: Sequence[str], length: int) -> NDArray[np.int32]:
    """Return the tokens of each text as int32 [n, length], cut or padded.

    Raises TextError if the special tokens leave no room for text.
    """
    special = tokenizer.num_special_tokens_to_add(is_pair=False)
    if length <= special:
        raise TextError(f"{length} tokens have no room for text beside {special} special tokens", hint="use --tokens")
    values = np.full((len(texts), length), PADDING, np.int32)
    tokenizer.enable_truncation(length)
    try:
        # Encodings need much more memory than their ids.
        for start in range(0, len(texts), _BATCH):
            encodings = tokenizer.encode_batch_fast(texts[start : start + _BATCH])
            for row, encoding in zip(values[start:], encodings, strict=False):
                row[: len(encoding.ids)] = encoding.ids
    finally:
        tokenizer.no_truncation()
    return values


def beginning(path: Path) -> bytes:
    """Return the first bytes of a file, enough to detect its format."""
    with path.open("rb") as stream:
        return stream.read(_PEEK_BYTES)


def is_text(path: Path) -> bool:
    """Return whether a file is not empty and begins with text in an encoding that can be recognised."""
    if not path.is_file():
        # Reading a pipe could block forever.
        return False
    try:
        return bool(decode(beginning(path)).text)
    except (OSError, ValueError):
        return False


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
    speaker_pattern = _compile(speaker) if speaker else None
    files = [entry.path for entry in files_below(source, leave_out=leave_out)] if source.is_dir() else [source]
    contents: dict[Path, str] = {}
    for file in files:
        try:
            contents[file], guess = decode(file.read_bytes(), encoding)
        except (OSError, ValueError, LookupError) as error:
            raise TextError(f"cannot read {file}: {error}", hint=AS_UTF8) from error
        if guess:
            note(f"{file} {guess}")
    speeches: dict[Path, list[Speech]] = {}
    if speaker_pattern is not None:
        speeches = _speeches(contents, speaker_pattern, note)
    elif speaker is None:
        speeches = {file: chat for file, text in contents.items() if (chat := speeches_in(text))}
        if persons := {name for chat in speeches.values() for name, _ in chat}:
            note(
                f"found {count_of(len(speeches), 'chat')} of {len(persons)} persons, who are the users; dates and "
                "placeholders of media are left out; to keep the text as it is, add --user-pattern ''"
            )
    texts: defaultdict[str, list[str]] = defaultdict(list)
    has_speaker = False
    for file, text in contents.items():
        file_name = printable(file.relative_to(source).as_posix() if source.is_dir() else file.name)
        for name, speech in speeches.get(file, [("", text)]):
            texts[name or file_name].append(speech)
            has_speaker = has_speaker or bool(name)
    if speaker and not has_speaker:
        first_line = next((line for text in contents.values() for line in text.splitlines() if line.strip()), "")
        raise TextError(
            f"--user-pattern {speaker!r} matches at the beginning of no line with text on or below it; "
            f"the first line is {first_line[:_SHOWN]!r}",
            hint="for example, '(.+):' matches 'ROMEO:' above or before his speech",
        )
    return {user: "\n".join(parts) for user, parts in texts.items()}


def joined(texts: Sequence[str | None], users: Sequence[str | None]) -> Texts:
    """Join the texts of each user, separated by line breaks."""
    by_user: defaultdict[str, list[str]] = defaultdict(list)
    for text, user in zip(texts, users, strict=True):
        by_user[user or ""].append(text or "")
    return {user: "\n".join(parts) for user, parts in by_user.items()}


def hold_out_ends(texts: Texts, share: float) -> tuple[Texts, Texts]:
    """Split off the last `share` of every text, so that no window spans both parts. Return beginnings and ends."""
    cuts = {user: round(len(text) * (1 - share)) for user, text in texts.items()}
    return {user: text[: cuts[user]] for user, text in texts.items()}, {
        user: text[cuts[user] :] for user, text in texts.items()
    }


def windows(texts: Texts, tokenizer: Tokenizer, *, tokens: int, stride: int) -> Examples:
    """Return windows int32 [n, tokens] that begin at every `stride`-th token. The label is the token after the window.

    Texts that are too short for a window are skipped. Raises TextError if all are too short.
    """
    values, entries = [np.empty((0, tokens), np.int32)], []
    for user, text in texts.items():
        ids = tokenizer.encode(text)
        if len(ids) <= tokens:
            continue
        with_next = np.lib.stride_tricks.sliding_window_view(ids, tokens + 1)[::stride]
        values.append(with_next[:, :-1])
        owner = user[:MAX_ID] or None
        for index, label in enumerate(with_next[:, -1].tolist()):
            source = f"{owner or 'text'} at {index * stride}"
            entries.append(ImageEntry(id=source[-MAX_ID:], source=source, label=tokenizer.classes[label], user=owner))
    if not entries:
        raise TextError(f"no text has more than {tokens} tokens", hint="use shorter windows: --tokens")
    return Examples(np.concatenate(values), entries, tokenizer.classes)


def _compile(speaker: str) -> re.Pattern[str]:
    try:
        return re.compile(speaker)
    except re.error as error:
        raise TextError(f"--user-pattern {speaker!r} is not a valid regular expression: {error}") from error


def _speeches(contents: Mapping[Path, str], speaker: re.Pattern[str], note: Note) -> dict[Path, list[Speech]]:
    """Split texts at the names of speakers. Return each speaker with the text that follows."""
    lines = [line for text in contents.values() for line in text.splitlines()]
    whole = [match for line in lines if (match := speaker.fullmatch(line))]
    beginnings = sum(speaker.match(line) is not None for line in lines)
    find = speaker.fullmatch if len(whole) >= _WHOLE_LINES * beginnings else speaker.match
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
            f"{min(spoken)[:_SHOWN]!r}; such a line stays speech, unless you put an empty line above it"
        )
    speeches = {file: _speeches_in(text, find, spoken) for file, text in contents.items()}
    turns = Counter(name for found in speeches.values() for name, _ in found if name)
    sentences = [name[:_SHOWN] for name, count in turns.items() if count == 1 and len(name.split()) > _NAME_WORDS]
    if len(sentences) > _SENTENCES * len(turns):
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
    if len(names) < _PARAGRAPHS * len(first) or len(names) <= 2 * len(others):
        return set()
    return {line for line in others if not line.isupper()}.difference(names)


def _speeches_in(text: str, find: Callable[[str], re.Match[str] | None], spoken: Collection[str]) -> list[Speech]:
    parts: list[tuple[str, list[str]]] = [("", [])]
    for line in text.splitlines():
        if line not in spoken and (match := find(line)):
            name = match[1] if match.re.groups and match[1] else match[0]
            rest = line[match.end() :].strip()
            parts.append((name, [rest] if rest else []))
        else:
            parts[-1][1].append(line)
    return [(name, "\n".join(lines)) for name, lines in parts if any(lines)]
