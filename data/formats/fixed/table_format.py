"""Describe how a file holds its table, and find its header again."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Annotated, Any, Literal

from pydantic import Field, NonNegativeInt

from fedbus.bus.schemas.values import Frozen
from fedbus.data.errors import OtherFormatError
from fedbus.data.formats.dialects import BLANKS
from fedbus.data.formats.layout import unique_names
from fedbus.data.tables.notation import Decimal
from fedbus.data.tables.table import as_text
from fedbus.data.wording import listed, number_of, quoted

JsonLayout = Literal["lines", "list", "split", "columns", "index"]
Kind = Literal["delimited", "ARFF", "JSON", "spreadsheet", "Parquet", "arrays"]
_SEPARATOR_NAMES = {"\t": "tab", BLANKS: "blanks"}


class TableFormat(Frozen):
    """All that a reader would otherwise guess from the rows.

    Attributes:
        ending: that of the file's name.
        sheet: the sheet of a spreadsheet, or the key of the list of rows in JSON.
        header: the cells of the row with the names, if there is one.
        has_row_names: whether each row begins with a cell that has no name in the header, as R writes it.
        has_records: whether each row of JSON is an object.
        names: the columns of a table without a header, or the keys of such objects.
        skipped: the number of rows above a table without a header.
    """

    kind: Kind
    ending: str
    encoding: str = ""
    separator: Annotated[str, Field(pattern=r'^[^"\r\n]?$')] = ""
    layout: JsonLayout | None = None
    sheet: str = ""
    header: tuple[str, ...] = ()
    has_row_names: bool = False
    has_records: bool = False
    names: tuple[str, ...] = ()
    skipped: NonNegativeInt = 0
    decimal: Decimal = "."
    day_first: bool = False

    def is_header(self, row: Sequence[Any]) -> bool:
        """Return whether a row has most names of the header. A later file may have gained or lost some columns."""
        names = {*self.header} - {""}
        return 2 * len(names.intersection(header_cells(row))) > len(names)

    def names_in(self, header: Sequence[Any]) -> tuple[tuple[str, ...], frozenset[str]]:
        """Return the names of the columns below a header, and those of them that are invented."""
        cells = header_cells(header)
        # Other rows can make a header longer, with empty cells.
        while cells and not cells[-1]:
            cells.pop()
        return unique_names(["", *cells] if self.has_row_names else cells)

    def in_words(self) -> str:
        """Describe the format for the site's operator."""
        return "; ".join(self._facts())

    def _facts(self) -> Iterator[str]:
        yield f"JSON as {self.layout}" if self.layout else self.kind
        if self.encoding:
            yield f"encoding {self.encoding}"
        if self.separator:
            yield f"separator {_SEPARATOR_NAMES.get(self.separator, repr(self.separator))}"
        if self.sheet:
            yield f"{'key' if self.layout else 'sheet'} {quoted(self.sheet)}"
        if self.header:
            yield f"header {listed(map(quoted, self.header), 5)}"
        elif self.has_records:
            yield f"keys {listed(map(quoted, self.names), 5)}"
        elif self.names:
            yield f"no header, {number_of(len(self.names), 'columns')}"
        yield f"decimal sign {self.decimal!r}"
        yield f"05/01/2024 is {'5 January' if self.day_first else 'May 1'}"


def header_cells(row: Sequence[Any]) -> list[str]:
    """Return the cells of a row as `TableFormat.header` has them."""
    return [(as_text(cell) or "").strip() for cell in row]


def missing_header(source: str, table_format: TableFormat) -> OtherFormatError:
    """Return the error for a file in which no row is the header."""
    return OtherFormatError(f"{source} no longer has the header {listed(map(quoted, table_format.header), 5)}")
