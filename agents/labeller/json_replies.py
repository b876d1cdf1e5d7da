"""Find the class of each image in the text that a vision model returns.

The prompt asks for ``{"image_1": "cat"}``, whose names are the ``keys`` here. Servers that do not enforce the JSON
schema also return lists, nested objects, or prose around the JSON. Each reply costs money, so these forms count too.
"""

from __future__ import annotations

import contextlib
import json
import re
from collections.abc import Iterable, Iterator, Sequence
from typing import Any

_VALUE = re.compile(r"[{\[]")
_MAX_VALUES = 50
_MAX_DEPTH = 4
"""Limits for the search in a reply: opening brackets that are tried, and levels of a JSON value. They bound the
time."""
_CLASS_KEYS = frozenset({"class", "class_name", "label", "category", "answer", "prediction"})
_SCHEMA_KEYS = frozenset({"$ref", "type", "enum"})


def json_values(text: str) -> Iterator[Any]:
    """Yield the JSON objects and lists in a text. Give up after ``_MAX_VALUES`` opening brackets."""
    with contextlib.suppress(ValueError, RecursionError):
        if isinstance(inner := json.loads(text), str):
            # JSON that was encoded twice.
            yield from json_values(inner)
            return
    decoder = json.JSONDecoder()
    position = 0
    for _ in range(_MAX_VALUES):
        begin = _VALUE.search(text, position)
        if begin is None:
            return
        try:
            value, position = decoder.raw_decode(text, begin.start())
        except ValueError, RecursionError:
            position = begin.end()
        else:
            yield value


def labels_in_json(values: Sequence[Any], keys: Sequence[str]) -> list[str] | None:
    """Return the raw labels in JSON values, by key or as a list in the order of the keys. None if one is missing."""
    by_key: dict[str, str] = {}
    level = list(values)
    for _ in range(_MAX_DEPTH):
        for value in level:
            for key, raw_label in _named(value, keys):
                if (text := _text(raw_label)) is not None:
                    by_key.setdefault(key, text)
        level = [inner for value in level for inner in _inside(value)]
    if by_key.keys() == set(keys):
        return [by_key[key] for key in keys]
    # Raw labels are matched by their order only if nothing is ambiguous: there is one value, and it names no image.
    if by_key or len(values) > 1:
        return None
    (value,) = values
    if len(keys) == 1 and isinstance(value, dict) and value.keys() & _CLASS_KEYS and (text := _text(value)):
        # A reply about the only image need not name it: ``{"class": "cat"}``.
        return [text]
    return _listed_labels(value, len(keys))


def _listed_labels(value: Any, count: int) -> list[str] | None:
    """Return the raw labels in a list of this length, which may be wrapped as in ``{"labels": [...]}``."""
    while isinstance(value, dict) and len(value) == 1:
        (value,) = value.values()
    if not isinstance(value, list) or len(value) != count:
        return None
    texts = [text for text in map(_text, value) if text is not None]
    return texts if len(texts) == count else None


def _named(value: Any, keys: Sequence[str]) -> Iterator[tuple[str, Any]]:
    """Yield the keys and raw labels in ``{"image_1": "cat"}`` or ``{"image": "image_1", "label": "cat"}``."""
    if not isinstance(value, dict):
        return
    for name, content in value.items():
        if (key := _as_key(name)) in keys:
            yield key, content
        elif (key := _as_key(content)) in keys:
            rest = {other: raw_label for other, raw_label in value.items() if other != name}
            yield key, rest


def _as_key(name: Any) -> str:
    """Return the key that a name stands for: ``Image 1`` and ``image-1`` become ``image_1``."""
    return re.sub(r"^image[ _-]?(?=[0-9]+$)", "image_", name.strip().casefold()) if isinstance(name, str) else ""


def _text(value: Any) -> str | None:
    """Return the class name in the JSON for one image, or None.

    The JSON is a text, a list with one text, or an object. An object's class name is its only value, or the value with
    a key such as ``label``. An object that repeats the JSON schema has no class name.
    """
    if isinstance(value, dict):
        names = list(value.values())
        if len(names) > 1:
            names = [item for name, item in value.items() if name in _CLASS_KEYS]
        value = names[0] if len(names) == 1 and not value.keys() & _SCHEMA_KEYS else None
    elif isinstance(value, list) and len(value) == 1:
        (value,) = value
    # JSON can contain half of a surrogate pair, which UTF-8 cannot. It becomes a question mark.
    return value.encode("utf-8", "replace").decode() if isinstance(value, str) else None


def _inside(value: Any) -> Iterable[Any]:
    if isinstance(value, dict):
        return value.values()
    return value if isinstance(value, list) else ()
