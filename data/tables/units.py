"""Read the numbers of a column whose cells all have the same unit, such as `80 MB`."""

from __future__ import annotations

import re

from fedbus.data.tables.cells import Cells
from fedbus.data.tables.marks import NONE

_MOST = 5
"""Maximum number of units in a column. With more of them, the cells are codes such as the seats 12A and 14F."""
_AMOUNT = re.compile(
    # Words before a number often name a thing, as in "room 5", so only currencies count as units there.
    r"(?P<currency>[A-Z]{1,3}\$|[₹₩₺₽₪฿₫]|"
    r"(?:AUD|CAD|CNY|CZK|DKK|HUF|INR|JPY|MXN|NOK|NZD|PLN|SEK|SGD|ZAR|Rs\.?)(?=[ \d]))?"
    r"\s*[-+−]?(?!0\d)[.,]?\d(?:[\d.,'’ \u00a0\u2009\u202f]*\d)?(?:[eE][-+]?\d+)?\s*"
    # Not a unit: the end of 1st or 5e3, and currencies that numbers can have anyway.
    r"(?P<unit>(?!(?:st|nd|rd|th|[eE]\d+|EUR|USD|GBP|CHF)$)"
    r"(?:[^\W\d_]|°)[^\s\d]*\d?(?:/\S+)?(?: [^\W\d_][^\s\d]*){0,3})?"
)


def has_unit(text: str) -> bool:
    """Return whether a text is a number with a unit."""
    return _unit_of(text) != ""


def _unit_of(text: str) -> str:
    match = _AMOUNT.fullmatch(text)
    # A number has its unit either before or behind it.
    return "" if match is None or bool(match["currency"]) == bool(match["unit"]) else match["currency"] or match["unit"]


def units_in(cells: Cells) -> tuple[str, ...]:
    """Return the units of a column, or none if a cell has anything else than a number with a unit."""
    units: set[str] = set()
    for value in cells.values:
        if isinstance(value, str) and value.lower() in NONE:
            continue
        units.add(_unit_of(value) if isinstance(value, str) else "")
        if "" in units or len(units) > _MOST:
            return ()
    return tuple(sorted(units))


def without_unit(cells: Cells, unit: str | None = None) -> Cells:
    """Return the cells without a unit before or behind their numbers: `unit`, or else the only one of the column.

    Cells with other units stay as they are.
    """
    if unit is None:
        units = units_in(cells)
        unit = units[0] if len(units) == 1 else ""
    if not unit:
        return cells
    return Cells([_number(value, unit) for value in cells.values], cells.codes, unit)


def _number(value: object, unit: str) -> object:
    if not isinstance(value, str) or value.lower() in NONE:
        return value
    return value.removeprefix(unit).removesuffix(unit).strip()
