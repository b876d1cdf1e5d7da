"""Find the answer in a reply about one image that is not JSON, such as ``Image_1: Pineapple``.

Only the words that introduce an answer are removed. A class that a longer text mentions may be in the background, or
the first of a list that the model repeats, so it is not picked out.
"""

from __future__ import annotations

import re

_KEY = re.compile(r"^\W*image[ _-]?1[\s\"'*]*[:=]", re.IGNORECASE)
_INTRODUCTION = re.compile(
    r"^(?:i see|the (?:class|label|answer) is|(?:this is |it is )?an? (?:photo|picture|image) of)\b", re.IGNORECASE
)
_UNFINISHED = re.compile(r'\{|\[\s*"|<think>')
"""The start of JSON that could not be read, or of reasoning without an end."""


def label_in_text(text: str) -> str:
    """Return the answer in a reply, or an empty text if it has none."""
    _, _, raw_label = text.rpartition("</think>")
    if _UNFINISHED.search(raw_label):
        return ""
    raw_label = _KEY.sub("", raw_label).strip()
    return _INTRODUCTION.sub("", raw_label).strip()
