"""Limits for slow or greedy peers: open sockets, requests that do not arrive, unread responses and WebSocket frames."""

from __future__ import annotations

import asyncio
import logging
import time
from dataclasses import dataclass

from websockets import exceptions
from websockets.frames import DATA_OPCODES, Frame

from fedbus.agents.core.client_protocol.rate_limits import TokenBucket

log = logging.getLogger(__name__)
# The reasons that an ``AbortTimer`` logs.
NO_REQUEST = "no complete request arrived in time"
NOT_READ = "the peer does not read the response"
MAX_UNREAD_BYTES = 1 << 17
"""Bytes of unread messages above which a WebSocket ping closes the connection. Each ping adds a pong to the write
buffer, so a peer that pings without reading could otherwise fill the gateway's memory."""
FRAMES_PER_S = 2_000.0
"""Frames per second of one WebSocket. An empty frame has six bytes, but takes time as well, so a limit for bytes is not
enough."""
MAX_FRAGMENTS = 1_024
"""Maximum number of frames of one message before its last one."""


@dataclass(frozen=True)
class ConnectionLimits:
    """Timeouts in seconds, and the number of sockets.

    Attributes:
        request_s: for the headers of a request to arrive. It counts from connecting, or for a later request on the
            same connection from its first byte.
        stall_s: for a slow peer to read the waiting data, from when the write buffer is full until it has space again.
        connections: maximum number of open sockets. Above it, the gateway closes an older one or refuses the new one.
    """

    request_s: float
    stall_s: float
    connections: int


class AbortTimer:
    """Aborts a connection after some time, unless it is cancelled. ``reason`` is logged."""

    def __init__(self, reason: str) -> None:
        self._reason = reason
        self._timer: asyncio.TimerHandle | None = None

    def start(self, after_s: float, transport: asyncio.Transport) -> None:
        """Start the timer. Does nothing if it is running."""
        if self._timer is None:
            self._timer = asyncio.get_running_loop().call_later(after_s, self._abort, transport)

    def _abort(self, transport: asyncio.Transport) -> None:
        log.debug("closed a connection: %s", self._reason)
        transport.abort()

    def cancel(self) -> None:
        """Stop the timer. Does nothing if it is not running."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None


class FrameLimit:
    """Counts the frames of one WebSocket."""

    def __init__(self) -> None:
        self._rate = TokenBucket(FRAMES_PER_S)
        self._fragments = 0

    def count(self, frame: Frame) -> None:
        """Count a received frame.

        Raises:
            ProtocolError: the error of the websockets library, which closes the connection with code 1002.
        """
        if frame.opcode in DATA_OPCODES:
            self._fragments = 0 if frame.fin else self._fragments + 1
        is_too_fast = self._rate.delay(1, time.monotonic()) > 0
        if is_too_fast or self._fragments > MAX_FRAGMENTS:
            raise exceptions.ProtocolError("too many frames")
