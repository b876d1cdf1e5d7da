"""Compute the first head of a text classifier from the features of its class names.

With this head, a text gets the class whose name is nearest, before any training. The features of all names have much in
common, for instance because names are short. So their mean is subtracted, and each class's weights point from there to
its name.
"""

from __future__ import annotations

import math
import re
from collections.abc import Sequence

import torch

_SCALE_PER_LOG_CLASS = 6.5
"""The scale of the logits is this number times the logarithm of the number of classes.

Training has to undo what misleading names, such as ham and spam, put into the head. That takes longer with a large
scale. A task with few classes is learned quickly even without names, so it gets a small scale.
"""
_MAX_SCALE = 20.0
"""The scale at which the probabilities of sentence encoders are about calibrated, if the names describe the classes."""
_SAME_FEATURES = 1e-4
"""Features that differ by less than this share of their length differ only by rounding."""


def are_codes(texts: Sequence[str]) -> bool:
    """Return whether names only number their classes, as `0, 1`, `A, B` and `label 0, label 1` do."""
    # Without digits and single letters, such names all consist of the same words, or of none.
    words = {tuple(_words_in(text)) for text in texts}
    return len(words) == 1


def _words_in(text: str) -> list[str]:
    parts = re.findall(r"(?:[a-z]|[^\x00-\x7f])+", text.casefold())
    return list(filter(_is_word, parts))


def _is_word(letters: str) -> bool:
    # One character is a word in Chinese, and so is an emoji.
    return len(letters) > 1 or not letters.isascii()


def head_from_names(features: torch.Tensor) -> dict[str, torch.Tensor] | None:
    """Return weight and bias of the head, given the features of the class names, [classes, d].

    The features of the texts to classify must have about the same Euclidean norm as those of the names.

    Return None if the encoder cannot tell the names apart, for instance because it knows none of their words.
    """
    length = features.norm(dim=1).mean()
    centre = features.mean(0)
    offsets = (features - centre) / length
    if offsets.norm(dim=1).max() < _SAME_FEATURES:
        return None
    directions = torch.nn.functional.normalize(offsets, eps=_SAME_FEATURES)
    scale = min(_MAX_SCALE, _SCALE_PER_LOG_CLASS * math.log(len(features)))
    # The logit of a class for the features x is scale * direction · (x - centre) / length.
    weight = directions * scale / length
    return {"weight": weight, "bias": -weight @ centre}
