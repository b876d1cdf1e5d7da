"""A cell gets the value that its writer has meant, or none. It never gets another one."""

from __future__ import annotations

from datetime import datetime, timedelta
from math import nan

import numpy as np
import pytest

from fedbus.data.errors import QuestionError
from fedbus.data.tables.days import days_as_dates, days_in, find_day_first, in_century_until
from fedbus.data.tables.notation import Decimal, numbers_in, units_in, without_unit
from fedbus.data.tables.table import Cells, distinct_cells

NUMBERS = {
    "1,234,567.5": 1234567.5,
    "1 234.5": 1234.5,
    "1’234": 1234,
    "−12.5": -12.5,
    "-$1,200": -1200,
    "(1,200)": -1200,
    "$.5": 0.5,
    "2.5e-3 EUR": 0.0025,
    "7 %": 7,
    "0": 0,
    "3e38": 3e38,
    "-4e38": nan,
    "inf": nan,
    "01234": nan,
    "12,34.5": nan,
    "1,234 567": nan,
    "(12": nan,
    "12)": nan,
    "65-": nan,
    "$": nan,
}
DATES = {
    "2024-05-07": datetime(2024, 5, 7),
    "2024/5/07": datetime(2024, 5, 7),
    "2024/5/7": datetime(2024, 5, 7),
    "2024/5/7 9:05": datetime(2024, 5, 7, 9, 5),
    "13/5/7": None,
    "2024-05": datetime(2024, 5, 1),
    "07.05.24": datetime(2024, 5, 7),
    "Sep 7, 2024": datetime(2024, 9, 7),
    "June 7 2024": datetime(2024, 6, 7),
    "7-Sep-69": datetime(1969, 9, 7),
    "7. June 2024": datetime(2024, 6, 7),
    "07jun2024": datetime(2024, 6, 7),
    "07JUN24:14:30:15": datetime(2024, 6, 7, 14, 30, 15),
    "2024-05-07T14:30:15.25Z": datetime(2024, 5, 7, 14, 30, 15, 250_000),
    "2024-05-07 01:30+02:00": datetime(2024, 5, 6, 23, 30),
    "2024-05-07 01:30 -0200": datetime(2024, 5, 7, 3, 30),
    "Sep 7, 2024, 2:30 PM": datetime(2024, 9, 7, 14, 30),
    "Sep 7, 2024 12:30am": datetime(2024, 9, 7, 0, 30),
    "0002-01-01": datetime(2, 1, 1),
    "9998-12-31": datetime(9998, 12, 31),
    "0001-12-31": None,
    "9999-01-01": None,
    "2023-02-29": None,
    "2024-05-07 2 o'clock": None,
    "07jun2024 2 o'clock": None,
}


def cells(*texts: str) -> Cells:
    return distinct_cells(np.array(texts, object))


def days(*dates: datetime | None) -> list[float]:
    return [(date - datetime(1970, 1, 1)) / timedelta(days=1) if date else nan for date in dates]


def same(expected: list[float]) -> object:
    return pytest.approx(expected, rel=1e-14, nan_ok=True)


@pytest.mark.parametrize("decimal", ".,")
def test_numbers_are_the_same_with_either_decimal_sign(decimal: Decimal) -> None:
    signs = str.maketrans(".,", ",." if decimal == "," else ".,")
    assert numbers_in([text.translate(signs) for text in NUMBERS], decimal).tolist() == same([*NUMBERS.values()])
    assert numbers_in([text.translate(signs) for text in ("12.50-", "65-")], decimal).tolist() == [-12.5, -65]
    assert numbers_in([7, True, 2.5, 10**400, None], decimal).tolist() == same([7, 1, 2.5, nan, nan])


@pytest.mark.parametrize(
    ("texts", "units", "bare"),
    [
        (["80 MB", "1.5MB", "none"], ("MB",), ["80", "1.5", "none"]),
        (["SEK 80", "SEK9"], ("SEK",), ["80", "9"]),
        (["80 MB", "2 GB"], ("GB", "MB"), None),
        (["80 MB", "90"], (), None),
        (["SEK 80 each"], (), None),
        (["1st", "21st"], (), None),
        ([f"12{seat}" for seat in "ABCDF"], tuple("ABCDF"), None),
        ([f"12{seat}" for seat in "ABCDFG"], (), None),
    ],
)
def test_a_unit_is_removed_only_if_all_cells_have_it(
    texts: list[str], units: tuple[str, ...], bare: list[str] | None
) -> None:
    assert (units_in(cells(*texts)), without_unit(cells(*texts)).values) == (units, bare or texts)


@pytest.mark.parametrize("day_first", [False, True])
def test_the_order_of_day_and_month_changes_only_dates_that_leave_it_open(day_first: bool) -> None:
    for text, date in DATES.items():
        assert days_in([text], day_first=day_first).tolist() == same(days(date)), text
    date = datetime(2024, 5, 7) if day_first else datetime(2024, 7, 5)
    mixed = ["soon", "07/05/2024", None, "7-5-24", date, "07/05/2024"]
    assert days_in(mixed, day_first=day_first).tolist() == same(days(None, date, None, date, date, date))


@pytest.mark.parametrize(
    ("texts", "usual", "day_first"),
    [
        (["13/12/2024"], False, True),
        (["12/13/2024"], True, False),
        (["5/14/2024", "13/5/2024", "15-5-2024"], False, True),
        (["14/5/2024", "5/13/2024", "5/15/2024"], True, False),
        (["unknown", "13/13/2024", "12/1/2024"], False, False),
        (["12/1/2024"], True, True),
        (["12/1/2024"], None, None),
        (["13.05.2024", "2024-05-07", "13-May-2024", "1/12/2024"], None, None),
        (["07.05.2024", "2024-05-07"], None, False),
    ],
)
def test_most_dates_that_show_their_order_decide_it(
    texts: list[str], usual: bool | None, day_first: bool | None
) -> None:
    columns = {"town": cells("Ulm"), "seen": cells(*texts)}
    if day_first is None:
        with pytest.raises(QuestionError, match="seen"):
            find_day_first(columns, usual=usual)
    else:
        assert find_day_first(columns, usual=usual) is day_first


@pytest.mark.parametrize(
    ("last", "read", "meant"),
    [
        ("2030-06-15", "2030-06-15T18:00", "2030-06-15T18:00"),
        ("2030-06-15", "2030-06-16T00:00", "1930-06-16T00:00"),
        ("2030-06-30", "2030-07-01T00:00", "1930-07-01T00:00"),
        ("2075-12-31", "1975-12-31T06:00", "2075-12-31T06:00"),
        ("1850-01-01", "2024-03-01T00:00", "1824-03-01T00:00"),
        ("1950-01-01", "2000-02-28T00:00", "1900-02-28T00:00"),
        ("1950-01-01", "2000-02-29T00:00", "NaT"),
        ("1950-01-01", "NaT", "NaT"),
    ],
)
def test_a_date_keeps_its_day_and_time_in_another_century(last: str, read: str, meant: str) -> None:
    since_1970 = (np.array([read], "datetime64[m]") - np.datetime64(0, "m")) / np.timedelta64(1, "D")
    assert str(days_as_dates(in_century_until(since_1970, last))[0].astype("datetime64[m]")) == meant
