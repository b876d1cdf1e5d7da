"""Numbers with a singular or plural noun."""

from __future__ import annotations

import pytest

from fedbus.data.wording import number_of


@pytest.mark.parametrize(
    ("count", "things", "text"),
    [(0, "rounds", "0 rounds"), (1, "browser clients", "1 browser client"), (2, "images", "2 images")],
)
def test_the_noun_is_singular_only_for_one(count: int, things: str, text: str) -> None:
    assert number_of(count, things) == text


def test_thousands_have_commas_unless_they_are_turned_off() -> None:
    assert number_of(3_000, "rows") == "3,000 rows"
    assert number_of(3_000, "rows", commas=False) == "3000 rows"
