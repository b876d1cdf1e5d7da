"""Recordings are one gzip member, however their lines are compressed."""

from __future__ import annotations

import base64
import gzip
import io
import random
import zlib

from fedbus.bus.recording.gzip_lines import GzipLines

EVENT = b'{"sequence":1,"subject":"the same words again"}\n'


def written(lines: list[bytes]) -> bytes:
    file = GzipLines(raw := io.BytesIO())
    for line in lines:
        file.write(line)
    file.finish()
    return raw.getvalue()


def test_weights_lose_their_base64_and_zeros_nearly_everything() -> None:
    weights, zeros = (base64.b64encode(data) + b"\n" for data in (random.Random(0).randbytes(300_000), bytes(300_000)))
    lines = [EVENT, weights, EVENT, zeros, weights]
    first_member = zlib.decompressobj(wbits=31)
    assert first_member.decompress(written(lines)) == b"".join(lines)
    assert (first_member.eof, first_member.unused_data) == (True, b"")
    assert 600_000 < len(written(lines)) < 610_000


def test_short_lines_get_the_bytes_that_gzip_writes() -> None:
    with gzip.GzipFile("", "wb", 6, raw := io.BytesIO(), mtime=0) as file:
        file.write(EVENT * 100)
    assert written([EVENT] * 100) == raw.getvalue()
