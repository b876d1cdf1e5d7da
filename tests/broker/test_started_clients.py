"""A command prints why a client that it started cannot join the gateway."""

from __future__ import annotations

import json
from http import HTTPStatus
from pathlib import Path

import pytest
from websockets.asyncio.server import ServerConnection, serve
from websockets.http11 import Request, Response

from fedbus.agents.runtime.connection import InstanceInfo
from fedbus.bus.process.tasks import background
from fedbus.cli.server.started_clients import StartedClients, reason_in
from fedbus.system.client_mix import ClientMix
from fedbus.system.local_clients import client_commands
from fedbus.system.processes import supervisor
from tests.conftest import wait_for

FAILS = "no gateway at ws://127.0.0.1:9/ws: refused"


async def test_a_native_client_that_cannot_join_is_reported_with_its_own_reason(tmp_path: Path) -> None:
    def refuse(socket: ServerConnection, _: Request) -> Response:
        return socket.respond(HTTPStatus.BAD_GATEWAY, "")

    async def converse(_: ServerConnection) -> None:
        """Not reached."""

    reports: list[str] = []
    mix = ClientMix(native=1)
    async with serve(converse, "127.0.0.1", 0, process_request=refuse) as server, supervisor() as processes:
        port = next(iter(server.sockets)).getsockname()[1]
        connection = InstanceInfo(nats_url="nats://unused", gateway_url=f"http://127.0.0.1:{port}")
        clients = StartedClients(mix, tmp_path)
        for command in client_commands(mix, connection, store=tmp_path, logs=tmp_path, synthetic=True):
            processes.start(command)
        async with background(clients.report_failures(reports.append)):
            await wait_for(lambda: bool(reports))
    assert reports[0].startswith(f"native-1: no gateway at ws://127.0.0.1:{port}/ws: ")
    assert "502" in reports[0]


@pytest.mark.parametrize(
    ("log", "reason"),
    [
        ("", ""),
        (f"12:00:00 native-1   WARNING: {FAILS}; trying again\n", FAILS),
        (json.dumps({"level": "warning", "message": f"{FAILS}; trying again"}), FAILS),
        (f"12:00:00 native-1   WARNING: {FAILS}; trying again\n12:00:01 native-1   joined ws://127.0.0.1:9/ws\n", ""),
        ("12:00:00 native-1   WARNING: update of u0 rejected: too long (norm)\n", ""),
        ("{ no JSON", ""),
    ],
)
def test_only_the_last_line_of_a_log_says_whether_a_client_cannot_join(log: str, reason: str) -> None:
    assert reason_in(log) == reason
