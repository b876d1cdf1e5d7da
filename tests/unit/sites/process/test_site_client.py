"""The WebSocket of a site, against a made-up gateway."""

import asyncio
from unittest.mock import AsyncMock, Mock

from websockets.asyncio.server import serve

from fedbus.agents.core.client_protocol.messages import Assignment, Welcome
from fedbus.agents.core.privacy.client_rules import ProtectionRefusedError
from fedbus.agents.runtime.address import Address
from fedbus.bus.process.tasks import background
from fedbus.sites.process.site_client import SiteClient
from tests.support.builders import assigned


async def test_a_site_reconnects_once_when_it_resumes_a_run_that_it_had_refused(monkeypatch):
    monkeypatch.setattr("fedbus.sites.process.site_client.DECISION_EVERY_S", 0.001)
    refuse = AsyncMock(side_effect=ProtectionRefusedError("not approved"))
    runs = Mock(engine="test", prepare=AsyncMock(), run=refuse, takes_part=Mock(return_value=False))
    connections = asyncio.Queue()

    async def gateway(socket):
        await connections.put(socket)
        await socket.wait_closed()

    async def joined():
        """Welcome the site's next connection, and wait for its request for tasks."""
        socket = await connections.get()
        await socket.recv()
        await socket.send(Welcome(heartbeat_s=60, lease_s=60).model_dump_json())
        await socket.recv()
        return socket

    async with serve(gateway, "127.0.0.1", 0) as server, asyncio.timeout(30):
        address = Address(f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}")
        async with background(SiteClient(address, "lyon", runs, Mock(), Mock()).run()):
            first = await joined()
            await first.send(Assignment(lease="one", task=assigned("lyon")).model_dump_json())
            while '"refuses_run":true' not in await first.recv():
                pass
            runs.takes_part.return_value = True
            await first.wait_closed()
            second = await joined()
            await (await second.ping())
            assert connections.empty()
