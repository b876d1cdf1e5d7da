"""Read tables in the text format of LIBSVM and SVMlight. A row has a label, and then pairs INDEX:NUMBER."""

from __future__ import annotations

import re
from itertools import islice

import numpy as np

from fedbus.data.errors import TableError
from fedbus.data.tables.size_limits import check_sparse_size
from fedbus.data.tables.table import Table
from fedbus.data.wording import quoted

_NUMBER = r"[-+]?(?:\d++\.?\d*+|\.\d++)(?:[eE][-+]?\d++)?"
_ROW = re.compile(rf"\s*(?P<label>{_NUMBER})(?:\s+qid:\d+)?(?P<pairs>(?:\s+\d{{1,9}}:{_NUMBER})*+)\s*(?:#.*)?")
_PEEKED_LINES = 20
"""Lines that show whether a text has this format."""


def is_libsvm(text: str) -> bool:
    """Return whether a text begins with rows such as `+1 3:0.5 7:1`."""
    filled_lines = (line[0] for line in re.finditer(r"\S.*", text))
    lines = list(islice(filled_lines, _PEEKED_LINES))
    rows = list(filter(None, map(_ROW.fullmatch, lines)))
    # Demand a row with several pairs, because a single one, such as 12:30, may be a time of day.
    has_several_pairs = any(row["pairs"].count(":") > 1 for row in rows)
    return len(rows) == len(lines) and has_several_pairs


def read_libsvm(source: str, text: str) -> Table:
    """Return the columns `label`, `feature 1`, `feature 2` and so on. Features that a row omits are 0.

    Raise TableError for a malformed row, or if the dense table is too large.
    """
    labels_by_line = {}
    rows = []
    for number, line in enumerate(text.split("\n"), 1):
        if not line.strip():
            continue
        match = _ROW.fullmatch(line)
        if match is None:
            raise TableError(
                f"{source}, row {number}: {quoted(line)} is not one label followed by INDEX:NUMBER",
                hint="correct the row",
            )
        labels_by_line[number] = float(match["label"])
        pairs = np.array(match["pairs"].replace(":", " ").split(), np.float64)
        rows.append((pairs[::2].astype(np.int32), pairs[1::2]))
    last = max(int(indices.max(initial=0)) for indices, _ in rows)
    # Indices usually begin at 1, but in some files at 0.
    first = min(int(indices.min(initial=1)) for indices, _ in rows)
    check_sparse_size(source, len(rows), last + 1 - first)
    values = np.zeros((last + 1, len(rows)))
    for row, (indices, numbers) in enumerate(rows):
        values[indices, row] = numbers
    features = {f"feature {index}": values[index] for index in range(first, last + 1)}
    labels = np.array([*labels_by_line.values()])
    line_numbers = [*labels_by_line]
    return Table(source, {"label": labels, **features}, numbers=line_numbers, sparse=True)
