from __future__ import annotations

import asyncio
from typing import Any

from fedbus.bus.broker.nats_client import NatsClient
from fedbus.bus.broker.server import EmbeddedServer


async def test_data_for_a_lost_connection_is_dropped(nats: EmbeddedServer) -> None:
    client = NatsClient()
    await client.connect(nats.url, token=nats.token, allow_reconnect=False)
    transport: Any = client._transport
    writer: asyncio.StreamWriter = transport._io_writer
    writer.transport.abort()
    await writer.wait_closed()
    transport.writelines([b"PING\r\n", b"PING\r\n"])
    await client.close()
