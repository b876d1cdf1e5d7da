"""Which connection a full gateway closes, and how many frames a WebSocket may send."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace

import pytest
from websockets.exceptions import ProtocolError
from websockets.frames import Frame, Opcode

from fedbus.agents.gateway.transport import connection_limits, socket_eviction
from fedbus.agents.gateway.transport.connection_limits import MAX_FRAGMENTS, FrameLimit
from fedbus.agents.gateway.transport.socket_eviction import MIN_HOLD_S, EvictionPool


class Socket(asyncio.Transport):
    def __init__(self, address: str) -> None:
        super().__init__({"peername": (address, 1)})
        self.is_aborted = False

    def abort(self) -> None:
        self.is_aborted = True


@pytest.mark.parametrize(
    ("idle", "serving", "age_s", "evicted"),
    [
        ("", "", 9.0, None),
        ("a", "", MIN_HOLD_S - 0.01, None),
        ("a", "", MIN_HOLD_S, 0),
        ("abb", "", 0.0, 1),
        ("aa", "n", 0.0, None),
        ("n", "aa", 0.0, None),
        ("", "ab", 9.0, None),
        ("a", "bb", 0.0, 1),
        ("a", "bb", MIN_HOLD_S, 0),
    ],
)
def test_the_oldest_socket_of_the_largest_address_makes_room(
    monkeypatch: pytest.MonkeyPatch, idle: str, serving: str, age_s: float, evicted: int | None
) -> None:
    """Each letter is the address of a socket, and ``n`` is that of the newcomer."""
    monkeypatch.setattr(socket_eviction, "time", SimpleNamespace(monotonic=lambda: 100.0))
    pool = EvictionPool()
    sockets = [Socket(address) for address in idle + serving]
    closed = Socket("a")
    for socket in (closed, *sockets):
        pool.set_idle(socket)
    for socket in sockets[len(idle) :]:
        pool.set_serving(socket)
    pool.remove(closed)
    monkeypatch.setattr(socket_eviction, "time", SimpleNamespace(monotonic=lambda: 100.0 + age_s))
    assert pool.evict_for(Socket("n")) == (evicted is not None)
    assert [socket.is_aborted for socket in sockets] == [index == evicted for index in range(len(sockets))]


def test_fragments_count_for_each_message_and_a_ping_does_not_end_one() -> None:
    limit = FrameLimit()
    fragments = [Frame(Opcode.CONT, b"", fin=False)] * MAX_FRAGMENTS
    for frame in (*fragments, Frame(Opcode.CONT, b""), *fragments, Frame(Opcode.PING, b"")):
        limit.count(frame)
    with pytest.raises(ProtocolError):
        limit.count(fragments[0])


def test_empty_frames_count_towards_the_rate(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(connection_limits, "time", SimpleNamespace(monotonic=lambda: 100.0))
    monkeypatch.setattr(connection_limits, "FRAMES_PER_S", 4)
    limit = FrameLimit()
    for _ in range(8):
        limit.count(Frame(Opcode.PING, b""))
    with pytest.raises(ProtocolError):
        limit.count(Frame(Opcode.PING, b""))
