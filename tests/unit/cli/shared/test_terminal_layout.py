"""Lines, cells and signs are shared out so that a picture fits."""

from __future__ import annotations

import pytest
from rich.console import Group

from fedbus.cli.shared.terminal_layout import Listing, divide_lines
from fedbus.cli.shared.terminal_text import cells, clock, packed, rate, sparkline


def listing(wanted: int, least: int = 1) -> Listing:
    return Listing(wanted, lambda _: Group(), least)


@pytest.mark.parametrize(
    ("height", "wanted", "heights"),
    [(10, [3, 3], [3, 3]), (5, [9, 1, 9], [2, 1, 2]), (6, [9, 1, 9], [3, 1, 2]), (3, [9, 9, 9], [1, 1, 1])],
)
def test_lines_are_divided_as_evenly_as_the_tables_need(height: int, wanted: list[int], heights: list[int]) -> None:
    assert divide_lines(height, [listing(lines) for lines in wanted]) == heights


def test_each_table_gets_its_least_height_first() -> None:
    assert divide_lines(9, [listing(9, 5), listing(9), listing(9)]) == [5, 2, 2]


@pytest.mark.parametrize(
    ("counts", "width", "shown"),
    [
        ({"a": 2, "b": 0, "c": 1}, 10, {"a": 2, "c": 1}),
        ({"a": 9_999, "b": 1}, 10, {"a": 9, "b": 1}),
        ({"a": 500, "b": 500}, 11, {"a": 6, "b": 5}),
        ({"a": 5, "b": 5, "c": 5}, 2, {"a": 1, "b": 1}),
        ({}, 10, {}),
    ],
)
def test_each_non_zero_count_gets_a_cell(counts: dict[str, int], width: int, shown: dict[str, int]) -> None:
    assert cells(counts, width) == shown


def test_a_curve_begins_at_the_first_value_and_ends_at_the_last() -> None:
    assert sparkline([0, 1, 2, 3, 4, 5, 6, 7], 8, plain=False) == "▁▂▃▄▅▆▇█"
    assert sparkline(range(10_000), 3, plain=True) == "_=#"
    assert sparkline([0.5, 0.5], 8, plain=False) == "▁▁"
    assert sparkline([], 8, plain=False) == ""


def test_entries_are_not_broken() -> None:
    assert packed([(4, "a"), (4, "b"), (4, "c")], 10, 2) == [["a", "b"], ["c"]]


def test_times_and_rates_are_short() -> None:
    assert [clock(seconds) for seconds in (-1, 7.9, 272, 3723)] == ["0:00", "0:07", "4:32", "1:02:03"]
    assert [rate(count, 60, "updates") for count in (0, 6, 60, 7200, 64200)] == [
        "0 updates/s",
        "6 updates/min",
        "1 updates/s",
        "120 updates/s",
        "1,070 updates/s",
    ]
