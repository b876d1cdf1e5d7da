"""Read tables in ARFF, the text format of Weka, OpenML and KEEL. Its columns are called attributes:

    @relation weather
    @attribute temperature numeric
    @attribute play {yes, no}      % a nominal attribute lists its values
    @data
    21.5, yes                      % a dense row
    {1 no}                         % a sparse row has pairs of an index and a value

A question mark stands for a missing value.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import NamedTuple

import numpy as np

from fedbus.data.errors import TableError, incomplete_table_error
from fedbus.data.tables.size_limits import check_sparse_size
from fedbus.data.tables.table import Table
from fedbus.data.wording import listed, quoted

_START = re.compile(r"(?:\s*%[^\n]*\n)*+\s*@relation\b", re.I)
_STRING = r"""'(?:[^'\\]|\\.)*+'|"(?:[^"\\]|\\.)*+\""""
_ATTRIBUTE = re.compile(rf"@attribute\s+(?P<name>{_STRING}|[^\s{{]+)\s*(?P<type>\S.*)", re.I | re.S)
_CELL = re.compile(rf"\s*({_STRING}|[^,]*+)\s*(?:,|\Z)", re.S)
_SPARSE_CELL = re.compile(rf"\s*(\d{{1,9}})\s+({_STRING}|[^,]*+)\s*(?:,|\Z)", re.S)
_BEFORE_COMMENT = re.compile(rf"(?:{_STRING}|[^%])*+")
_WEIGHT = re.compile(r",\s*\{[\d.eE+-]+\}$")
"""The optional weight at the end of a row, such as `, {0.5}`."""
_ESCAPES = {"n": "\n", "t": "\t", "r": "\r"}


class _Attribute(NamedTuple):
    name: str
    values: tuple[str, ...]
    """The declared values of a nominal attribute. Other attributes have none."""


def is_arff(text: str) -> bool:
    """Return whether a text begins with the header of ARFF."""
    return _START.match(text) is not None


def read_arff(source: str, text: str) -> Table:
    """Return the table of an ARFF file, with dense or sparse rows. Weights of rows are ignored.

    The label is the attribute after `@outputs`, or else the last one if it is nominal. Raises TableError if the header
    is malformed, or if a row does not fit it.
    """
    lines = _lines(text)
    attributes, label = _read_header(source, lines)
    rows = list(lines)
    if not rows:
        raise incomplete_table_error(source, "rows below @data")
    # A small file of sparse rows can stand for a table that is too large for the memory.
    check_sparse_size(source, len(rows), len(attributes))
    cells = np.tile(np.array(_defaults(attributes), object), (len(rows), 1))
    allowed = {index: {*values, ""} for index, (_, values) in enumerate(attributes) if values}
    for row, (number, line) in zip(cells, rows, strict=True):
        try:
            row_cells = _row(_WEIGHT.sub("", line), len(attributes))
            if allowed:
                _check_nominal(row_cells, allowed, attributes)
        except ValueError as error:
            raise TableError(f"{source}, row {number}: {error}", hint="correct the row or the header") from None
        row[list(row_cells)] = list(row_cells.values())
    return Table(
        source,
        {name: cells[:, index] for index, (name, _) in enumerate(attributes)},
        numbers=[number for number, _ in rows],
        label=label,
        nominal=frozenset(name for name, values in attributes if values),
        commas=True,
    )


def arff_rows(source: str, text: str) -> tuple[list[str], list[tuple[int, list[str] | None]]]:
    """Return the names of the columns, and the number and cells of each row, or None for one that does not fit them.

    Raises TableError only if the header is malformed, or the table too large.
    """
    lines = _lines(text)
    attributes, _ = _read_header(source, lines)
    defaults = _defaults(attributes)

    def cells_of(line: str) -> list[str] | None:
        try:
            cells = _row(_WEIGHT.sub("", line), len(attributes))
        except ValueError:
            return None
        return [cells.get(index, default) for index, default in enumerate(defaults)]

    rows = list(lines)
    check_sparse_size(source, len(rows), len(attributes))
    return [name for name, _ in attributes], [(number, cells_of(line)) for number, line in rows]


def _defaults(attributes: list[_Attribute]) -> list[str]:
    """Return the cells that a sparse row leaves out: zeros, and the first value of nominal attributes."""
    return [values[0] if values else "0" for _, values in attributes]


