"""Remove the comment lines above a table in a text file, such as a CSV file."""

from __future__ import annotations

import re

from fedbus.data.formats.dialects import BLANKS, LINE, filled_rows, find_dialect, rows_in, usual_width
from fedbus.data.tables.marks import is_value
from fedbus.data.wording import number_of, quoted

_COMMENT = re.compile(r"#|%|//|\||```")


def without_comments(text: str) -> tuple[str, tuple[str, ...]]:
    """Return a text with empty lines instead of the comments above its rows, and a note if there are any.

    A last comment with a name for each column is the header, as numpy writes it.
    """
    lines: list[str] = []
    for line in LINE.finditer(text):
        if line[0].strip() and not _COMMENT.match(line[0]):
            break
        lines.append(line[0])
    else:
        # A sign at the beginning of all lines belongs to the cells.
        return text, ()
    if not "".join(lines).strip():
        return text, ()
    below = text[sum(map(len, lines)) :]
    dialect = find_dialect(below)
    rows = filled_rows(below, dialect)
    width, _ = usual_width(rows)

    def has_row_width(line: str) -> bool:
        return width > 1 and len(next(rows_in(line, dialect))) == width

    # `kept` collects the last of these lines if they belong to the table after all. The first case is a row whose first
    # cell only looks like a comment, such as the colour #ff0000.
    kept = ""
    while lines and dialect.separator != BLANKS and re.match(r"[#%|]\S", lines[-1]) and has_row_width(lines[-1]):
        kept = lines.pop() + kept
    # The second case is a header in a comment. A first row with a value is not a header itself.
    lacks_header = bool(rows) and any(map(is_value, rows[0]))
    if lines and not kept and lacks_header:
        header = lines[-1].lstrip("#% ") if dialect.separator == BLANKS else lines[-1]
        if has_row_width(header) and not any(map(is_value, header.split())):
            kept = header
            lines.pop()
    comments = [line.strip() for line in lines if line.strip()]
    notes = (f"skipped {number_of(len(comments), 'comment lines')}: {quoted(comments[0])}",) if comments else ()
    return "\n" * len(lines) + kept + below, notes
