"""A line that fedbus offers for a plan is valid TOML, whatever the column's name."""

from __future__ import annotations

import tomllib

import pytest

from fedbus.data.tables.questions import value_line


@pytest.mark.parametrize("column", ["age", "time.id", "Crohn's", 'größe "cm" 🐈', "a\\b\x7f\n"])
def test_the_line_reads_back(column: str) -> None:
    formula = f'ifelse(site() == "bern", 1 - `{column}`, `{column}`)'
    assert tomllib.loads(value_line(column, formula)) == {column: {"value": formula}}
