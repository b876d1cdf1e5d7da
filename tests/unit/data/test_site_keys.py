"""The keys of a site's rows decide their side, so they never change, and neither does notation change them."""

from __future__ import annotations

import hashlib
import struct
from pathlib import Path

import numpy as np
import pytest

from fedbus.data.sites.content_keys import exact_row_keys, row_keys
from fedbus.data.sites.id_columns import CodedColumn, id_key, look_like_ids, paired_codes
from fedbus.data.sites.reading import open_source
from fedbus.data.sites.serial_codes import are_serial_codes
from fedbus.data.sites.sex_and_age import mixed_share, span_decades

TABLE = "dose,ward,smoker,seen\n1.5,North,yes,1970-01-03\n0,south,no,1970-02-01\n-2,,yes,1971-01-01\n"


def keys_of(path: Path, text: str, *, is_exact: bool = False) -> list[int]:
    path.write_text(text)
    with open_source(path, None, (), [].append) as source:
        keys = row_keys(source.contents, source.contents)
        return (exact_row_keys(source.contents, keys) if is_exact else keys).tolist()


def split_mix(key: int) -> int:
    key = (key ^ key >> 30) * 0xBF58476D1CE4E5B9 % 2**64
    key = (key ^ key >> 27) * 0x94D049BB133111EB % 2**64
    return key ^ key >> 31


def cell_key(cell: str | float) -> int:
    content = hashlib.sha256(cell.encode()).digest()[:8] if isinstance(cell, str) else struct.pack("<f", cell)
    return int.from_bytes(content, "little")


def row_key(**cells: str | float) -> int:
    return split_mix(
        (1 + sum(split_mix(cell_key(cell) ^ cell_key(f"{name}[0]")) for name, cell in cells.items())) % 2**64
    )


@pytest.mark.parametrize(
    "text",
    [TABLE, "Seen;Ward;Smoker;Dose\n1970-01-03;north;1;1,50\n1970-02-01;SOUTH;0;-0,0\n1971-01-01;NA;1;-2\n"],
)
def test_keys_follow_the_released_arithmetic_in_every_notation(tmp_path: Path, text: str) -> None:
    assert keys_of(tmp_path / "rows.csv", text) == [
        row_key(dose=1.5, ward="north", smoker=1, seen=2),
        row_key(ward="south", seen=31),
        row_key(dose=-2, smoker=1, seen=365),
    ]


def test_only_exact_keys_tell_a_missing_value_from_a_zero(tmp_path: Path) -> None:
    for is_exact in (False, True):
        texts = (TABLE, TABLE.replace("0,south", ",south"))
        zero, missing = (np.array(keys_of(tmp_path / "rows.csv", text, is_exact=is_exact), object) for text in texts)
        assert (zero != missing).tolist() == [False, is_exact, False]


@pytest.mark.parametrize(
    ("header", "form", "are_codes"),
    [
        ("other", "RX70010{}", True),
        ("other", "RX7001{}", False),
        ("other", "Patient/{}", True),
        ("other", "abcdef01234{}", True),
        ("other", "700100{}", True),
        ("other", "70010{}", False),
        ("other no", "70010{}", True),
        ("other", "7001{}00", False),
        ("other", "2024011{}", False),
        ("other", "rs70010{}", False),
        ("Hospital No", "700{}", True),
        ("Hospital No", "70{}", False),
        ("lot", "RX70010{}", False),
        ("doctor", "RX70010{}", False),
        ("phone", "700100{}", False),
    ],
)
def test_serial_codes_of_persons_are_long_and_not_those_of_things(header: str, form: str, are_codes: bool) -> None:
    values = [form.format(digit) for digit in range(1, 10)]
    assert are_serial_codes(header, values[:3]) == are_codes
    assert not are_serial_codes(header, values[:2])
    assert not are_serial_codes(header, [*values[:8], "?"])


def test_spellings_of_an_id_are_one_id_and_other_ids_stay_apart() -> None:
    ids = [("P-007", "p7", "P 07"), ("p70",), ("1-23", "01/23"), ("12-3",), ("123 4567", "1234-567"), ("-",), ("?",)]
    keys = [{*map(id_key, spellings)} for spellings in ids]
    assert [*map(len, keys)] == [1] * len(ids)
    assert len(set().union(*keys)) == len(ids)


@pytest.mark.parametrize(
    ("values", "plain", "announced"),
    [
        ("yes no", False, False),
        ("0 2", False, False),
        ("1 2", False, True),
        ("7 9", True, True),
        ("a1 b2", True, True),
        ("in out", False, False),
        ("ann bob eve", False, True),
        ("AB C.D. EF GH", False, True),
        ("AB C.D. EF GH I", True, True),
    ],
)
def test_few_values_are_ids_only_if_they_can_tell_persons_apart(values: str, plain: bool, announced: bool) -> None:
    column = CodedColumn("subject", values.split(), np.arange(len(values.split())))
    assert [look_like_ids(column, is_announced=is_announced) for is_announced in (False, True)] == [plain, announced]


def test_missing_cells_neither_join_persons_nor_contradict_them() -> None:
    assert paired_codes(np.array([0, 0, 0, 1, -1, 0]), np.array([1, -1, 0, -1, 0, 1])).tolist() == [2, 0, 1, 3, -1, 2]
    persons, sexes = np.array([[0, 0, 0, 1, 1, 2, 2, 3, 3, 4, -1, -1], [0, 1, 1, 1, 1, 0, 0, 0, -1, 1, 0, 1]])
    assert mixed_share(persons, sexes) == 1 / 3


@pytest.mark.parametrize(
    ("ages", "are_several"),
    [
        ([15, 36, 50, 71, 40, 40], True),
        ([15, 35, 50, 71, 40, 40], False),
        ([14, 36, 50, 71, 40, 40], False),
        ([15, 36, 50, 121, 40, 40], False),
    ],
)
def test_adults_whose_ages_differ_by_decades_are_not_one_person(ages: list[int], are_several: bool) -> None:
    column = CodedColumn("age", np.array([*ages, 30, 30]), np.arange(8))
    assert span_decades(np.array([0, 0, 1, 1, 2, 2, 3, 4]), column) == are_several
