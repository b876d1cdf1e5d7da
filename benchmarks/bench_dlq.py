"""Time ``fedbus dlq list`` with a full dead-letter stream, compared with an empty one."""

from __future__ import annotations

import asyncio
import os
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from benchmarks.common import report
from fedbus.bus.broker.server import EmbeddedServer, embedded_server
from fedbus.bus.broker.stream_contents import stream_state
from fedbus.bus.broker.topology import MAX_DEAD_LETTER_BYTES, MAX_DEAD_LETTERS
from fedbus.bus.client import Bus
from fedbus.bus.schemas.subjects import DLQ_STREAM
from fedbus.bus.stream.dead_letters import REASON

REPEATS = 5
BATCH = 200
BODY = b"x" * (MAX_DEAD_LETTER_BYTES // MAX_DEAD_LETTERS - 512)
"""A large body with which the stream still reaches its limit of messages before its limit of bytes.

512 bytes are left for the subject and headers of each message.
"""


def list_s(server: EmbeddedServer) -> float:
    """Return the median seconds of the command, including its start."""
    env = {**os.environ, "NATS_URL": server.url, "NATS_TOKEN": server.token}
    times = []
    for _ in range(REPEATS):
        began = time.perf_counter()
        subprocess.run([sys.executable, "-m", "fedbus", "dlq", "list"], env=env, check=True, capture_output=True)
        times.append(time.perf_counter() - began)
    return statistics.median(times)


async def main() -> None:
    """Time the command on an empty stream, fill the stream and time it again."""
    with tempfile.TemporaryDirectory(prefix="fedbus-bench-") as folder:
        async with (
            embedded_server(Path(folder)) as server,
            Bus.connect(server.settings, name="bench", wait_s=30) as bus,
        ):
            empty = await asyncio.to_thread(list_s, server)
            js = bus.connection.js
            for start in range(0, MAX_DEAD_LETTERS, BATCH):
                for number in range(start, start + BATCH):
                    await js.publish_async(f"dlq.given_up.labeller.{number + 1}", BODY, headers={REASON: "no"})
                await js.publish_async_completed()
            state = await stream_state(bus.connection, DLQ_STREAM, ">")
            full = await asyncio.to_thread(list_s, server)
    report(
        "dlq_list",
        ours=full,
        reference=empty,
        unit="seconds; reference: with an empty stream",
        goal="less than a second",
        letters=sum(state.subjects.values()),
        bytes=MAX_DEAD_LETTERS * len(BODY),
    )


if __name__ == "__main__":
    asyncio.run(main())
