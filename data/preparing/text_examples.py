"""Convert texts into examples: separate texts to classify, or windows for a language model.

The label of a window is the token that follows it.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field

import numpy as np

from fedbus.data.dataset import MAX_ID, ImageEntry, SkippedEntry
from fedbus.data.errors import TableError, TextError
from fedbus.data.examples import Examples
from fedbus.data.formats.text_files import Texts, join_texts
from fedbus.data.preparing.options import DEFAULT_TOKENS, SourceOptions
from fedbus.data.splits import ROW, Splitter
from fedbus.data.tables.origin import Origin
from fedbus.data.tables.table import Table
from fedbus.data.tokens import PADDING, Tokenizer, open_tokenizer, usual_length
from fedbus.data.wording import Note, count_of


@dataclass(frozen=True)
class LabelledTexts:
    """Texts to classify, with the class and the user of each, and the name of its row.

    `classes` are the class names in their order, if the source has one.
    """

    texts: Sequence[str]
    labels: Sequence[str]
    users: Sequence[str | None]
    rows: Sequence[str]
    classes: tuple[str, ...] | None = None
    origin: Origin | None = field(default=None, compare=False, repr=False, kw_only=True)


def texts_to_classify(source: LabelledTexts, tokenizer: Tokenizer, *, tokens: int) -> Examples:
    """Return the texts as int32 [n, tokens], cut or padded at their end.

    Texts without a visible character are skipped. Raises TextError if there are no others.
    """
    texts, labels, users, rows = source.texts, source.labels, source.users, source.rows
    found = [index for index, text in enumerate(texts) if text and not text.isspace()]
    if not found:
        raise TextError("all texts are empty", hint="choose another column: --text")
    # Tables can contain halves of surrogate pairs, which are not valid UTF-8.
    chosen = [texts[index].encode("utf-8", "replace").decode() for index in found]
    values = tokenizer.encode_texts(chosen, tokens)
    entries = [
        ImageEntry(id=rows[index], source=rows[index], label=labels[index], user=(users[index] or "")[:MAX_ID] or None)
        for index in found
    ]
    empty = sorted(set(range(len(texts))).difference(found))
    skipped = tuple(SkippedEntry(source=rows[index], reason="the text is empty") for index in empty)
    origin = source.origin and source.origin.at(found)
    return Examples(values, entries, source.classes, skipped=skipped, vocabulary=len(tokenizer.classes), origin=origin)


def hold_out_ends(texts: Texts, share: float) -> tuple[Texts, Texts]:
    """Split off the last `share` of every text, so that no window spans both parts. Return beginnings and ends."""
    cuts = {user: round(len(text) * (1 - share)) for user, text in texts.items()}
    beginnings = {user: text[: cuts[user]] for user, text in texts.items()}
    return beginnings, {user: text[cuts[user] :] for user, text in texts.items()}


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


def texts_of(
    table: Table,
    text: str,
    labels: Sequence[str | None],
    users: Sequence[str | None],
    classes: tuple[str, ...] | None = None,
    *,
    note: Note,
    origin: Origin | None = None,
) -> LabelledTexts:
    """Return the texts of a column that have a label. Raise TableError if no text has one."""
    texts = table.texts(text, "--text")
    rows = [row for row, label in enumerate(labels) if label is not None and texts[row] is not None]
    if not rows:
        raise TableError(f"{table.source} has no text with a label", hint="see --label and --text")
    if len(rows) < len(texts):
        note(f"skipped {count_of(len(texts) - len(rows), 'row')} without a text or a label")
    return LabelledTexts(
        [texts[row] or "" for row in rows],
        [labels[row] or "" for row in rows],
        [users[row] for row in rows],
        [table.row(row) for row in rows],
        classes,
        origin=origin and origin.at(rows),
    )


def split_windows(texts: Sequence[Texts], options: SourceOptions, splitter: Splitter) -> list[Examples]:
    """Return windows of texts, of which a model learns to predict the next token."""
    tokenizer = open_tokenizer(options.tokenizer)
    tokens = options.tokens or DEFAULT_TOKENS
    stride = options.stride or max(1, tokens // 8)
    if splitter.share is not None:
        whole = texts[0]
        # A single text has no users to choose from, and need not be encoded for it.
        sizes = {user: len(tokenizer.encode(text)) - tokens for user, text in whole.items() if len(whole) > 1}
        if splitter.latest not in (None, ROW):
            raise TextError(
                "running text has no column of times", hint=f"--latest {ROW} holds out the end of each text"
            )
        sizes = {} if splitter.latest else sizes
        held = splitter.held_out_users({user: Counter({None: size}) for user, size in sizes.items() if size > 0})
        parts = [{user: text for user, text in whole.items() if (user in held) == is_held} for is_held in (False, True)]
        texts = parts if held else hold_out_ends(whole, splitter.share)
    return [windows(text, tokenizer, tokens=tokens, stride=stride) for text in texts]


def without_labels(texts: LabelledTexts) -> Texts:
    """Return the texts by user, or else by the file that the name of their row mentions."""
    files = [re.sub(r" ?\brow \d+$", "", row) for row in texts.rows]
    return join_texts(texts.texts, [user or file for user, file in zip(texts.users, files, strict=True)])


def classified_parts(sources: Sequence[LabelledTexts], options: SourceOptions, note: Note) -> list[Examples]:
    """Return texts to classify. By default, they are as long as most texts of the first source."""
    if not sources:
        return []
    tokenizer = open_tokenizer(options.tokenizer)
    tokens = options.tokens or usual_length(sources[0].texts, tokenizer)
    parts = [texts_to_classify(source, tokenizer, tokens=tokens) for source in sources]
    full = sum(int((part.values[:, -1] != PADDING).sum()) for part in parts)
    if full:
        remedy = f"to keep more, add --tokens with a number above {tokens}"
        note(f"a text has at most {tokens} tokens; {count_of(full, 'text')} may be cut; {remedy}")
    return parts
