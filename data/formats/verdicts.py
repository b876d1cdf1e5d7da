"""Judge whether a text is a table or prose, for files whose ending, such as `.txt` or `.data`, does not show it.

Either mistake would silently train the wrong model. So there is a third verdict, "unclear", on which the caller asks
the person to choose. Lines of prose that each carry a class label are unclear too, since they may be texts to classify.
The limits in this module are judgements, not measurements.
"""

from __future__ import annotations

import re
from typing import Literal

from fedbus.data.formats.dialects import Dialect, filled_rows, find_dialect, has_columns, share_of_values, usual_width
from fedbus.data.tables.marks import is_value

Verdict = Literal["table", "unclear", "text"]
LABELLED_LINE = re.compile(r"(?P<label>[A-Za-z][\w-]*[:_]\w+|[a-z]+|[-+]?\d+) +(?P<text>\S.*)")
"""A label and its text, as in `DESC:manner How …`, `spam Win …` or `1 Good …`. The speakers of a play, such as `Romeo`
or `romeo:`, do not match."""
_LABEL_PATTERNS = (r"^([\w+-]+)[,;|\t]", r"^([-+]?\d+) ", r"[,;|\t@]\s*([\w+-]+)$")
"""A label can be a first word before a separator, a first number before a blank, or a last word after a separator."""
_TABLE_SHARE = 0.95
"""Smallest share of lines with the same number of cells in a text that clearly is a table. The rest are mistakes."""
_REGULAR_SHARE = 0.8
"""Smallest share of lines with the same number of cells in a text that may be a table."""
_FEWEST_ROWS = 3
"""Fewest rows of a table. Two lines of prose often have the same number of cells by chance."""
_VALUE_SHARE = 0.4
"""Share of values above which cells are not prose. It admits a column of numbers beside one of words."""
_LABELLED_SHARE = 0.9
"""Share of lines that must have a label. It leaves room for a header and for stray lines."""
_LINES_PER_LABEL = 3
"""Fewest lines for each distinct label. Ids and the numbers of lines do not recur."""
_LINES_PER_PLAIN_WORD = 10
"""The same for labels that are plain words. The first words of prose in small letters recur too, but less often."""
_PEEKED_LENGTH = 50_000
"""Characters in which numbers and labels are looked for."""


def judge(text: str) -> Verdict:
    """Return whether a text without the ending of a table clearly has a table, clearly has prose, or is unclear.

    The rows of a table have the same number of cells, except for the first one and a few mistakes. Commas and blanks
    are common in prose, so the cells between them must also look like columns.
    """
    dialect = find_dialect(text)
    rows = filled_rows(text, dialect)
    width, regular_count = usual_width(rows)
    regular = [row for row in rows if len(row) == width]
    if width > 1:
        is_very_regular = regular_count >= _FEWEST_ROWS and regular_count >= _TABLE_SHARE * (len(rows) - 1)
        if is_very_regular and _look_like_cells(regular, dialect):
            return "table"
        distinct_rows = set(map(tuple, regular))
        if regular_count >= _REGULAR_SHARE * len(rows) and len(distinct_rows) >= _FEWEST_ROWS:
            return "unclear"
    words = re.findall(r"[^\s,;:|]+", text[:_PEEKED_LENGTH])
    has_labels = _has_labels(text) or begins_with_labels(text)
    has_mostly_values = 2 * sum(map(is_value, words)) > len(words)
    return "unclear" if has_mostly_values or has_labels else "text"


def _look_like_cells(rows: list[list[str]], dialect: Dialect) -> bool:
    """Return whether rows of equal width have a separator that is rare in prose, or the typical content of columns."""
    if dialect.separator in "\t;|":
        # Source code also has semicolons and tabs, but at the ends of its lines, which gives only one filled cell.
        filled_cells = (sum(bool(cell.strip()) for cell in row) for row in rows)
        if any(count > 1 for count in filled_cells):
            return True
    below_header = rows[1:]
    return share_of_values(below_header) > _VALUE_SHARE or has_columns(below_header)


def begins_with_labels(text: str) -> bool:
    """Return whether nearly all lines look like `spam Win now`: one of a few labels, a blank and a text.

    Return False if a separator also divides most lines into equally many cells, because that is an ordinary table.
    """
    lines = _first_lines(text)
    matches = filter(None, map(LABELLED_LINE.fullmatch, lines))
    labels = [match["label"] for match in matches if any(map(str.isalpha, match["text"]))]
    lines_per_label = _LINES_PER_PLAIN_WORD if any(map(str.isalpha, labels)) else _LINES_PER_LABEL
    if not _are_labels(labels, len(lines), lines_per_label):
        return False
    rows = filled_rows(text, find_dialect(text))
    width, count = usual_width(rows)
    return width == 1 or count < _REGULAR_SHARE * len(rows)


def _has_labels(text: str) -> bool:
    """Return whether one of a few words begins or ends each line, as in `spam,Win now, or lose`."""
    lines = _first_lines(text)
    for pattern in _LABEL_PATTERNS:
        matches = [re.search(pattern, line) for line in lines]
        labels = [match[1] for match in matches if match]
        if _are_labels(labels, len(lines), _LINES_PER_LABEL):
            return True
    return False


def _are_labels(words: list[str], lines: int, lines_per_label: int) -> bool:
    """Return whether `words`, at most one from each of `lines` lines, cover nearly all lines and recur like classes."""
    return len(words) > _LABELLED_SHARE * lines and 2 <= len(set(words)) <= len(words) / lines_per_label


def _first_lines(text: str) -> set[str]:
    """Return the distinct lines at the beginning of a text, without empty ones and the last, which may be cut."""
    return {line.strip() for line in text[:_PEEKED_LENGTH].split("\n")[:-1] if line.strip()}
