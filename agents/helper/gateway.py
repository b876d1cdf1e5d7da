"""Send a helper's HTTP requests to the gateway."""

from __future__ import annotations

import contextlib
import hashlib
from collections.abc import AsyncIterator

import httpx2

from fedbus.agents.core.rounds.helper_rules import SummedRound
from fedbus.agents.core.schemas.events import HelperJoined, SealsChecked
from fedbus.agents.core.schemas.protection import HelpedRuns
from fedbus.agents.runtime.address import Address, GatewayUnreachableError
from fedbus.agents.runtime.gateway_connection import MAX_DOCUMENT_BYTES, GatewayConnection, http_client
from fedbus.bus.interface import DEFAULT_TYPE, JSON_TYPE
from fedbus.bus.schemas.values import Ref


class Gateway(GatewayConnection):
    """The requests of the helper ``name``. Create it with ``connected``."""

    def __init__(self, http: httpx2.AsyncClient, name: str) -> None:
        super().__init__(http)
        self._path = f"/helpers/{name}"

    async def runs(self, known: HelpedRuns | None) -> HelpedRuns:
        """Return the open runs that name this helper. If ``known`` is given, the gateway first waits for a change."""
        return await self.list_runs(f"{self._path}/runs", HelpedRuns, waits=known is not None)

    async def spec(self, ref: Ref) -> bytes:
        """Download the settings of a round's tasks. If they are too large, return no bytes, which fail to parse."""
        if ref.size > MAX_DOCUMENT_BYTES:
            return b""
        content = await self.get(f"/objects/{ref.sha256}", {})
        if hashlib.sha256(content).hexdigest() != ref.sha256:
            raise GatewayUnreachableError(f"the gateway sent bytes with another digest than {ref.sha256}")
        return content

    async def send(self, event: HelperJoined | SealsChecked) -> None:
        """Let the gateway publish an event."""
        kind = "statements" if isinstance(event, HelperJoined) else "checks"
        await self.post(f"{self._path}/{kind}", event.model_dump_json().encode(), JSON_TYPE, {})

    async def send_sum(self, run: str, record: SummedRound, total: bytes) -> None:
        """Let the gateway store a sum of masks and publish ``masks.summed``."""
        query = {"run": run, "round": str(record.round), "inputs": record.inputs}
        await self.post(f"{self._path}/sums", total, DEFAULT_TYPE, query)


@contextlib.asynccontextmanager
async def connected(address: Address, name: str) -> AsyncIterator[Gateway]:
    """Yield the gateway for the helper ``name``. Raises as ``http_client`` does."""
    async with http_client(address) as http:
        yield Gateway(http, name)
