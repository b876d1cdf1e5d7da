"""Write the lines of a recording with gzip, without searching for repetitions where there are hardly any.

The longest lines are model weights in base64, which have no repetitions. Huffman coding alone shrinks them by a
quarter, and is several times as fast as full compression.

Python's zlib cannot change the strategy of a compressor, and browsers read only one gzip member. So this module joins
the raw deflate output of several compressors, and writes gzip's header and trailer itself.
"""

from __future__ import annotations

import struct
import zlib
from typing import IO, NamedTuple

_HEADER = bytes.fromhex("1f8b 08 00 00000000 00 ff")
"""The header of a gzip file that uses deflate, and has no name, time or operating system."""
_LONG_LINE = 1 << 16
"""Length in bytes from which a line is tested for repetitions. Shorter lines always get full compression."""
_SAMPLES = 8
_SAMPLE_BYTES = 1024
_MAX_PACKED_SHARE = 0.5
"""Share of its size to which a sample must shrink. Base64 of random bytes reaches 0.75."""
_HUGE_LINE = 1 << 20
"""Length in bytes from which a line with repetitions is compressed quickly. Class sums have many, but short ones."""


class _Method(NamedTuple):
    level: int = zlib.Z_DEFAULT_COMPRESSION
    strategy: int = zlib.Z_DEFAULT_STRATEGY


_FULL = _Method()
_QUICK = _Method(level=zlib.Z_BEST_SPEED)
_HUFFMAN = _Method(strategy=zlib.Z_HUFFMAN_ONLY)


class GzipLines:
    """Compresses lines into a file. ``finish`` completes it."""

    def __init__(self, file: IO[bytes]) -> None:
        self._file = file
        self._checksum = 0
        self._size = 0
        self._begin(_FULL)
        file.write(_HEADER)

    def write(self, line: bytes) -> None:
        """Add a line."""
        method = _method_for(line)
        if method != self._method:
            # This ends the block at a whole byte, so another compressor can continue the stream.
            self._file.write(self._compressor.flush(zlib.Z_SYNC_FLUSH))
            self._begin(method)
        self._file.write(self._compressor.compress(line))
        self._checksum = zlib.crc32(line, self._checksum)
        self._size += len(line)

    def finish(self) -> None:
        """Write the last block, the checksum and the size."""
        self._file.write(self._compressor.flush() + struct.pack("<II", self._checksum, self._size % 2**32))

    def _begin(self, method: _Method) -> None:
        """Start a new compressor. With negative ``wbits``, it writes no header or trailer of its own."""
        self._method = method
        self._compressor = zlib.compressobj(method.level, wbits=-zlib.MAX_WBITS, strategy=method.strategy)


def _method_for(line: bytes) -> _Method:
    if len(line) < _LONG_LINE:
        return _FULL
    if not _shrinks(line):
        return _HUFFMAN
    return _FULL if len(line) < _HUGE_LINE else _QUICK


def _shrinks(line: bytes) -> bool:
    """Return whether a long line has repetitions, judged by a few pieces that are spread over it."""
    sample = b"".join(line[start : start + _SAMPLE_BYTES] for start in range(0, len(line), len(line) // _SAMPLES))
    return len(zlib.compress(sample)) < _MAX_PACKED_SHARE * len(sample)
