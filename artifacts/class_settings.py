"""Name a model's classes in the format of Hugging Face's `config.json`. A class's id is the index of its logit."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any


def class_settings(classes: Sequence[str]) -> dict[str, Any]:
    """Return the entries of a Hugging Face configuration that name its classes."""
    return {"id2label": dict(enumerate(classes)), "label2id": {name: index for index, name in enumerate(classes)}}
