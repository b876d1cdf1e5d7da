"""Convert texts into examples: separate texts to classify, or windows for a language model.

A window is a fixed number of consecutive tokens, and its label is the token that follows it. Windows are cut from
`Texts`, which maps each user, such as an author, to one running text. Each example gets an `ImageEntry` in the
dataset's manifest: despite its name, this class describes examples of any kind.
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

    `rows` name where each text comes from, such as "train.csv row 7". `classes` are the class names in their order, if
    the source has one. `origin` is the table that the texts were read from, if any, for the checks of the data.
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
        entries.append(ImageEntry(id=rows[index], source=rows[index], label=source.labels[index], user=owner))
    skipped = tuple(SkippedEntry(source=rows[index], reason="the text is empty") for index in empty)
    origin = source.origin and source.origin.at(kept)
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
    values = [np.empty((0, tokens), np.int32)]
    entries = []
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
    labelled = [row for row, label in enumerate(labels) if label is not None]
    rows = [row for row in labelled if texts[row] is not None]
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
    """Return the windows for training, followed by the held-out windows if there are any.

    `texts` has the texts for training, and may have separate ones for evaluation. If `splitter.share` is set, that
    fraction of the training texts is held out instead.
    """
    tokenizer = open_tokenizer(options.tokenizer)
    tokens = options.tokens or DEFAULT_TOKENS
    stride = options.stride or max(1, tokens // 8)
    if splitter.share is not None:
        texts = _hold_out(texts[0], splitter.share, splitter, tokenizer, tokens)
    return [windows(text, tokenizer, tokens=tokens, stride=stride) for text in texts]


def _hold_out(texts: Texts, share: float, splitter: Splitter, tokenizer: Tokenizer, tokens: int) -> tuple[Texts, Texts]:
    """Return texts for training and held-out ones: those of whole users if possible, or else the end of each text."""
    sizes = {}
    # A user's size is the number of positions at which a window can begin.
    # A single text has no users to choose from, and need not be encoded for it.
    if len(texts) > 1:
        sizes = {user: len(tokenizer.encode(text)) - tokens for user, text in texts.items()}
    if splitter.latest not in (None, ROW):
        raise TextError("running text has no column of times", hint=f"--latest {ROW} holds out the end of each text")
    if splitter.latest:
        # `--latest row` asks for the ends of the texts, so the splitter gets no users to choose from.
        sizes = {}
    # The splitter counts each user's examples by class. Here, all have the class None.
    held_users = splitter.held_out_users({user: Counter({None: size}) for user, size in sizes.items() if size > 0})
    if not held_users:
        return hold_out_ends(texts, share)
    training = {user: text for user, text in texts.items() if user not in held_users}
    held_out = {user: text for user, text in texts.items() if user in held_users}
    return training, held_out


def without_labels(texts: LabelledTexts) -> Texts:
    """Join texts into running texts for a language model: one for each user, or without users, for each file."""
    files = [re.sub(r" ?\brow \d+$", "", row) for row in texts.rows]
    return join_texts(texts.texts, [user or file for user, file in zip(texts.users, files, strict=True)])


def classified_parts(sources: Sequence[LabelledTexts], options: SourceOptions, note: Note) -> list[Examples]:
    """Return the tokens of each source's texts. The default length is enough for most texts of the first source."""
    if not sources:
        return []
    tokenizer = open_tokenizer(options.tokenizer)
    tokens = options.tokens or usual_length(sources[0].texts, tokenizer)
    parts = [texts_to_classify(source, tokenizer, tokens=tokens) for source in sources]
    unpadded = sum(int((part.values[:, -1] != PADDING).sum()) for part in parts)
    if unpadded:
        remedy = f"to keep more, add --tokens with a number above {tokens}"
        note(f"a text has at most {tokens} tokens; {count_of(unpadded, 'text')} may be cut; {remedy}")
    return parts
