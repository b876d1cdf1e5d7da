"""The connections of clients: the state of each, the clients by name, and bans after rejected updates."""

from __future__ import annotations

import math
from collections.abc import Iterator
from dataclasses import dataclass, field

from fedbus.agents.core.client_protocol.access import OPEN, AccessRefusedError, Grant, TokenBucket
from fedbus.agents.core.client_protocol.leases import Lease
from fedbus.agents.core.client_protocol.limits import Limits
from fedbus.agents.core.client_protocol.messages import MAX_GIVEN_BYTES, Hello, ProtocolError
from fedbus.agents.core.client_protocol.upload_rules import Progression
from fedbus.bus.schemas.values import Ref

PUSHED_REMEMBERED = 4096
"""Maximum number of objects per connection that are remembered as pushed, which means sent without a request. If
there are more, the oldest is forgotten and may be pushed again."""
BanKey = str | tuple[str, str]
"""A client's name, or a token's name and an IP address."""
MAX_REMEMBERED_CLIENTS = 4096
"""Number of remembered clients and addresses with rejected updates. Once it is reached, the gateway forgets those whose
last rejection is longer ago than a ban lasts."""


@dataclass(eq=False)
class ClientSession:
    """One WebSocket connection, from its first frame to its end.

    Attributes:
        rate_limit: limits its messages per second.
        address: the peer's IP address. Some limits count by address, because clients choose their own names.
        hello: the client's first message; None until the gateway accepts it.
        grant: the rights and limits of the client's token; None until the gateway accepts the client.
        open: False once the connection has ended or is being closed. Its frames are then ignored.
        busy: the gateway still processes the last frame, so the next one must wait.
        uploads: unfinished uploads, by the client's upload number.
        errors: number of the client's errors so far. Too many close the connection, so errors that also happen to
            correct clients are not counted.
        progress_at: time of the last progress message that was published.
        last_frame_at: time of its last frame.
        pushed: digests of the latest objects that were pushed to the client.
        refused_runs: the runs in which the client does not take part.
        process: the random ID of the client's process, if it has sent one.
    """

    rate_limit: TokenBucket
    address: str = ""
    hello: Hello | None = None
    grant: Grant | None = None
    open: bool = True
    busy: bool = False
    uploads: dict[int, Upload] = field(default_factory=dict)
    errors: int = 0
    progress_at: float = float("-inf")
    last_frame_at: float = float("-inf")
    pushed: dict[str, None] = field(default_factory=dict)
    refused_runs: set[str] = field(default_factory=set)
    process: str = ""

    @property
    def client(self) -> str:
        """The client's name; empty until the gateway accepts the client."""
        return self.hello.client if self.hello is not None else ""

    @property
    def token(self) -> str:
        """Name of the token's grant. Until the client is accepted, this is ``open``, as for clients without a token."""
        return self.grant.name if self.grant is not None else OPEN

    @property
    def site(self) -> str | None:
        """The client's site, if it has the token of one."""
        return self.grant.site if self.grant is not None else None

    @property
    def is_visitor(self) -> bool:
        """True if the client takes only places, which it fills with its own examples."""
        return self.hello is not None and self.hello.visitor and self.site is None

    @property
    def speed(self) -> float | None:
        """Speed that the client reports for its device, in GFLOP/s."""
        return self.hello.speed if self.hello is not None else None

    @property
    def takes_objects(self) -> bool:
        """True if the client accepts objects that it did not request."""
        return self.hello is not None and self.hello.objects

    @property
    def can_mask(self) -> bool:
        """True if the client can do the tasks of protected runs."""
        return self.hello is not None and self.hello.protection

    @property
    def can_sum_classes(self) -> bool:
        """True if the client can do the tasks of runs with class sums."""
        return self.hello is not None and self.hello.class_sums

    def is_barred_from(self, run: str) -> bool:
        """Return whether the client has refused the run, or has a token for another one."""
        return run in self.refused_runs or (self.grant is not None and not self.grant.opens(run))

    def claim_push(self, ref: Ref) -> bool:
        """Return whether to push this object to the client now, and remember it as pushed if so."""
        if not self.takes_objects or ref.size > MAX_GIVEN_BYTES or ref.sha256 in self.pushed:
            return False
        self.pushed[ref.sha256] = None
        if len(self.pushed) > PUSHED_REMEMBERED:
            del self.pushed[next(iter(self.pushed))]
        return True

    @property
    def welcomed(self) -> bool:
        """True once the gateway has accepted the client's ``hello``."""
        return self.hello is not None

    def pause_s(self, size: int, now: float) -> float:
        """Return how many seconds to wait after a frame of ``size`` bytes before reading the next one."""
        wait_s = self.rate_limit.delay(1, now)
        return max(wait_s, self.grant.rate_limit.delay(size, now)) if self.grant else wait_s


