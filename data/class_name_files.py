"""Read the names of a model's classes from a file that a person has written.

The position of a name in the file is the id of its class.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping, Sequence
from itertools import islice
from pathlib import Path

from fedbus.bus.schemas.values import MAX_CLASSES
from fedbus.data.class_names import check_name_lengths, make_unique
from fedbus.data.encodings import decode, read_limited
from fedbus.data.errors import ClassNamesError

MAX_LINES = 20 * MAX_CLASSES
"""Most lines with any text. A description can take several."""
_FILLED_LINE = re.compile(r"^(?!```)[^\S\n]*+\S.*", re.MULTILINE)
"""A line with text, except for the fence around a list that was copied from Markdown."""
_HINT = "write one class name per line, or a JSON list, or a JSON object from index to name"


def read_filled_lines(path: Path) -> str:
    """Return a file of classes without its empty lines. Raise as `decode` does, and ValueError if it is too long."""
    text = decode(read_limited(path)).text
    lines = [line[0] for line in islice(_FILLED_LINE.finditer(text), MAX_LINES + 1)]
    if len(lines) > MAX_LINES:
        raise ValueError(f"it has more than {MAX_LINES:,} lines, and the maximum is {MAX_CLASSES:,} classes")
    return "\n".join(lines)


def _is_table(lines: Sequence[str]) -> bool:
    """Return whether a delimiter splits all lines into the same number of fields, which is at least two."""
    for delimiter in ",;\t":
        counts = {line.count(delimiter) for line in lines}
        if len(counts) == 1 and counts != {0}:
            return True
    return False


def read_class_names(path: Path) -> tuple[str, ...]:
    """Read class names from a file and make them unique.

    The file has one name per line, a JSON list, or a JSON object from index to name (Hugging Face's ``id2label``).

    Raises ClassNamesError if the file cannot be read, looks like a table, has fewer than two names or more than
    `MAX_CLASSES`, or has an empty or too long one.
    """
    try:
        text = read_filled_lines(path)
    except (OSError, ValueError) as error:
        raise ClassNamesError(f"cannot read class names from {path}: {error}", hint=_HINT) from None
    try:
        content = json.loads(text)
    except ValueError, RecursionError:
        content = None
    if isinstance(content, Mapping):
        _check_count(path, len(content))
        content = [content.get(str(index)) for index in range(len(content))]
    if not isinstance(content, list):
        if path.suffix == ".json":
            raise ClassNamesError(f"{path} has no list of class names", hint=_HINT)
        content = [line.strip() for line in text.splitlines() if line.strip()]
        # A single line has names with commas between them, for which the next error has the better hint.
        if len(content) > 1 and _is_table(content):
            raise ClassNamesError(
                f"{path} looks like a table, not like class names; its first line is {content[0][:80]!r}",
                hint="use the dataset prepared from it (--labels DATASET_FOLDER), or write such names as a JSON list; "
                "classes with descriptions need the header name,description",
            )
    _check_count(path, len(content))
    are_names = all(isinstance(name, str) and name.strip() for name in content)
    if len(content) < 2 or not are_names:
        raise ClassNamesError(f"{path} must list at least two class names, none of them empty", hint=_HINT)
    return check_name_lengths(make_unique(content))


def _check_count(path: Path, count: int) -> None:
    if count > MAX_CLASSES:
        message = f"{path} lists {count:,} classes; the maximum is {MAX_CLASSES:,}"
        raise ClassNamesError(message, hint="merge or remove the rarest classes")
