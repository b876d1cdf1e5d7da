"""An asynchronous run completes although a process of each type is killed, and its models match its updates."""

from __future__ import annotations

from pathlib import Path

import pytest

from fedbus.agents.core.schemas.run_config import AsynchronousSpec
from tests.chaos.system import complete, small

CRASHES = ("dispatcher.task.assigned:2", "aggregator.round.closed:3", "gateway.submitted:4", "client.update_sent")


@pytest.mark.chaos
@pytest.mark.timeout(240)
async def test_an_asynchronous_run_survives_crashes(tmp_path: Path) -> None:
    config = small(rounds=5).model_copy(update={"asynchronous": AsynchronousSpec(buffer=2)})
    # Two users without a misclassified image would leave the model as it is.
    config = config.model_copy(update={"training": config.training.model_copy(update={"select": "all"})})
    outcome = await complete(tmp_path / "system", config=config, crash_at=CRASHES)
    assert outcome.status == "completed"
    assert outcome.crashed == {point.partition(":")[0] for point in CRASHES}
    assert len(set(outcome.models)) == 5
    assert outcome.verdict.problems == []
