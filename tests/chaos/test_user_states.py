"""After SIGKILL of client, gateway or dispatcher, each user goes on with their own state."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from fedbus.agents.core.schemas.events import RunFinished, TaskAssigned, UpdateSubmitted
from fedbus.agents.core.schemas.run_config import RunConfig
from tests.chaos.system import Chaos, complete, events_so_far, small

METHODS: dict[str, dict[str, Any]] = {
    "scaffold": {"strategy": "scaffold"},
    "personal": {"personal": ("classifier.",)},
    "ditto": {"ditto": 0.5},
}
CRASHES = (
    # Six users: the eighth update belongs to the second round, whose tasks begin with the states of the first.
    ["dispatcher.task.assigned:2", "gateway.object_put:8", "client.trained:8"],
    ["dispatcher.round.planned:2", "gateway.chunk_written", "client.chunk_sent"],
)


def config_of(method: str) -> RunConfig:
    settings = dict(METHODS[method])
    base = small(rounds=3, strategy=settings.pop("strategy", "fedavg"))
    return base.model_copy(update={"training": base.training.model_copy(update=settings)})


async def states_of(folder: Path, method: str, crash_at: list[str]) -> tuple[dict[tuple[int, str], str], object]:
    """Complete a run. Return the digest of each user's state after each round, and the models."""
    states: dict[tuple[int, str], str] = {}

    async def collect(chaos: Chaos) -> None:
        await chaos.until(RunFinished)
        for data in await events_so_far(chaos, UpdateSubmitted):
            assert data.state is not None
            states[data.round, data.user] = data.state.sha256
        for task in await events_so_far(chaos, TaskAssigned):
            before = None if task.state is None else task.state.sha256
            assert before == states.get((task.round - 1, task.user))

    outcome = await complete(folder, config=config_of(method), crash_at=crash_at, disturb=collect)
    assert (outcome.status, outcome.verdict.problems) == ("completed", [])
    assert len(outcome.crashed) == len(crash_at)
    return states, outcome.models


@pytest.mark.chaos
@pytest.mark.timeout(600)
@pytest.mark.parametrize("method", METHODS)
@pytest.mark.in_ci("scaffold")
async def test_crashes_lose_no_state_and_mix_none_up(method: str, tmp_path: Path) -> None:
    undisturbed = await states_of(tmp_path / "undisturbed", method, [])
    assert len(undisturbed[0]) == 18
    for index, points in enumerate(CRASHES):
        assert await states_of(tmp_path / f"crashed-{index}", method, points) == undisturbed
