"""Sign the leases of tasks, so that any gateway can verify a lease that a reconnecting client brings.

``token`` is always the name of the client's access token.
"""

from __future__ import annotations

import asyncio
import hashlib
import hmac
from collections.abc import Iterable

from fedbus.agents.core.client_protocol.grants import AccessRefusedError
from fedbus.agents.core.client_protocol.leases import LeaseRecord
from fedbus.agents.core.schemas.events import TaskAssigned
from fedbus.bus.broker.settings import BusSettings
from fedbus.bus.client import Bus
from fedbus.bus.errors import MalformedSubjectError
from fedbus.bus.schemas.subjects import filter_of

SIGNATURE_CHARACTERS = 20
"""Hexadecimal digits, which make 80 bits: too many to guess, and short enough for the name of a lease."""
PSEUDONYM_CHARACTERS = 12
"""Hexadecimal digits, which make 48 bits. Each attempt to hit another client's pseudonym takes a connection."""
LEASE_LOOKUP_S = 3.0
"""Seconds to find the tasks in the stream: less than the timeout of a handshake, so that the client gets a reply."""


class LeaseSigner:
    """Signs and verifies leases with a secret that follows from the gateways' broker login.

    Gateways keep leases only in memory, but a client may bring one from another gateway, or from before a restart. A
    lease's name contains the run, round and user of its task, the number of the task's delivery by the broker, and the
    signature. The task itself is in the stream.
    """

    def __init__(self, bus: Bus) -> None:
        self._bus = bus
        self._secret = _secret_of(bus.connection.settings)

    def sign(self, client: str, token: str, lease: str) -> str:
        """Return the signature of a client's lease; ``lease`` is its name without signature."""
        text = f"{client}/{token}/{lease}".encode()
        return hmac.new(self._secret, text, hashlib.sha256).hexdigest()[:SIGNATURE_CHARACTERS]

    def pseudonym(self, client: str, token: str) -> str:
        """Return the name under which all gateways know a client with a public token, such as a website's visitor.

        Anybody can have that token and read the run's events, and a new connection replaces an older one of the same
        name. So events show only this pseudonym, from which nobody can derive the name that the client connects with.
        The pseudonym also depends on the token, so a client cannot take the name of another token's client.
        """
        return f"visitor-{self.sign(client, token, 'name')[:PSEUDONYM_CHARACTERS]}"

    async def verify(self, client: str, token: str, leases: Iterable[str]) -> list[LeaseRecord]:
        """Return the leases with a valid signature and an existing task.

        Raises:
            AccessRefusedError: the broker does not answer. The client should reconnect later with the same leases.
        """
        try:
            async with asyncio.timeout(LEASE_LOOKUP_S):
                records = await asyncio.gather(*[self._verify(client, token, lease) for lease in leases])
        except TimeoutError:
            raise AccessRefusedError("away", "the broker does not answer, so leases cannot be resumed now") from None
        return [record for record in records if record is not None]

    async def _verify(self, client: str, token: str, lease: str) -> LeaseRecord | None:
        name, _, signature = lease.rpartition(".")
        if not hmac.compare_digest(self.sign(client, token, name), signature):
            return None
        run, number, user, attempt = name.split(".")
        try:
            stored = await self._bus.find(filter_of(TaskAssigned, run=run, round=number, user=user))
        except MalformedSubjectError:
            return None
        if stored is None or not isinstance(stored.event.data, TaskAssigned):
            return None
        task = stored.event.data
        return LeaseRecord(
            task=task, client=client, token=token, sequence=stored.sequence, attempt=int(attempt), seal=signature
        )


def _secret_of(settings: BusSettings) -> bytes:
    """Derive the secret from the broker login. At a broker without logins, anyone can sign leases."""
    credentials = settings.creds.read_bytes() if settings.creds is not None else b""
    login = settings.password or settings.token
    secret = login.get_secret_value().encode() if login else b""
    return hashlib.sha256(b"leases" + secret + credentials).digest()
