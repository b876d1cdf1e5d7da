"""Prepare separate texts, such as messages: take them from a table's column, and tokenise them for a classifier."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass, field

from fedbus.data.dataset import MAX_ID, ExampleEntry, SkippedEntry
from fedbus.data.errors import TableError, TextError
from fedbus.data.examples import Examples
from fedbus.data.formats.text_files import Texts, join_texts
from fedbus.data.preparing.options import SourceOptions
from fedbus.data.tables.origin import Origin
from fedbus.data.tables.table import Table
from fedbus.data.tokens import PADDING, Tokenizer, open_tokenizer, usual_length
from fedbus.data.wording import Note, number_of


@dataclass(frozen=True)
class LabelledTexts:
    """Texts to classify, with the class and the user of each, and the name of its row.

    `rows` name where each text comes from, such as "train.csv row 7". `classes` are the class names in their order, if
    the source has one.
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
    texts = source.texts
    rows = source.rows
    kept = []
    empty = []
    for index, text in enumerate(texts):
        if text and not text.isspace():
            kept.append(index)
        else:
            empty.append(index)
    if not kept:
        raise TextError("all texts are empty", hint="choose another column: --text")
    # Tables can contain halves of surrogate pairs, which are not valid UTF-8.
    chosen = [texts[index].encode("utf-8", "replace").decode() for index in kept]
    values = tokenizer.encode_texts(chosen, tokens)
    entries = []
    for index in kept:
        user = source.users[index]
        owner = user[:MAX_ID] if user else None
        entries.append(ExampleEntry(id=rows[index], source=rows[index], label=source.labels[index], user=owner))
    skipped = tuple(SkippedEntry(source=rows[index], reason="the text is empty") for index in empty)
    origin = source.origin and source.origin.at(kept)
    return Examples(values, entries, source.classes, skipped=skipped, vocabulary=len(tokenizer.classes), origin=origin)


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
    """Return the texts that have a label, from the column named `text`. Raise TableError if no text has one."""
    texts = table.texts(text, "--text")
    labelled = [row for row, label in enumerate(labels) if label is not None]
    rows = [row for row in labelled if texts[row] is not None]
    if not rows:
        raise TableError(f"{table.source} has no text with a label", hint="see --label and --text")
    if len(rows) < len(texts):
        note(f"skipped {number_of(len(texts) - len(rows), 'rows')} without a text or a label")
    return LabelledTexts(
        [texts[row] or "" for row in rows],
        [labels[row] or "" for row in rows],
        [users[row] for row in rows],
        [table.row(row) for row in rows],
        classes,
        origin=origin and origin.at(rows),
    )


def without_labels(texts: LabelledTexts) -> Texts:
    """Join texts into running texts for a language model: one for each user, or without users, for each file."""
    files = [re.sub(r" ?\brow \d+$", "", row) for row in texts.rows]
    return join_texts(texts.texts, [user or file for user, file in zip(texts.users, files, strict=True)])


def classified_parts(sources: Sequence[LabelledTexts], options: SourceOptions, note: Note) -> list[Examples]:
    """Return the tokens of each source's texts. The default length is enough for most texts of the first source."""
    tokenizer = open_tokenizer(options.tokenizer)
    tokens = options.tokens or usual_length(sources[0].texts, tokenizer)
    parts = [texts_to_classify(source, tokenizer, tokens=tokens) for source in sources]
    # A text that fills its last position may have been longer.
    unpadded = sum(int((part.values[:, -1] != PADDING).sum()) for part in parts)
    if unpadded:
        remedy = f"to keep more, add --tokens with a number above {tokens}"
        note(f"a text has at most {tokens} tokens; {number_of(unpadded, 'texts')} may be cut; {remedy}")
    return parts
