"""Read numbers and amounts with a unit, such as `80 MB`, in the notations that people and programs use.

The decimal sign and the order of day and month are settled once for a whole table.
"""

from __future__ import annotations

import re
import sys
from collections.abc import Iterable, Mapping, Sequence
from itertools import islice
from typing import Any, Literal, NamedTuple

import numpy as np
from numpy.typing import NDArray

from fedbus.data.errors import QuestionError
from fedbus.data.tables.days import find_day_first
from fedbus.data.tables.marks import NONE, without_bound
from fedbus.data.tables.table import Cells, Table
from fedbus.data.wording import quoted

Decimal = Literal[".", ","]
_DECIDING_CELLS = 100
"""Cells of a column that suffice to settle its decimal sign. Their majority decides, because a few may be misspelt."""
_STRAY_SHARE = 0.05
"""A decimal sign that a smaller share of a column's cells shows may be a typing error."""
_CURRENCY = r"(?:[€$£¥]|EUR|USD|GBP|CHF)"
_BLANKS = " \u00a0\u2009\u202f"
_OTHER_SIGNS = str.maketrans(".,", ",.")
_AMBIGUOUS_NUMBER = re.compile(rf"[-+−]?\s*{_CURRENCY}?\s*[1-9]\d{{0,2}}[.,]\d{{3}}\s*(?:%|{_CURRENCY})?")
_MAX_UNITS = 5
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
"""Matches a number with an optional `currency` before it, and an optional `unit` of up to four words behind it."""


class Notation(NamedTuple):
    """The decimal sign of a table, and whether 05/01/2024 is the 5th of January."""

    decimal: Decimal = "."
    day_first: bool = False


def _number_pattern(decimal: str, thousands: str) -> re.Pattern[str]:
    """Return the pattern of a number. Signs between thousands must have groups of three digits behind them.

    A number does not begin with 0 and another digit: 01234 is a code. The groups are its `sign`, its `whole` part, the
    separator of thousands (`group`), and the `rest` with the decimals and the exponent.
    """
    return re.compile(
        rf"(?P<sign>[-+−]?)\s*{_CURRENCY}?\s*(?=[{decimal}]?\d)"
        rf"(?P<whole>0|[1-9]\d{{0,2}}(?P<group>[{thousands}'’{_BLANKS}])\d{{3}}(?:(?P=group)\d{{3}})*|[1-9]\d*)?"
        rf"(?P<rest>(?:[{decimal}]\d*)?(?:[eE][-+]?\d+)?)\s*(?:%|{_CURRENCY})?"
    )


_NUMBERS: dict[Decimal, re.Pattern[str]] = {".": _number_pattern(".", ","), ",": _number_pattern(",", ".")}


def _signed(text: str, *, whole: bool = False) -> str:
    """Return a text with a leading minus if it is negative in the notation of accountants: `(12.50)` or `12.50-`."""
    # Whole numbers such as `2-` and `65-` may be grades or open ranges, so they count only with `whole`.
    if text.endswith("-") and (whole or "." in text or "," in text):
        return f"-{text[:-1]}"
    return f"-{text[1:-1]}" if text.startswith("(") and text.endswith(")") else text


def is_code(text: str) -> bool:
    """Return whether a text has digits that begin with 0, as in the postcode 01234."""
    return text[:1] == "0" and len(text) > 1 and text.isdigit()


def is_ambiguous(text: str) -> bool:
    """Return whether a number's point or comma may be a decimal sign, or may separate thousands."""
    return _AMBIGUOUS_NUMBER.fullmatch(text) is not None


