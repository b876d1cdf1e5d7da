"""The start of a run estimates what the run stores."""

from __future__ import annotations

from fedbus.preparing.notices.start_notices import stored_bytes
from tests.support.builders import config

GIB = 1 << 30


def test_five_updates_and_a_model_of_one_gibibyte_take_120_in_twenty_rounds() -> None:
    plain = config(rounds=20, users=5)
    assert stored_bytes(plain, GIB // 4) == 120 * GIB
    assert stored_bytes(plain.model_copy(update={"strategy": "scaffold"}), GIB // 4) == 220 * GIB
