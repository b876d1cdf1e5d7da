"""After gateway and all clients are killed together, a round still gets every update, only seconds later."""

from __future__ import annotations

import asyncio
import os
import signal
from dataclasses import dataclass
from pathlib import Path

import pytest

from fedbus.agents.core.schemas.events import UpdateSubmitted
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.system.client_mix import ClientMix
from fedbus.system.local_clients import client_commands
from tests.chaos.conftest import Survived
from tests.chaos.system import Chaos, Outcome, complete, small

pytestmark = [pytest.mark.chaos, pytest.mark.timeout(240)]
CLIENTS, BACK_S = 2, 2.5
COSTS_S = 30.0
"""Largest delay in seconds, with a reserve for a busy machine. Waiting for the lost clients would take 75 s."""
AS_SHIPPED = {"FEDBUS_GATEWAY_LEASE_S": "75", "FEDBUS_GATEWAY_HEARTBEAT_S": "5"}
"""The default timeouts, which are longer than those in the other chaos tests."""


@dataclass
class AllAtOnce:
    """Kills gateway and clients after ``after`` updates. The clients reconnect after ``away_s`` seconds.

    With ``new_names`` they have new names, like browser tabs that were closed and opened again.
    """

    after: int
    away_s: float
    new_names: bool

    async def __call__(self, chaos: Chaos) -> None:
        await chaos.until(UpdateSubmitted, count=self.after)
        processes = chaos.system.processes
        names = [f"native-{number}" for number in range(1, CLIENTS + 1)]
        for name in (*names, "gateway"):
            os.kill(processes.pids()[name], signal.SIGKILL)
        for name in names:
            await processes.stop(name)
        # The duration itself is tested, so the test has to sleep.
        await asyncio.sleep(self.away_s)
        system = chaos.system
        prefix = "again-" if self.new_names else ""
        mix = ClientMix(native=CLIENTS)
        for command in client_commands(mix, system.connection, store=system.store, logs=system.logs, prefix=prefix):
            processes.start(command)


async def run(folder: Path, config: RunConfig, disturb: AllAtOnce | None = None) -> Outcome:
    outcome = await complete(
        folder, config=config, clients=ClientMix(native=CLIENTS), variables=AS_SHIPPED, disturb=disturb
    )
    assert outcome.status == "completed"
    assert outcome.verdict.problems == []
    assert outcome.verdict.updates == config.users
    return outcome


@pytest.mark.parametrize(("users", "deadline"), [(24, 15.0), (60, 15.0), (60, 300.0)])
@pytest.mark.full
async def test_all_tasks_survive_gateway_and_clients_that_are_killed_together(
    users: int, deadline: float, survived: list[Survived], tmp_path: Path
) -> None:
    config = small(users=users, images=20, rounds=1, deadline=deadline)
    undisturbed = await run(tmp_path / "undisturbed", config)
    for new_names in (False, True):
        outcome = await run(tmp_path / f"system-{new_names}", config, AllAtOnce(users // 3, BACK_S, new_names))
        assert outcome.models == undisturbed.models
        assert outcome.seconds < undisturbed.seconds + COSTS_S
        names = "new names" if new_names else "their old names"
        survived.append(
            Survived(
                f"gateway and clients killed, back after {BACK_S:g} s under {names}, deadline {deadline:g} s", outcome
            )
        )
