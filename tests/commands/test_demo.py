"""What is left of a demo whose run failed."""

from __future__ import annotations

import pytest

from fedbus.models.export import MODELS
from tests.commands.conftest import Shell
from tests.support import faulty_strategy
from tests.support.folders import names_in


@pytest.mark.large
async def test_a_demo_that_made_no_model_says_so_and_leaves_none(shell: Shell) -> None:
    for folder in ("out", "out/newest"):
        MODELS.write(shell.folder / folder / "inference.onnx", b"the model of an earlier demo")
    said = await shell.run(
        *("demo", "--users", "2", "--examples", "2", "--rounds", "1", "--clients", "native:1", "--out", "out"),
        *("--strategy", faulty_strategy.NAME, "--strategy-set", "fault=step"),
        code=1,
        FEDBUS_STRATEGIES=faulty_strategy.__name__,
    )
    assert "no round produced a model, so inference.onnx was not written" in said
    assert "better:" not in said
    left = set(names_in(shell.folder / "out"))
    assert left == {"logs", "recording.jsonl.gz", "report.html", "report.json"}