@dataclass(eq=False)
class Upload:
    """One update on its way to the gateway.

    If it comes in chunks, its bytes are in a file of the spool, the folder for unfinished uploads. If it came in one
    frame, they are in ``data``.

    Attributes:
        connection: the connection that sends it.
        lease: the lease of its task.
        number: the client's number for the upload.
        sha256: the digest that the client announced. The object store checks it.
        progress: announced size, and how many bytes have arrived.
        reserved_bytes: bytes of the spool's limited size that are reserved for the upload.
        data: the whole update if it came in one frame.
        void: the lease has ended, or the upload was stopped. Chunks that still arrive for an ended lease are
            acknowledged but not written.
        at_work: an operation on its file is running. For an update in one frame: its connection is not read until the
            commit ends, because too many such updates are in memory.
    """

    connection: ClientSession
    lease: Lease
    number: int
    sha256: str
    progress: Progression
    reserved_bytes: int = 0
    data: memoryview | None = None
    void: bool = False
    at_work: bool = False


class ClientRegistry:
    """At most one connection per client name. Each connection counts towards its token's limit."""

    def __init__(self, limits: Limits) -> None:
        self._limits = limits
        self._clients: dict[str, ClientSession] = {}
        self._rejections: dict[BanKey, tuple[int, float]] = {}
        """Number of rejected updates, and until when a ban for them lasts."""

    def __len__(self) -> int:
        return len(self._clients)

    def __iter__(self) -> Iterator[tuple[str, ClientSession]]:
        return iter(list(self._clients.items()))

    def get(self, name: str) -> ClientSession | None:
        """Return the client's connection, or None if it is not connected."""
        return self._clients.get(name)

    def admit(self, connection: ClientSession, hello: Hello, grant: Grant, now: float) -> None:
        """Register a connection. It replaces an older one with the same name.

        Raises:
            ProtocolError: the client is banned, or the gateway or the token has no free connection.
        """
        name = hello.client
        for key, limit in self._ban_limits(name, grant.name, connection.address):
            count, until = self._rejections.get(key, (0, 0.0))
            if count >= limit and now < until:
                reason = f"too many updates were rejected; reconnect in {math.ceil(until - now)} s"
                raise ProtocolError("shut_out", reason)
        older = self._clients.get(name)
        if older is None and len(self._clients) >= self._limits.max_clients:
            raise ProtocolError("full", "the gateway has the maximum number of clients")
        if grant.run is not None:
            self._check_address(connection.address, grant, older)
        if older is None or older.grant is not grant:
            try:
                grant.enter()
            except AccessRefusedError as error:
                raise ProtocolError(error.code, error.message) from None
            if older is not None and older.grant is not None:
                older.grant.leave()
        connection.hello, connection.grant = hello, grant
        self._clients[name] = connection

    def _check_address(self, address: str, grant: Grant, replaced: ClientSession | None) -> None:
        """Keep one visitor from taking all connections of a public token."""
        others = (each for each in self._clients.values() if each.grant is grant and each is not replaced)
        if sum(each.address == address for each in others) >= (limit := self._limits.max_address_clients):
            raise ProtocolError("token_full", f"this token has {limit} clients at your address, which is the maximum")

    def remove(self, connection: ClientSession) -> bool:
        """Remove a closed connection; return False if it was not registered or a newer one has replaced it."""
        if self._clients.get(connection.client) is not connection:
            return False
        del self._clients[connection.client]
        if connection.grant is not None:
            connection.grant.leave()
        return True

    def count_rejection(self, name: str, token: str, address: str, now: float) -> bool:
        """Count a rejected update and return whether the client is banned now.

        The rejection also counts for the token at this address, because a client can choose a new name at any time.
        """
        if len(self._rejections) >= MAX_REMEMBERED_CLIENTS:
            self._rejections = {key: entry for key, entry in self._rejections.items() if entry[1] > now}
        banned = False
        for key, limit in self._ban_limits(name, token, address):
            count = self._rejections.get(key, (0, 0.0))[0] + 1
            self._rejections[key] = (count, now + self._limits.ban_s)
            banned |= count >= limit
        return banned

    def forgive(self, name: str, token: str, address: str) -> None:
        """Forget the client's rejections after an accepted update, and half of those of its token at this address."""
        self._rejections.pop(name, None)
        count, until = self._rejections.pop((token, address), (0, 0.0))
        if count > 1:
            self._rejections[token, address] = (count // 2, until)

    def _ban_limits(self, name: str, token: str, address: str) -> tuple[tuple[BanKey, int], ...]:
        return (
            (name, self._limits.max_rejections),
            ((token, address), self._limits.max_address_rejections),
        )
