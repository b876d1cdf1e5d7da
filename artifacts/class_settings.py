"""Name a model's classes in the format of Hugging Face's `config.json`. A class's id is the index of its logit."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from fedbus.artifacts.errors import ExportError
from fedbus.data.class_names import check_name_lengths, make_unique
from fedbus.data.wording import some_of


def class_settings(classes: Sequence[str]) -> dict[str, Any]:
    """Return the entries of a Hugging Face configuration that name its classes."""
    return {"id2label": dict(enumerate(classes)), "label2id": {name: index for index, name in enumerate(classes)}}


def head_classes(classes: Sequence[str]) -> tuple[str, ...]:
    """Return the classes of a new head. The class id is added to names that occur more than once.

    Raises:
        ExportError: there are fewer than two classes, or a name is empty.
        ClassNamesError: a name is too long.
    """
    if len(classes) < 2 or not all(name.strip() for name in classes):
        raise ExportError(
            f"a head needs two or more class names, none of them empty, but got {some_of(classes) or 'none'}"
        )
    return check_name_lengths(make_unique(classes))