def _check_nominal(cells: dict[int, str], allowed: dict[int, set[str]], attributes: list[_Attribute]) -> None:
    """Raise ValueError if a cell of a nominal attribute has a value that the header does not declare."""
    for index, cell in cells.items():
        if index in allowed and cell not in allowed[index]:
            name, values = attributes[index]
            raise ValueError(f"{name} is {quoted(cell)}, but the header declares only {listed(values)}")


def _lines(text: str) -> Iterator[tuple[int, str]]:
    """Yield the lines that are not empty with their numbers, without comments."""
    for number, line in enumerate(text.split("\n"), 1):
        if "%" in line:
            before_comment = _BEFORE_COMMENT.match(line)
            line = before_comment[0] if before_comment else line
        if content := line.strip():
            yield number, content


def _read_header(source: str, lines: Iterator[tuple[int, str]]) -> tuple[list[_Attribute], str | None]:
    """Consume the lines up to `@data`. Return the attributes, and the name of the label if the header shows it."""
    attributes: dict[str, _Attribute] = {}
    output = None
    for number, line in lines:
        keyword, *rest = line.split(None, 1)
        if keyword.lower() == "@data":
            break
        if keyword.lower() in ("@output", "@outputs"):
            output = "".join(rest)
        if keyword.lower() != "@attribute":
            continue
        match = _ATTRIBUTE.fullmatch(line)
        # Long lists of values continue on further lines. The end of the file closes an open list.
        while match and match["type"].startswith("{") and "}" not in match["type"]:
            _, continuation = next(lines, (0, "}"))
            line += continuation
            match = _ATTRIBUTE.fullmatch(line)
        if match is None or match["type"].lower().startswith("relational") or _text(match["name"]) in attributes:
            raise TableError(
                f"{source}, row {number}: cannot read {quoted(line)}",
                hint="give each attribute its own name, and one of the types numeric, string, date or {a, b}",
            )
        name = _text(match["name"])
        attributes[name] = _Attribute(name, _declared_values(match["type"]))
    if not attributes:
        raise incomplete_table_error(source, "@attribute")
    *_, last = attributes.values()
    if output not in attributes:
        output = last.name if last.values else None
    return list(attributes.values()), output


def _declared_values(type_: str) -> tuple[str, ...]:
    """Return the values of a type such as `{yes, no}`. Other types have none."""
    if not type_.startswith("{"):
        return ()
    return tuple(_values(type_[1 : type_.rindex("}")]))


def _row(line: str, width: int) -> dict[int, str]:
    """Return the cells of a row by their column. Raise ValueError if the row does not fit `width` columns."""
    if not (line.startswith("{") and line.endswith("}")):
        # With a single attribute, blanks belong to the value and do not separate cells.
        cells = _values(line) if width > 1 else _cells(line)
        if len(cells) < width or any(cells[width:]):
            raise ValueError(f"{len(cells)} values, but the header has {width} attributes")
        return dict(enumerate(cells[:width]))
    sparse_cells = {}
    pairs = line[1:-1].strip()
    position = 0
    while position < len(pairs):
        match = _SPARSE_CELL.match(pairs, position)
        if match is None or int(match[1]) >= width:
            raise ValueError(f"{quoted(pairs[position:].strip())} does not begin with an index below {width}")
        sparse_cells[int(match[1])] = _text(match[2])
        position = match.end()
    return sparse_cells


def _values(line: str) -> list[str]:
    """Return the values between commas. Without commas, blanks and tabs separate them, as in Weka."""
    cells = _cells(line)
    if len(cells) != 1:
        return cells
    return [_text(cell) for cell in re.findall(rf"{_STRING}|\S+", line)]


def _cells(line: str) -> list[str]:
    """Split a line at the commas outside of quotes."""
    return [_text(match[1]) for match in _CELL.finditer(line) if match[0]]


def _text(cell: str) -> str:
    """Return a cell without its quotes and escapes. A missing value becomes an empty text."""
    cell = cell.strip()
    if len(cell) > 1 and cell[0] == cell[-1] and cell[0] in "'\"":
        return re.sub(r"\\(.)", lambda match: _ESCAPES.get(match[1], match[1]), cell[1:-1])
    return "" if cell in ("?", "<null>") else cell
