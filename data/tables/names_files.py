"""Name the columns of a table without a header after the `.names` file beside it, as C4.5 and UCI write it."""

from __future__ import annotations

import re
from dataclasses import replace
from pathlib import Path

from fedbus.data.encodings import decode
from fedbus.data.tables.table import Table

_MAX_BYTES = 1 << 22
"""Maximum size of a file of names. Larger files are something else, and are ignored."""
_ENTRY = re.compile(r"(?P<name>[^:]+):(?P<values>.+)")


def with_names(table: Table, path: Path) -> Table:
    """Return a table without a header with the names from `NAME.names`, if this file describes exactly its columns.

    Such a file lists the classes, and then has a line `NAME: VALUES.` for each column except the last one, the class.
    """
    files = [path.with_suffix(ending) for ending in (".names", ".c45-names")] if table.numbered else []
    for file in files:
        _, *lines = _lines(file) or [""]
        entries = {match["name"].strip(): match["values"] for line in lines if (match := _ENTRY.fullmatch(line))}
        names = [*entries, "class"]
        if len(lines) == len(entries) and len(set(names)) == len(names) == len(table.columns):
            return replace(
                table.with_columns(dict(zip(names, table.columns.values(), strict=True))),
                nominal=frozenset(name for name, values in entries.items() if "," in values),
                label=names[-1],
            ).noting(f"the columns have the names in {file.name}")
    return table


def _lines(file: Path) -> list[str]:
    """Return the lines of a file without comments and empty lines, or none if it cannot be read."""
    try:
        text = decode(file.read_bytes()).text if file.is_file() and file.stat().st_size <= _MAX_BYTES else ""
    except (OSError, UnicodeError):
        return []
    # A list of values may continue on the next line.
    text = re.sub(r",[ \t]*\n", ",", re.sub(r"\|.*", "", text))
    return [line.strip() for line in text.split("\n") if line.strip()]
