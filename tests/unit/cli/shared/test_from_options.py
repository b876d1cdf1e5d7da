"""``--round`` names the model that a new run starts from, and is never ignored."""

from __future__ import annotations

from pathlib import Path

import pytest
from typer import BadParameter

from fedbus.cli.shared.from_options import round_to_start_from


def test_a_round_is_a_number_or_the_best_one() -> None:
    assert [round_to_start_from("heart", text, None) for text in (None, "0", "12", "best")] == [None, 0, 12, "best"]
    assert round_to_start_from("", None, Path("run.toml")) is None


@pytest.mark.parametrize(
    ("run", "text", "file"),
    [("", "0", None), ("heart", None, Path("run.toml")), *(("heart", text, None) for text in ("-1", "1.5", "²", ""))],
)
def test_a_round_or_a_file_that_would_not_apply_is_refused(run: str, text: str | None, file: Path | None) -> None:
    with pytest.raises(BadParameter):
        round_to_start_from(run, text, file)