def numbers_in(values: Sequence[Any], decimal: Decimal) -> NDArray[np.float64]:
    """Return cells as float64 [n], with NaN for everything except finite numbers."""
    import pandas

    # pandas reads plain numbers quickly. Only the remaining texts go through the patterns.
    simple = [value if isinstance(value, float | str) else _as_float(value) for value in values]
    if decimal == ",":
        # pandas would take a point for the decimal sign, so it gets no texts at all.
        simple = [None if isinstance(value, str) else value for value in simple]
    # With the added fraction, pandas rounds long whole numbers in one way, whatever the other cells are.
    numbers = np.array(pandas.to_numeric(np.array([*simple, 0.5], object), errors="coerce"), np.float64)[:-1]
    # pandas reads codes such as 01234, too.
    for index, value in enumerate(simple):
        if isinstance(value, str) and is_code(value):
            numbers[index] = np.nan
    texts = {
        index: values[index] for index in np.flatnonzero(np.isnan(numbers)).tolist() if isinstance(values[index], str)
    }
    # A cell such as `12.50-` shows that the column writes its minus behind. Then `65-` is negative too.
    has_minus_behind = any(text.endswith("-") and decimal in text for text in texts.values())
    for index, text in texts.items():
        if match := _NUMBERS[decimal].fullmatch(_signed(text, whole=has_minus_behind)):
            sign = match["sign"].replace("−", "-")
            whole = match["whole"] or "0"
            digits = whole.replace(match["group"] or " ", "")
            numbers[index] = float(sign + digits + match["rest"].replace(",", "."))
    # Models compute in float32, where larger numbers would be infinite.
    numbers[~(np.abs(numbers) <= np.finfo(np.float32).max)] = np.nan
    return numbers


def with_decimal_point(text: str) -> str:
    """Return `<1,234.5 kg` for `<1.234,5 kg`. A text that is no number with a decimal comma stays as it is."""
    amount = without_bound(text.strip())
    number = str(_bare(amount, unit_of(amount)))
    if not _NUMBERS[","].fullmatch(_signed(number, whole=True)):
        return text
    return text.replace(number, number.translate(_OTHER_SIGNS))


def _as_float(value: Any) -> float | None:
    """Return a whole number or a truth value as a float, and None for other cells and those beyond any float."""
    return float(value) if isinstance(value, int) and abs(value) <= sys.float_info.max else None


def find_notation(
    table: Table,
    columns: Iterable[str],
    *,
    decimal: Decimal | None = None,
    day_first: bool | None = None,
    usual: Notation | None = None,
) -> Notation:
    """Return the notation of a table.

    Args:
        table: the table.
        columns: names of the columns that matter.
        decimal: the decimal sign, if the caller knows it.
        day_first: the order of dates, if the caller knows it.
        usual: notation of similar tables, which decides where the cells do not.

    Raises QuestionError if the cells allow several notations.
    """
    decimal = decimal or table.decimal
    day_first = table.day_first if day_first is None else day_first
    if decimal is not None and day_first is not None:
        return Notation(decimal, day_first)
    cells_by_name = {name: table.cells(name) for name in columns}
    texts = {name: without_unit(cells) for name, cells in cells_by_name.items() if isinstance(cells, Cells)}
    if decimal is None:
        decimal = _find_decimal(texts, usual=usual.decimal if usual else None, commas=table.commas)
    if day_first is None:
        usual_order = None
        if usual:
            usual_order = usual.day_first
        elif decimal == ",":
            # Countries with decimal commas write the day first.
            usual_order = True
        day_first = find_day_first(texts, usual=usual_order)
    return Notation(decimal, day_first)


def _find_decimal(columns: Mapping[str, Cells], *, usual: Decimal | None, commas: bool) -> Decimal:
    """Return the decimal sign that the columns of text show, or else `usual`, the sign in similar tables.

    `commas` is true if commas separate the cells. Programs that write such files use decimal points.

    Raises QuestionError if no cell shows it, but `1.234` may be 1234, or if columns have different signs.
    """
    # `proofs` has a column's name and a cell for each sign that was shown, and `strays` the same for signs that only a
    # few cells of their column show. `doubts` has the name and the cells of each column that can be read both ways.
    proofs: dict[Decimal, tuple[str, str]] = {}
    strays: dict[Decimal, tuple[str, str]] = {}
    doubts: list[tuple[str, Sequence[str]]] = []
    for name, cells in columns.items():
        first_texts = islice((value for value in cells.values if isinstance(value, str)), _DECIDING_CELLS)
        if not _has_numbers([*map(_signed, first_texts)]):
            continue
        texts = [_signed(value) if isinstance(value, str) else "" for value in cells.values]
        sign, shown = _shown_decimal(texts)
        if shown:
            is_stray = len(shown) < _DECIDING_CELLS / 2 and cells.counts[shown].sum() < _STRAY_SHARE * cells.filled
            (strays if is_stray else proofs).setdefault(sign, (name, texts[shown[0]]))
            if not is_stray:
                continue
        others = [text for index, text in enumerate(texts) if text and index not in shown]
        if any(map(is_ambiguous, others)):
            doubts.append((name, others))
    if not proofs and not _would_multiply(strays, doubts):
        proofs = strays
    if len(proofs) == 2:
        comma_column, comma = proofs[","]
        point_column, point = proofs["."]
        raise _question(
            f"{comma_column} has {quoted(comma)}, but {point_column} has {quoted(point)}: "
            "which sign is the decimal sign?"
        )
    if proofs:
        return next(iter(proofs))
    if usual is not None or not doubts:
        return usual or "."
    name, cells_in_doubt = doubts[0]
    return _guess_decimal(name, cells_in_doubt, commas=commas)


