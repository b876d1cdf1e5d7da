"""At a site with a privacy budget, one added row changes how no other row is read, in any format."""

from __future__ import annotations

import random
from datetime import date
from pathlib import Path

import numpy as np
import pytest

from fedbus.data.formats.child_process import one_child
from fedbus.data.tables.notation import find_notation
from fedbus.data.tables.single_cells import cells_of, numbers_of
from tests.support.file_pairs import HEADER, ROWS, FilePair, usual_rows
from tests.support.table_files import WRITERS, Raw

ODD_CELLS = [
    *("120 118 121 130 125 119 122 127", "unknown", "total", "NA", "", None, "5 kg", "<5", "007", "1.5-", "2-"),
    *("1,02", "1.234,5", "1e400", "9007199254740993", 10**400, 2**62, -0.0, float("inf"), 1e39, True, False, 1.0),
    *("31.12.9999", "0001-01-01", "01/31/2024", "00/00/0000", "2024-01-05T10:00:00.123456789+01:00", "May 1, 2024"),
    *(date(9999, 12, 31), date(1, 1, 1), [1, 2], {"bytes": "a"}, "north\0x", "NORTH", "\ud800", "\ufeffnorth", "\x81"),
    *("two\nlines", 'say "hi"', "photo.png", "PAR1", "@data", "%", "#", "x" * 200_000),
    *map(Raw, ('"feels dizzy', '"', "'", "a,b;c\td e", '"a"b"', "{0 1")),
]


def odd_row(rng: random.Random) -> list:
    """Return a usual row with some odd cells, a row of one odd cell, or a header. It may be too short or too long."""
    row = rng.choice(usual_rows())
    match rng.randrange(8):
        case 0:
            row = [rng.choice(ODD_CELLS)] * len(row)
        case 1:
            row = rng.choice([HEADER, ["years", "mg", "flag", "date", "Erna Miller", "HIV"]])[:]
        case _:
            for column in rng.sample(range(len(row)), rng.randint(1, 4)):
                row[column] = rng.choice(ODD_CELLS)
    return rng.choice([row] * 6 + [row[: rng.randrange(len(row))], [*row, rng.choice(ODD_CELLS)]])


@pytest.mark.parametrize("pairs", [20, pytest.param(300, marks=pytest.mark.full)])
@pytest.mark.parametrize("name", WRITERS)
@pytest.mark.large
def test_an_added_row_changes_no_other(name: str, pairs: int, tmp_path: Path) -> None:
    rng = random.Random(name)
    with one_child():
        pair = FilePair(tmp_path / "site", name)
        assert_read_right(pair)
        for _ in range(pairs):
            rows = usual_rows()
            position = rng.choice([0, ROWS, rng.randrange(ROWS)])
            rows.insert(position, odd_row(rng))
            pair.write(rows)
            pair.assert_others_unchanged(position)


def assert_read_right(pair: FilePair) -> None:
    table = pair.first
    notation = find_notation(table, table.columns)
    _, doses, _, days, wards, _ = (cells_of(table, name) for name in table.columns)
    rows = usual_rows()
    np.testing.assert_array_equal(numbers_of("number", doses, notation), [row[1] for row in rows])
    np.testing.assert_array_equal(
        numbers_of("date", days, notation), [(row[3] - date(1970, 1, 1)).days for row in rows]
    )
    assert [wards.values[code] for code in wards.codes] == [row[4] for row in rows]
