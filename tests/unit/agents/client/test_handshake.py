"""A client gives up only after a refusal that a retry would not change."""

from __future__ import annotations

from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from fedbus.agents.client.handshake import GatewayRefusedError, TokenRefusedError, send_hello
from fedbus.agents.core.client_protocol.messages import ErrorMessage, Hello, UploadAccepted
from fedbus.agents.core.schemas.protocol_version import PROTOCOL_VERSION
from fedbus.bus.errors import FedbusError


def refusal(code: str) -> str:
    return ErrorMessage(code=code, message="no").model_dump_json()


@pytest.mark.parametrize(
    ("reply", "final"),
    [
        (refusal("token"), TokenRefusedError),
        (refusal("role"), TokenRefusedError),
        (refusal("name_taken"), GatewayRefusedError),
        (refusal("version"), GatewayRefusedError),
        (refusal("bad_message"), GatewayRefusedError),
        (refusal("full"), None),
        (UploadAccepted(lease="one", upload=1).model_dump_json(), None),
        (b"binary", None),
    ],
)
async def test_only_a_lasting_refusal_is_final(reply: str | bytes, final: type | None) -> None:
    socket = SimpleNamespace(send=AsyncMock(), recv=AsyncMock(return_value=reply))
    with pytest.raises(FedbusError) as raised:
        await send_hello(socket, Hello(protocol=PROTOCOL_VERSION, client="laptop", engine="test"))
    assert (raised.type if isinstance(raised.value, GatewayRefusedError) else None) is final
    socket.send.assert_awaited_once()
