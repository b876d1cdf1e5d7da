"""A round completes although fifty clients of one token take tasks and do none of them."""

from __future__ import annotations

import asyncio
import hashlib
from pathlib import Path

import numpy as np
import pytest

from fedbus.agents.core.client_protocol.frames import encode_chunk
from fedbus.agents.core.client_protocol.messages import (
    Assignment,
    Ready,
    TaskRevoked,
    UploadAccepted,
    UploadBegin,
    UploadCommit,
    UploadRejected,
)
from fedbus.agents.core.learning.encodings import encode_update
from fedbus.agents.core.schemas.events import RoundClosed, UpdateRejected, UpdateSubmitted
from fedbus.bus.client import Bus
from tests.broker.gateway.conftest import METRICS, Gateway, Talk, decided, serving, talking
from tests.broker.gateway.hostile import KINDS, Kind, attacked
from tests.conftest import wait_for

NAMES, USERS, PARAMETERS = 50, 60, 8
DEADLINE_S = 900.0
"""Length of the round. The first timeout of a task is a quarter of it, which is longer than this test may take."""
WITHIN_S = DEADLINE_S / 5
UPDATE = encode_update(np.full(PARAMETERS, 0.25, np.float32), "float32")


async def work(gateway: Gateway, name: str, accepted: list[str]) -> None:
    """Do one task after another until cancelled."""
    async with talking(gateway, name, token="secret") as talk:
        upload = 0
        while True:
            await talk.send(Ready())
            while not isinstance(message := await talk.receive(), Assignment):
                pass
            upload += 1
            if await submit(talk, message.lease, upload):
                accepted.append(message.task.user)


async def submit(talk: Talk, lease: str, upload: int) -> bool:
    """Return whether the update was accepted."""
    digest = hashlib.sha256(UPDATE).hexdigest()
    await talk.send(UploadBegin(lease=lease, upload=upload, size=len(UPDATE), sha256=digest))
    await talk.send(encode_chunk(upload, 0, UPDATE))
    await talk.send(UploadCommit(lease=lease, upload=upload, metrics=METRICS))
    while True:
        message = await talk.receive()
        if isinstance(message, UploadAccepted | UploadRejected | TaskRevoked) and message.lease == lease:
            return isinstance(message, UploadAccepted)


@pytest.mark.parametrize("kind", [KINDS[0], *(pytest.param(kind, marks=pytest.mark.large) for kind in KINDS[1:])])
@pytest.mark.in_ci("drip")
async def test_a_round_completes_although_fifty_clients_take_tasks_and_do_none(
    bus: Bus, tmp_path: Path, kind: Kind
) -> None:
    users = [f"u{number}" for number in range(USERS)]
    async with (
        serving(bus, tmp_path, parameters=PARAMETERS, join_token="secret") as gateway,
        attacked(gateway.socket_url, "secret", NAMES, kind, size=len(UPDATE)),
    ):
        await gateway.assign(*users, deadline_s=DEADLINE_S)
        accepted: list[str] = []
        honest = [asyncio.create_task(work(gateway, f"worker{number}", accepted)) for number in range(3)]
        try:
            await wait_for(lambda: len(accepted) == USERS or any(task.done() for task in honest), within_s=WITHIN_S)
        finally:
            for task in honest:
                task.cancel()
            await asyncio.gather(*honest, return_exceptions=True)
        submitted = await gateway.events(UpdateSubmitted)
        assert {event.user for event in submitted} == set(users)
        assert all(event.client.startswith("worker") for event in submitted)
        # A hostile client may begin an upload after its task is over.
        assert {event.code for event in await gateway.events(UpdateRejected)} <= {"stale"}
        closed = await decided(gateway)
        assert isinstance(closed, RoundClosed)
        assert (closed.reason, closed.accepted) == ("all", USERS)
