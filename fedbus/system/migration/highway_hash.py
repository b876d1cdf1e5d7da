"""Compute HighwayHash-64, the checksum of nats-server's files. It is only fast enough for a few kilobytes.

It serves to edit a stream's settings on disk. The constants and steps are those of the algorithm's definition. A lane
is a 64-bit word, and a packet is four lanes of input.
"""

from __future__ import annotations

import struct

_WORD = (1 << 64) - 1
_HALF = (1 << 32) - 1
_LANES = struct.Struct("<4Q")
_MUL0 = (0xDBE6D5D5FE4CCE2F, 0xA4093822299F31D0, 0x13198A2E03707344, 0x243F6A8885A308D3)
_MUL1 = (0x3BD39E10CB0EF593, 0xC0ACF169B5F18A8C, 0xBE5466CF34E90C6C, 0x452821E638D01377)
_ZIPPER = (3, 12, 2, 5, 14, 1, 15, 0, 11, 4, 10, 13, 9, 6, 8, 7)
"""The order into which the bytes of two lanes are shuffled."""
_FINAL_ROUNDS = 4


def highway_hash(key: bytes, data: bytes) -> bytes:
    """Return the eight bytes of the hash, lowest first. The key has 32 bytes."""
    state = _State(key)
    for start in range(0, len(data), _LANES.size):
        packet = data[start : start + _LANES.size]
        if len(packet) < _LANES.size:
            state.add_length(len(packet))
            packet = _padded(packet)
        state.update(packet)
    return state.finish()


class _State:
    """Four vectors of four lanes, named as in the algorithm's definition."""

    def __init__(self, key: bytes) -> None:
        lanes = _LANES.unpack(key)
        self.mul0 = list(_MUL0)
        self.mul1 = list(_MUL1)
        self.v0: list[int] = [start ^ lane for start, lane in zip(_MUL0, lanes, strict=True)]
        self.v1 = [start ^ _swapped(lane) for start, lane in zip(_MUL1, lanes, strict=True)]

    def update(self, packet: bytes) -> None:
        """Mix one packet of 32 bytes into the state."""
        for index, lane in enumerate(_LANES.unpack(packet)):
            self.v1[index] = (self.v1[index] + self.mul0[index] + lane) & _WORD
            self.mul0[index] ^= (self.v1[index] & _HALF) * (self.v0[index] >> 32)
            self.v0[index] = (self.v0[index] + self.mul1[index]) & _WORD
            self.mul1[index] ^= (self.v0[index] & _HALF) * (self.v1[index] >> 32)
        self.v0 = _add_shuffled(self.v0, self.v1)
        self.v1 = _add_shuffled(self.v1, self.v0)

    def add_length(self, length: int) -> None:
        """Mix in the length of an incomplete last packet, so that its padding cannot be mistaken for data."""
        self.v0 = [(lane + (length << 32) + length) & _WORD for lane in self.v0]
        self.v1 = [_rotated(lane >> 32, length) << 32 | _rotated(lane & _HALF, length) for lane in self.v1]

    def finish(self) -> bytes:
        for _ in range(_FINAL_ROUNDS):
            permuted = map(_swapped, self.v0[2:] + self.v0[:2])
            self.update(_LANES.pack(*permuted))
        total = self.v0[0] + self.v1[0] + self.mul0[0] + self.mul1[0]
        return (total & _WORD).to_bytes(8, "little")


def _add_shuffled(lanes: list[int], others: list[int]) -> list[int]:
    """Add the other lanes after shuffling the bytes of each pair of them. The definition calls this ZipperMerge."""
    content = _LANES.pack(*others)
    shuffled = bytes(content[pair + index] for pair in (0, 16) for index in _ZIPPER)
    return [(lane + other) & _WORD for lane, other in zip(lanes, _LANES.unpack(shuffled), strict=True)]


def _padded(rest: bytes) -> bytes:
    """Extend the last 1 to 31 bytes to a packet, in the layout that the definition prescribes.

    Whole groups of four bytes stay in place. The bytes after them are covered by a copy of the last four bytes at the
    packet's end, or by three bytes at offset 16 if the second half of the packet is free.
    """
    whole = len(rest) - len(rest) % 4
    packet = bytearray(rest[:whole].ljust(_LANES.size, b"\0"))
    if len(rest) >= 16:
        packet[-4:] = rest[-4:]
    elif tail := rest[whole:]:
        packet[16:19] = tail[0], tail[len(tail) // 2], tail[-1]
    return bytes(packet)


def _swapped(lane: int) -> int:
    """Exchange the two 32-bit halves of a lane."""
    return (lane >> 32 | lane << 32) & _WORD


def _rotated(half: int, bits: int) -> int:
    """Rotate a 32-bit value to the left."""
    return (half << bits | half >> (32 - bits)) & _HALF