def _would_multiply(signs: Iterable[Decimal], doubts: Sequence[tuple[str, Sequence[str]]]) -> bool:
    """Return whether one of these decimal signs would read cells as thousands, as the comma does with 1.018."""
    ambiguous = [text for _, texts in doubts for text in filter(is_ambiguous, texts)]
    return any(sign not in text for sign in signs for text in ambiguous)


def _shown_decimal(texts: Sequence[str]) -> tuple[Decimal, list[int]]:
    """Return the decimal sign of most of the first cells that have only one reading, and the indices of those cells."""
    shown: dict[Decimal, list[int]] = {}
    for index, text in enumerate(texts):
        if "." not in text and "," not in text:
            continue
        readings = [sign for sign, pattern in _NUMBERS.items() if pattern.fullmatch(text)]
        if len(readings) == 1:
            shown.setdefault(readings[0], []).append(index)
            if sum(map(len, shown.values())) == _DECIDING_CELLS:
                break
    return max(shown.items(), key=lambda item: len(item[1]), default=(".", []))


def _guess_decimal(name: str, cells_in_doubt: Sequence[str], *, commas: bool) -> Decimal:
    """Return the decimal sign of a column with numbers such as 1.234 if that is safe, or raise QuestionError."""
    example = next(text for text in cells_in_doubt if is_ambiguous(text))
    # Words such as "pending" do not count as evidence.
    numbers = filter(_is_number, cells_in_doubt)
    beside = next((text for text in numbers if not is_ambiguous(text)), None)
    if commas and (beside is None or "," in example):
        # In a comma-separated file, two cases are safe. If all cells look like 1.234, they are measurements with three
        # decimals, because among amounts in thousands, some would be below 1.000. And the comma of a quoted "1,234"
        # separates thousands.
        return "."
    values = quoted(example) + (f" beside {quoted(beside)}" if beside else "")
    raise _question(f"{name} has {values}: is the {'point' if '.' in example else 'comma'} a decimal sign?")


def _has_numbers(texts: Sequence[str]) -> bool:
    """Return whether most texts are numbers in any notation."""
    return 2 * sum(map(_is_number, texts)) > len(texts)


def _is_number(text: str) -> bool:
    return any(pattern.fullmatch(text) for pattern in _NUMBERS.values())


def _question(message: str) -> QuestionError:
    return QuestionError(
        message, hint="add --decimal . or --decimal , to the command", option="decimal", choices=(".", ",")
    )


def has_unit(text: str) -> bool:
    """Return whether a text is a number with a unit."""
    return unit_of(text) != ""


def unit_of(text: str) -> str:
    """Return the unit of an amount, or an empty text."""
    match = _AMOUNT.fullmatch(text)
    # A number has its unit either before or behind it.
    if match is None or bool(match["currency"]) == bool(match["unit"]):
        return ""
    return match["currency"] or match["unit"]


def units_in(cells: Cells) -> tuple[str, ...]:
    """Return the units of a column, or none if a cell has anything else than a number with a unit."""
    units: set[str] = set()
    for value in cells.values:
        if isinstance(value, str) and value.lower() in NONE:
            continue
        units.add(unit_of(value) if isinstance(value, str) else "")
        if "" in units or len(units) > _MAX_UNITS:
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
    return Cells([_bare(value, unit) for value in cells.values], cells.codes, unit)


def _bare(value: object, unit: str) -> object:
    if not isinstance(value, str) or value.lower() in NONE:
        return value
    return value.removeprefix(unit).removesuffix(unit).strip()
