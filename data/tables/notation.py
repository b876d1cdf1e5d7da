"""Settle once for a whole table how it writes numbers and dates, and convert its cells accordingly."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Literal, NamedTuple

import numpy as np
from numpy.typing import NDArray

from fedbus.data.errors import QuestionError
from fedbus.data.tables.cells import Cells
from fedbus.data.tables.dates import find_day_first
from fedbus.data.tables.marks import quoted
from fedbus.data.tables.table import Table
from fedbus.data.tables.units import without_unit

Decimal = Literal[".", ","]
_PROOFS = 100
"""Number of cells that show a decimal sign after which a column is settled. A few may be misspelt."""
_CURRENCY = r"(?:[€$£¥]|EUR|USD|GBP|CHF)"
_BLANKS = " \u00a0\u2009\u202f"


class Notation(NamedTuple):
    """The decimal sign of a table, and whether 05/01/2024 is the 5th of January."""

    decimal: Decimal = "."
    day_first: bool = False


def _number(decimal: str, thousands: str) -> re.Pattern[str]:
    """Return the pattern of a number. Signs between thousands must have groups of three digits behind them.

    A number does not begin with 0 and another digit: 01234 is a code.
    """
    return re.compile(
        rf"(?P<sign>[-+−]?)\s*{_CURRENCY}?\s*(?=[{decimal}]?\d)"
        rf"(?P<whole>0|[1-9]\d{{0,2}}(?P<group>[{thousands}'’{_BLANKS}])\d{{3}}(?:(?P=group)\d{{3}})*|[1-9]\d*)?"
        rf"(?P<rest>(?:[{decimal}]\d*)?(?:[eE][-+]?\d+)?)\s*(?:%|{_CURRENCY})?"
    )


_NUMBERS: dict[Decimal, re.Pattern[str]] = {".": _number(".", ","), ",": _number(",", ".")}
_AMBIGUOUS = re.compile(rf"[-+−]?\s*{_CURRENCY}?\s*[1-9]\d{{0,2}}[.,]\d{{3}}\s*(?:%|{_CURRENCY})?")
"""A number that may have a decimal sign, or one between thousands."""


def _signed(text: str, *, whole: bool = False) -> str:
    """Return a text with a leading minus if it is negative in the notation of accountants: `(12.50)` or `12.50-`."""
    # Whole numbers such as `2-` and `65-` may be grades or open ranges, so they count only with `whole`.
    if text.endswith("-") and (whole or "." in text or "," in text):
        return f"-{text[:-1]}"
    return f"-{text[1:-1]}" if text.startswith("(") and text.endswith(")") else text


def is_code(text: str) -> bool:
    """Return whether a text has digits that begin with 0, as in the postcode 01234."""
    return text[:1] == "0" and len(text) > 1 and text.isdigit()


def numbers_in(values: Sequence[Any], decimal: Decimal) -> NDArray[np.float64]:
    """Return cells as float64 [n], with NaN for everything except finite numbers."""
    import pandas

    known = [value if isinstance(value, int | float | str) else None for value in values]
    if decimal == ",":
        known = [None if isinstance(value, str) else value for value in known]
    numbers = np.array(pandas.to_numeric(pandas.Series(known, dtype=object), errors="coerce"), np.float64)
    # pandas reads codes such as 01234, too.
    numbers[[index for index, value in enumerate(known) if isinstance(value, str) and is_code(value)]] = np.nan
    texts = {
        index: values[index] for index in np.flatnonzero(np.isnan(numbers)).tolist() if isinstance(values[index], str)
    }
    has_minus_behind = any(text.endswith("-") and decimal in text for text in texts.values())
    for index, text in texts.items():
        if match := _NUMBERS[decimal].fullmatch(_signed(text, whole=has_minus_behind)):
            sign, whole, rest = match["sign"].replace("−", "-"), match["whole"] or "0", match["rest"]
            numbers[index] = float(sign + whole.replace(match["group"] or " ", "") + rest.replace(",", "."))
    numbers[~(np.abs(numbers) <= np.finfo(np.float32).max)] = np.nan
    return numbers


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
    texts = {name: without_unit(cells) for name in columns if isinstance(cells := table.cells(name), Cells)}
    if decimal is None:
        decimal = find_decimal(texts, usual=usual.decimal if usual else None, commas=table.commas)
    if day_first is None:
        # Countries with decimal commas write the day first.
        day_first = find_day_first(texts, usual=usual.day_first if usual else True if decimal == "," else None)
    return Notation(decimal, day_first)


def find_decimal(columns: Mapping[str, Cells], *, usual: Decimal | None, commas: bool) -> Decimal:
    """Return the decimal sign that the cells of a table show.

    Args:
        columns: the columns of text.
        usual: the sign in similar tables, which decides if the cells do not.
        commas: whether commas separate the cells. Programs that write such files use decimal points.

    Raises QuestionError if no cell shows it, but `1.234` may be 1234, or if columns have different signs.
    """
    proofs: dict[Decimal, tuple[str, str]] = {}
    doubts: list[tuple[str, Sequence[str]]] = []
    for name, cells in columns.items():
        texts = [_signed(value) for value in cells.values if isinstance(value, str)]
        if not _has_numbers(texts[:_PROOFS]):
            continue
        signs = Counter[Decimal]()
        examples: dict[Decimal, str] = {}
        for text in texts:
            if "." in text or "," in text:
                readings = [sign for sign, pattern in _NUMBERS.items() if pattern.fullmatch(text)]
                if len(readings) == 1:
                    signs[readings[0]] += 1
                    examples.setdefault(readings[0], text)
                    if signs.total() == _PROOFS:
                        break
        if signs:
            sign = signs.most_common(1)[0][0]
            proofs.setdefault(sign, (name, examples[sign]))
        elif any(map(_AMBIGUOUS.fullmatch, texts)):
            doubts.append((name, texts))
    if len(proofs) == 2:
        (one, comma), (other, point) = proofs[","], proofs["."]
        raise _question(f"{one} has {quoted(comma)}, but {other} has {quoted(point)}: which sign is the decimal sign?")
    if proofs:
        return next(iter(proofs))
    if usual is not None or not doubts:
        return usual or "."
    name, cells_in_doubt = doubts[0]
    example = next(text for text in cells_in_doubt if _AMBIGUOUS.fullmatch(text))
    beside = next((text for text in cells_in_doubt if not _AMBIGUOUS.fullmatch(text)), None)
    if commas and (beside is None or "," in example):
        # Measurements are often written with three decimals. Among amounts with points between thousands, some would
        # be below 1.000. A comma in quotes separates thousands.
        return "."
    values = quoted(example) + (f" beside {quoted(beside)}" if beside else "")
    raise _question(f"{name} has {values}: is the {'point' if '.' in example else 'comma'} a decimal sign?")


def _has_numbers(texts: Sequence[str]) -> bool:
    """Return whether most texts are numbers in any notation."""
    return 2 * sum(any(pattern.fullmatch(text) for pattern in _NUMBERS.values()) for text in texts) > len(texts)


def _question(message: str) -> QuestionError:
    return QuestionError(
        message, hint="add --decimal . or --decimal , to the command", option="decimal", choices=(".", ",")
    )
