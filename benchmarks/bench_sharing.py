"""Compare the time from a round's last update to its model with one aggregator and with several that split the updates.

All updates are published at once, so that the aggregators do not wait for clients. Aggregators and broker run on the
same machine, as with ``fedbus up --aggregators``.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import os
import tempfile
import time
from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from statistics import median

from benchmarks.common import report
from fedbus.agents.aggregator.settings import SPLIT_MB
from fedbus.agents.core.schemas.events import RunStarted, UpdateSubmitted
from fedbus.bus.broker.server import embedded_server
from fedbus.bus.client import Bus
from tests.broker.aggregator.at_work import aggregators, plan, put_updates, start, submit_all, until_model

TICKS = os.sysconf("SC_CLK_TCK")
DIFFERENT = 400_000_000
"""Maximum total bytes of distinct updates, unless a single one is larger.

Further updates refer to the same objects, which saves disk space.
"""


@dataclass
class Times:
    """Seconds of each round, and the digests of the resulting models.

    ``after_last`` is the time from the last update to the model, ``whole`` the time from the first update, and
    ``processor`` the CPU time of the aggregators.
    """

    after_last: list[float] = field(default_factory=list)
    whole: list[float] = field(default_factory=list)
    processor: list[float] = field(default_factory=list)
    models: set[str] = field(default_factory=set)


def processor_s(pids: Sequence[int]) -> float:
    """Return the CPU seconds that these processes have used so far."""
    stats = [Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split() for pid in pids]
    return sum(int(fields[11]) + int(fields[12]) for fields in stats) / TICKS


@dataclass
class Setup:
    """A broker with its aggregators, and the updates to publish there."""

    bus: Bus
    run: RunStarted
    updates: Sequence[UpdateSubmitted]
    pids: Sequence[int]
    times: Times = field(default_factory=Times)

    async def measure(self, number: int) -> None:
        """Run one round and record its times."""
        await plan(self.bus, self.run, number)
        before = processor_s(self.pids)
        began = time.perf_counter()
        await submit_all(self.bus, self.run, number, self.updates)
        ended = time.perf_counter()
        self.times.models.add((await until_model(self.bus, self.run, number)).model.sha256)
        self.times.after_last.append(time.perf_counter() - ended)
        self.times.whole.append(time.perf_counter() - began)
        self.times.processor.append(processor_s(self.pids) - before)


@contextlib.asynccontextmanager
async def setup(folder: Path, count: int, arguments: argparse.Namespace) -> AsyncIterator[Setup]:
    """Start a broker with `count` aggregators and a run without rounds."""
    environment = {"FEDBUS_AGGREGATOR_SPLIT_MB": str(arguments.shared_mb)}
    async with (
        embedded_server(folder) as server,
        Bus.connect(server.settings, name="bench", wait_s=30) as bus,
        aggregators(server, count, folder / "aggregators.log", environment) as processes,
    ):
        run = await start(bus, arguments.parameters, users=arguments.updates, rounds=arguments.rounds)
        different = max(1, min(arguments.updates, DIFFERENT // (4 * arguments.parameters)))
        updates = await put_updates(bus, run.base_model, different)
        yield Setup(bus, run, updates, [process.pid for process in processes])


async def take_turns(folder: Path, arguments: argparse.Namespace) -> tuple[Times, Times]:
    """Return the times of one aggregator and of several.

    Their rounds alternate, so that other load on the machine affects both alike.
    """
    async with (
        setup(folder / "one", 1, arguments) as single,
        setup(folder / "several", arguments.aggregators, arguments) as several,
    ):
        for number in range(1, arguments.rounds + 1):
            await single.measure(number)
            await several.measure(number)
    return single.times, several.times


def main() -> None:
    """Measure and report the median times."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--name", default="sharing")
    parser.add_argument("--aggregators", type=int, default=2)
    parser.add_argument("--parameters", type=int, default=10_000_000)
    parser.add_argument("--updates", type=int, default=100)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument(
        "--shared-mb",
        type=float,
        default=SPLIT_MB,
        help="the aggregators split a round if its updates have at least this many megabytes in total",
    )
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="fedbus-bench-") as folder:
        single, several = asyncio.run(take_turns(Path(folder), arguments))
    report(
        arguments.name,
        ours=median(several.after_last),
        reference=median(single.after_last),
        unit="seconds from the last update to the model; reference: one aggregator",
        aggregators=arguments.aggregators,
        parameters=arguments.parameters,
        updates=arguments.updates,
        whole_s=median(several.whole),
        whole_alone_s=median(single.whole),
        processor_s=median(several.processor),
        processor_alone_s=median(single.processor),
        same_model=single.models == several.models,
    )


if __name__ == "__main__":
    main()
