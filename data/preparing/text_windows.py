"""Cut running text into windows, the examples of a language model."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence

import numpy as np

from fedbus.data.dataset import MAX_ID, ExampleEntry
from fedbus.data.errors import TextError
from fedbus.data.examples import Examples
from fedbus.data.formats.text_files import Texts
from fedbus.data.preparing.options import DEFAULT_TOKENS, SourceOptions
from fedbus.data.splits import ROW, Splitter
from fedbus.data.tokens import Tokenizer, open_tokenizer


def hold_out_ends(texts: Texts, share: float) -> tuple[Texts, Texts]:
    """Split off the last `share` of every text, so that no window spans both parts. Return beginnings and ends."""
    cuts = {user: round(len(text) * (1 - share)) for user, text in texts.items()}
    beginnings = {user: text[: cuts[user]] for user, text in texts.items()}
    return beginnings, {user: text[cuts[user] :] for user, text in texts.items()}


def windows(texts: Texts, tokenizer: Tokenizer, *, tokens: int, stride: int) -> Examples:
    """Return windows int32 [n, tokens] that begin at every `stride`-th token.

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
            entries.append(ExampleEntry(id=source[-MAX_ID:], source=source, label=tokenizer.classes[label], user=owner))
    if not entries:
        raise TextError(f"no text has more than {tokens} tokens", hint="use shorter windows: --tokens")
    return Examples(np.concatenate(values), entries, tokenizer.classes)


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
