"""Write CSV in which a spreadsheet takes no text for a formula."""

from __future__ import annotations

import csv
import io
from collections.abc import Iterable
from datetime import datetime
from typing import Any

from fedbus.bus.escapes import escaped

_FORMULA_STARTS = ("=", "+", "-", "@")
"""First characters of texts that a spreadsheet would read as a formula."""


def csv_text(rows: Iterable[Iterable[Any]]) -> str:
    """Return rows as CSV. Missing values are empty, times are in ISO 8601, and texts are as ``csv_cell`` gives them."""
    text = io.StringIO(newline="")
    writer = csv.writer(text, lineterminator="\n")
    writer.writerows(map(_any_cell, row) for row in rows)
    return text.getvalue()


def csv_cell(text: str) -> str:
    """Put an apostrophe before a text that a spreadsheet would read as a formula, and escape control characters."""
    cell = escaped(text)
    if cell.startswith(_FORMULA_STARTS):
        # A number such as "-1.5" also starts like a formula, but is harmless.
        try:
            float(cell)
        except ValueError:
            return f"'{cell}"
    return cell


def _any_cell(cell: Any) -> Any:
    if isinstance(cell, datetime):
        return cell.isoformat()
    return csv_cell(cell) if isinstance(cell, str) else cell
