"""Make up columns whose meaning is known, and write them as real exports do, in each format that a site reads."""

from __future__ import annotations

from collections.abc import Callable
from datetime import date, timedelta
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
import pandas
import polars
import pyreadstat

from tests.support.table_files import WRITERS

ROWS = 90


class Written(NamedTuple):
    """A column at one site.

    Attributes:
        cells: what the export has, with None for an empty cell.
        labels: its value labels, which formats without them replace by ``without_labels``.
        dtype: the type of its numbers in Parquet, NumPy and Stata files.
        is_harmless: whether it must be read without a question.
    """

    cells: list[Any]
    is_harmless: bool = True
    labels: dict[int, str] | None = None
    without_labels: list[Any] | None = None
    dtype: Any = None


class Case(NamedTuple):
    """A kind of column.

    Attributes:
        draw: returns one site's true values, with None for a missing one, and how the site writes them.
        term: the number that a plan computes from the column, which is called ``{x}``.
        truth: the same number, from a true value.
        declared: what an analyst would write at first.
        answered: the declaration after the question, or None if only the site can settle it.
    """

    draw: Callable[[np.random.Generator], tuple[list[Any], Written]]
    term: str
    truth: Callable[[Any], float]
    declared: str
    answered: str | None = None


def one_of(random, options):
    return options[random.integers(len(options))]


def evenly(random, values, missing=0):
    """Return each value about equally often, and some missing values."""
    cells = [None] * missing + [values[row % len(values)] for row in range(ROWS - missing)]
    return [cells[row] for row in random.permutation(ROWS)]


def words(values, *spellings, missing=(None, "NA", "N/A", "?", "."), harmless=True):
    """Return a drawer of categories, which a site writes in one of these ways."""

    def draw(random):
        truth = evenly(random, values, missing=10)
        cell_of = dict(zip(values, one_of(random, [values, *spellings]), strict=True)) | {None: one_of(random, missing)}
        return truth, Written([cell_of[value] for value in truth], harmless)

    return draw


def two_spellings(random):
    truth = evenly(random, ["left", "right", "left"])
    return truth, Written([word.upper() if row % 2 else word for row, word in enumerate(truth)], is_harmless=False)


def a_few_capitals(random):
    truth = evenly(random, ["current", "never", "former"])
    return truth, Written([word.title() if row < 4 else word for row, word in enumerate(truth)])


def dates(first_year, last_year, formats, harmless):
    def draw(random):
        days = random.integers(0, 365 * (last_year - first_year), ROWS).tolist()
        truth = [date(first_year, 1, 1) + timedelta(days=day) for day in days]
        notation = one_of(random, formats)
        cells = truth if notation == "typed" else [day.strftime(notation) for day in truth]
        return truth, Written(cells, harmless)

    return draw


def numbers(values, write=lambda number: number, missing=(None,), harmless=True, dtypes=(None,)):
    def draw(random):
        truth = evenly(random, values, missing=10 if missing else 0)
        mark = one_of(random, missing or [None])
        cells = [mark if number is None else write(number) for number in truth]
        return truth, Written(cells, harmless, dtype=one_of(random, dtypes))

    return draw


def coded(random):
    truth = evenly(random, ["Female", "Male", "Female"])
    order = one_of(random, [("Female", "Male"), ("Male", "Female")])
    codes = [1 + order.index(sex) for sex in truth]
    return truth, Written(codes, False, dict(enumerate(order, 1)), without_labels=truth)


def zero_is_not_measured(random):
    truth = evenly(random, [*range(150, 190)], missing=12)
    cells = [0 if height is None else height for height in truth]
    return truth, Written(cells, False, {0: "scale broken"}, without_labels=truth)


def days_since_2000(day):
    return (day - date(2000, 1, 1)).days


