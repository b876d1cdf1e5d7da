"""The error of a client that then stops, as a tab does, becomes the reason of its failed round."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

import pytest

from fedbus.agents.aggregator.service import Aggregator
from fedbus.agents.core.client_protocol.messages import TaskFailed
from fedbus.agents.core.schemas.events import RoundFailed, TaskAssigned
from fedbus.agents.runtime import process
from fedbus.agents.runtime.heartbeats import DECLINED, heartbeat_values, reasons_in
from fedbus.bus.process.tasks import background
from tests.broker.gateway.conftest import LABELS, Gateway, talking
from tests.conftest import wait_for
from tests.support.builders import planned


def reported_errors() -> dict[str, str]:
    return reasons_in(heartbeat_values(), DECLINED)


async def test_a_round_fails_with_the_error_of_its_last_client(
    gateway: Gateway, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(process, "HEARTBEAT_S", 0.05)
    bus = gateway.bus
    deadline = datetime.now(UTC) + timedelta(hours=1)
    await bus.publish(
        planned(1, 1).model_copy(update={"run": "shop", "base_model": gateway.base, "deadline": deadline})
    )
    shard = gateway.dataset.users[0].examples
    await bus.publish(TaskAssigned(run="shop", round=1, user="u0", shard=shard, labels=LABELS, spec=shard, seed=1))
    async with talking(gateway) as tab:
        for reason in ("out of memory", "the client stopped"):
            await tab.send(TaskFailed(lease=(await tab.task()).lease, reason=reason))
    assert reported_errors() == {"shop": "out of memory"}

    aggregator = Aggregator(bus)
    async with process.sending_heartbeats(bus, "gateway"), background(aggregator.serve()):
        (state,) = await wait_for(lambda: [one.state for one in aggregator._open if one.state.client_error])
    # Skip the extensions, in which the round waits for another client.
    state.timer.has_progress = False
    state.timer.idle_extensions = state.quorum_spec.extensions
    failed = state.decide(deadline)
    assert isinstance(failed, RoundFailed)
    assert failed.reason.endswith("; clients left 1 task undone after this error: out of memory")

    await bus.publish(failed)
    await wait_for(lambda: not reported_errors())
