"""The typed parser of long tables changes no value."""

from __future__ import annotations

import pytest

from fedbus.data.formats.delimited_cells import Body, NumberColumns, parse_typed
from fedbus.data.formats.dialects import Dialect


@pytest.mark.parametrize("code", ["00501", "01234", "09"])
def test_only_the_column_with_a_leading_zero_stays_text(code: str) -> None:
    body = Body(f"10115,0\n80331,0.5\n{code},100\n", 0, Dialect(","), 2)
    postcodes, amounts = parse_typed(body, NumberColumns((0, 1)))
    assert (postcodes.tolist(), amounts.tolist()) == (["10115", "80331", code], [0, 0.5, 100])
