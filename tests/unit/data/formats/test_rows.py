"""The rows of files with typed cells, such as sheets and JSON."""

import math

import pytest

from fedbus.data.formats.fixed.rows import named_rows


@pytest.mark.parametrize("cell", [0, 0.0, False, "0", True, -2.5, "a"])
def test_one_value_keeps_a_row_even_if_it_is_zero_or_false(cell):
    rows = named_rows(["a", "b"], [(2, [cell, cell]), (3, [None, cell]), (5, [cell])])
    assert rows.numbers == [2, 3, 5]
    assert (rows.columns["a"].tolist(), rows.columns["b"].tolist()) == ([cell, "", cell], [cell, cell, ""])


def test_empty_rows_are_dropped_and_only_lines_that_are_no_rows_count_as_broken():
    lines = [[], [None, math.nan], [" ", "\0"], None, ["", "", "surplus"], [1, "x", "surplus"]]
    rows = named_rows(["a", "b"], enumerate(lines, 1))
    assert (rows.numbers, rows.broken) == ([6], [4])
    assert {name: column.tolist() for name, column in rows.columns.items()} == {"a": [1], "b": ["x"]}