SINCE_2000 = 'I({x} - as.Date("2000-01-01"))'
DATE = 'type = "date"'
NUMBER = 'type = "number"'
FULL_YEARS = ["typed", "%Y-%m-%d", "%d.%m.%Y", "%d%b%Y", "%d-%b-%Y", "%B %d, %Y", "%Y/%m/%d", "%d%b%Y:00:00:00"]
CASES = {
    "born": Case(
        dates(1930, 2004, ["%d.%m.%y", "%d-%b-%y", "%d%b%y", "%b %d, %y"], harmless=False),
        SINCE_2000,
        days_since_2000,
        DATE,
        "range = [1920-01-01, 2010-12-31]",
    ),
    "seen": Case(dates(2015, 2024, FULL_YEARS, harmless=True), SINCE_2000, days_since_2000, DATE),
    "backwards": Case(
        dates(2012, 2024, ["%y-%m-%d"], harmless=False),
        SINCE_2000,
        days_since_2000,
        "range = [1950-01-01, 2040-12-31]",
    ),
    "gene": Case(
        words(["AA", "Aa", "aa"], harmless=False), 'I({x} == "aa")', "aa".__eq__, "", 'categories = ["AA", "Aa", "aa"]'
    ),
    "rhesus": Case(
        words(["Dd", "dd", "weak"], harmless=False),
        'I({x} == "Dd")',
        "Dd".__eq__,
        'categories = ["Dd", "weak"]',
        'categories = ["Dd", "dd", "weak"]',
    ),
    "side": Case(two_spellings, 'I({x} == "left")', "left".__eq__, "", 'spellings = "merge"'),
    "smoker": Case(a_few_capitals, 'I({x} == "never")', "never".__eq__, 'categories = ["current", "never", "former"]'),
    "answer": Case(
        words(
            ["Yes", "No"], ["yes", "no"], ["Y", "N"], ["TRUE", "FALSE"], [1, 0], missing=(None, "NA", "-", "unknown")
        ),
        "{x}",
        "Yes".__eq__,
        'type = "yes-no"',
    ),
    "ward": Case(
        words(["North End", "Süd"], ["north end", "süd"], ["North\xa0End", "Süd"], [" North  End", "SÜD "]),
        'I({x} == "Süd")',
        "Süd".__eq__,
        'categories = ["North End", "Süd"]',
    ),
    "receptor": Case(
        words(["+", "-", "++"], ["+", "–", "++"], harmless=False),
        'I({x} == "+")',
        "+".__eq__,
        "",
        'categories = ["-", "+", "++"]',
    ),
    "continent": Case(
        words(["EU", "NA", "AS"], missing=(None,), harmless=False),
        'I({x} == "EU")',
        "EU".__eq__,
        "",
        'categories = ["EU", "NA", "AS"]',
    ),
    "enzyme": Case(
        words(["present", "null", "weak"], missing=(None,), harmless=False),
        'I({x} == "weak")',
        "weak".__eq__,
        "",
        'categories = ["present", "null", "weak"]',
    ),
    "ion": Case(
        words(["Na", "K", "Cl"], missing=("NA",), harmless=False),
        'I({x} == "K")',
        "K".__eq__,
        'categories = ["Na", "K", "Cl"]',
        'categories = ["Na", "K", "Cl"], missing = "NA"',
    ),
    "sex": Case(
        coded,
        'I({x} == "Male")',
        "Male".__eq__,
        'categories = { 1 = "Female", 2 = "Male" }',
        'categories = ["Female", "Male"]',
    ),
    "height": Case(zero_is_not_measured, "{x}", float, NUMBER, "missing = [0]"),
    "hba1c": Case(numbers([5.6, 5.7, 5.8], dtypes=(np.float32, np.float64)), "I({x} >= 5.7)", (5.7).__le__, NUMBER),
    "widened": Case(
        numbers([0.1, 0.3, 0.7], lambda number: float(np.float32(number))), "I({x} > 0.3)", (0.3).__lt__, NUMBER
    ),
    "pressure": Case(numbers([*range(100, 180)], missing=(None, "NA", "-", "n/a", "None", ".")), "{x}", float, NUMBER),
    "cigarettes": Case(
        numbers([0, 5, 10, 20], lambda count: count or "none", missing=(), harmless=False), "{x}", float, NUMBER
    ),
    "costs": Case(
        numbers([0, 30, 75, 410], lambda cost: cost or "-", missing=(), harmless=False), "{x}", float, NUMBER
    ),
    "dose": Case(
        numbers([10, 20, 40], missing=("-",), harmless=False), "{x}", float, NUMBER, f'{NUMBER}, missing = ["-"]'
    ),
    "grade": Case(numbers([1, 2, 3], {1: 1, 2: "2-", 3: 3}.get, harmless=False), "{x}", float, NUMBER),
    "share": Case(
        numbers([25, 50, 80], lambda share: "50%" if share == 50 else share / 100, harmless=False), "{x}", float, NUMBER
    ),
}


def _frame(columns: dict[str, Written]) -> pandas.DataFrame:
    """Give each column one type, which is text if its cells are mixed."""
    frame = {}
    for name, column in columns.items():
        types = {type(cell) for cell in column.cells if cell is not None}
        if types <= {int, float}:
            frame[name] = np.array(column.cells, column.dtype or float)
        elif types == {date}:
            frame[name] = np.array(column.cells, "datetime64[s]").astype("datetime64[us]")
        else:
            frame[name] = pandas.Series(["" if cell is None else str(cell) for cell in column.cells], dtype=object)
    return pandas.DataFrame(frame)


def _arrays(columns: dict[str, Written]) -> dict[str, np.ndarray]:
    frame = _frame(columns)
    return {name: frame[name].to_numpy(str if frame[name].dtype == object else None) for name in frame}


def _labels(columns: dict[str, Written]) -> dict[str, dict[int, str]]:
    return {name: column.labels for name, column in columns.items() if column.labels}


def _write_rows(name: str, path: Path, columns: dict[str, Written]) -> None:
    # Only spreadsheets have typed dates.
    cells = [
        [cell.isoformat() if isinstance(cell, date) and "book" not in name else cell for cell in column.cells]
        for column in columns.values()
    ]
    WRITERS[name](path, [[*columns], *map(list, zip(*cells, strict=True))])


WITH_LABELS = {
    "spss.sav": lambda path, columns: pyreadstat.write_sav(
        _frame(columns), path, variable_value_labels=_labels(columns)
    ),
    "stata.dta": lambda path, columns: _frame(columns).to_stata(
        path, write_index=False, value_labels=_labels(columns), version=118
    ),
}
TYPED = {
    "sas.xpt": lambda path, columns: pyreadstat.write_xport(_frame(columns), path),
    "frame.parquet": lambda path, columns: polars.DataFrame(_arrays(columns)).write_parquet(path),
    "arrays.npz": lambda path, columns: np.savez(path, **_arrays(columns)),
}
OF_ROWS = ("plain.csv", "german.csv", "wide.tsv", "weka.arff", "records.json", "lines.jsonl", "book.xlsx", "book.ods")
FORMATS = (*WITH_LABELS, *TYPED, *OF_ROWS)


def write_site(path: Path, columns: dict[str, Written]) -> None:
    """Write a table in the format that the file's name has in ``FORMATS``."""
    if path.name in WITH_LABELS:
        return WITH_LABELS[path.name](path, columns)
    plain = {name: column._replace(cells=column.without_labels or column.cells) for name, column in columns.items()}
    return TYPED[path.name](path, plain) if path.name in TYPED else _write_rows(path.name, path, plain)
