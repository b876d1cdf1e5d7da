"""Name the columns of a table without a header by its `.names` file, as C4.5 and many UCI datasets have one:

    good, bad.                  | the classes, which are in the last column
    age: continuous.            | then one line for each other column
    housing: own, rent, free.

Many files with this ending are free descriptions instead. They are ignored.
"""

from __future__ import annotations

import re
from dataclasses import replace
from pathlib import Path

from fedbus.data.encodings import read_short_text
from fedbus.data.tables.table import Table

_NAMES_BYTES = 1 << 22
"""Maximum size of a file of names. Larger files are something else, and are ignored."""
_ENTRY = re.compile(r"(?P<name>[^:]+):(?P<values>.+)")


def with_names(table: Table, path: Path) -> Table:
    """Rename the columns of the table in `path`, if it has no header and `NAME.names` describes exactly its columns."""
    has_header = not table.numbered
    if has_header:
        return table
    for ending in (".names", ".c45-names"):
        file = path.with_suffix(ending)
        # The first line lists the classes, and names no column.
        column_lines = _name_lines(file)[1:]
        matches = filter(None, map(_ENTRY.fullmatch, column_lines))
        entries = {match["name"].strip(): match["values"] for match in matches}
        names = [*entries, "class"]
        is_well_formed = len(entries) == len(column_lines) and "class" not in entries
        if is_well_formed and len(names) == len(table.columns):
            return replace(
                table.with_columns(dict(zip(names, table.columns.values(), strict=True))),
                # A column that lists its values has categories, even if they are numbers.
                nominal=frozenset(name for name, values in entries.items() if "," in values),
                label=names[-1],
            ).noting(f"the columns have the names in {file.name}")
    return table


def _name_lines(file: Path) -> list[str]:
    """Return the lines of a file without comments and empty lines, or none if it cannot be read."""
    text = re.sub(r"\|.*", "", read_short_text(file, _NAMES_BYTES))
    # A list of values may continue on the next line.
    text = re.sub(r",[ \t]*\n", ",", text)
    return [line.strip() for line in text.split("\n") if line.strip()]
