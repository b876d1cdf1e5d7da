"""A number comes back as it was typed, however few bits a file has kept, and no other number changes."""

from __future__ import annotations

import numpy as np
import pytest

from fedbus.data.tables.few_bits import as_typed


def decimals(digits: int, count: int = 2_000) -> list[float]:
    chance = np.random.default_rng(0)
    wholes = chance.integers(1 - 10**digits, 10**digits, count)
    return [float(f"{whole}e-{places}") for whole, places in zip(wholes, chance.integers(0, 5, count), strict=True)]


@pytest.mark.parametrize(("stored", "digits"), [(np.float16, 3), (np.float32, 6)])
def test_short_decimals_survive_their_type(stored: type, digits: int) -> None:
    # More rows than are converted at once.
    typed = np.tile([*decimals(digits), 0, np.nan, np.inf], 9)
    assert np.array_equal(as_typed(typed.astype(stored)), typed, equal_nan=True)


@pytest.mark.parametrize("printed", ["{!r}", "{:.16g}", "{:.9g}", "{:.8g}"])
def test_short_decimals_survive_32_bits_and_a_text(printed: str) -> None:
    typed = [number for number in decimals(6) if abs(number) < 500]
    read = [float(printed.format(number)) for number in np.array(typed, np.float32).tolist()]
    assert as_typed(np.array(read)).tolist() == typed


def test_precise_numbers_stay_as_they_are() -> None:
    precise = [*np.random.default_rng(0).normal(0, 100, 2_000).tolist(), 5.10000001, 16_777_216.0, 1234.5625, 1e-30]
    assert as_typed(np.array(precise)).tolist() == precise
    assert as_typed(np.array([2**60 + 1])).tolist() == [2**60 + 1]
    assert as_typed(np.array([12_345_678, 1.234567], np.float32)).tolist() == [12_345_678, 1.234567]
