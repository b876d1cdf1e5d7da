"""Sizes of users, tokens, and the small readers and writers that datasets share."""

from __future__ import annotations

import bz2
import gzip
import lzma
from datetime import UTC, datetime
from pathlib import Path

import pytest

from fedbus.bus.schemas.values import MAX_EXAMPLES_PER_USER
from fedbus.data.compression import read_unpacked, unpacked_name
from fedbus.data.csv_text import csv_text
from fedbus.data.errors import PartitionError
from fedbus.data.partition_sizes import check_enough, sizes_of
from fedbus.data.tokens import MAX_BYTES, PADDING, open_tokenizer, usual_length
from fedbus.data.toml_text import MAX_TOML_DEPTH, parse_toml


@pytest.mark.parametrize(
    ("mean", "sizes", "available", "expected"),
    [
        (5, "", 99, [5, 5, 5]),
        (5, "", 14, [5, 5, 4]),
        (8, "linear", None, [4, 8, 12]),
        (8, "linear", 10, [2, 3, 5]),
        (14, "square", None, [3, 12, 27]),
        (37, "exponential", None, [10, 27, 74]),
        (49, "power-law:2", None, [108, 27, 12]),
        (4, "power-law:10", None, [10, 1, 1]),
        (40_000, "linear", None, [23_333, 46_667, MAX_EXAMPLES_PER_USER]),
    ],
)
def test_sizes_follow_their_weights_within_the_bounds(
    mean: int, sizes: str, available: int | None, expected: list[int]
) -> None:
    assert sizes_of(3, mean, sizes, available) == expected


@pytest.mark.parametrize(
    ("mean", "sizes"),
    [(0, ""), (MAX_EXAMPLES_PER_USER + 1, ""), (5, "power-law:0"), (5, "power-law:10.1"), (5, "linear:2")],
)
def test_sizes_out_of_range_are_refused(mean: int, sizes: str) -> None:
    with pytest.raises(PartitionError):
        sizes_of(3, mean, sizes)


@pytest.mark.parametrize(
    ("users", "each", "fitting"), [(4, 4, {"examples_per_user=3", "users=2"}), (11, 1, {"users=10"}), (11, 11, set())]
)
def test_too_large_a_partition_names_the_largest_that_fit(users: int, each: int, fitting: set[str]) -> None:
    check_enough(10, 4, 3)
    check_enough(10, 10, 1)
    check_enough(10, users, each, own_sizes=True)
    with pytest.raises(PartitionError) as raised:
        check_enough(10, users, each)
    assert set(raised.value.hint.split("`")[1::2]) == fitting


def test_bytes_of_texts_are_cut_and_padded_to_a_length_that_fits_most() -> None:
    tokenizer = open_tokenizer()
    assert tokenizer.encode_texts(["é", "abcd"], 3).tolist() == [[0xC3, 0xA9, PADDING], [97, 98, 99]]
    assert [tokenizer.classes[token] for token in tokenizer.encode(" !~\x7f")] == ["\\x20", "!", "~", "\\x7f"]
    cases = [[None, ""], ["a" * 32], ["a" * 33], ["a" * 999], ["a" * 20] * 30 + ["a" * 400], ["a"] * 9 + ["a" * 30] * 2]
    assert [usual_length(texts, tokenizer) for texts in cases] == [16, 32, 48, MAX_BYTES, 32, 32]


@pytest.mark.parametrize(
    ("name", "packed"),
    [
        ("a.csv", b"12345"),
        ("a.csv.GZ", gzip.compress(b"12345")),
        ("a.csv.bz2", bz2.compress(b"12345")),
        ("a.csv.xz", lzma.compress(b"12345", preset=0)),
    ],
    ids=["plain", "gzip", "bzip2", "xz"],
)
def test_a_file_is_unpacked_up_to_the_wanted_size(tmp_path: Path, name: str, packed: bytes) -> None:
    path = tmp_path / name
    path.write_bytes(packed)
    assert [read_unpacked(path, size) for size in (4, 1 << 50)] == [b"1234", b"12345"]
    assert unpacked_name(path).name == "a.csv"


def test_csv_marks_formulas_but_not_numbers() -> None:
    rows = [["=a", "+a", "-a", "@a", "a=b"], ["-1.5", "+2", -3, None, datetime(2026, 1, 2, tzinfo=UTC)]]
    assert csv_text(rows) == "'=a,'+a,'-a,'@a,a=b\n-1.5,+2,-3,,2026-01-02T00:00:00+00:00\n"


@pytest.mark.parametrize(("opening", "closing"), [("[", "]"), ("{a=", "}")])
def test_toml_may_be_nested_up_to_its_limit(opening: str, closing: str) -> None:
    def nested(levels: int) -> str:
        return f"first = []\nlast = {opening * (levels - 1)}1{closing * (levels - 1)}"

    assert list(parse_toml(nested(MAX_TOML_DEPTH))) == ["first", "last"]
    with pytest.raises(ValueError, match=str(MAX_TOML_DEPTH)):
        parse_toml(nested(MAX_TOML_DEPTH + 1))
