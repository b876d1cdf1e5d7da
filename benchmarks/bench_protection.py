"""Measure the time and the bytes of a live round with and without protection, for 10, 100 and 1,000 users.

Plain and protected runs take turns on one system. Protected ones have two helpers and the default noise. Clients train
on all examples, so that the noise does not change how much they train.
"""

from __future__ import annotations

import argparse
import asyncio
import tempfile
from collections import Counter
from collections.abc import Sequence
from pathlib import Path
from statistics import median
from typing import NamedTuple

from benchmarks.common import report
from benchmarks.runs import RUN_S
from fedbus.agents.core.schemas.events import (
    MasksSummed,
    ModelPublished,
    RoundPayload,
    RoundPlanned,
    RoundStarted,
    RunFinished,
    UpdateSubmitted,
)
from fedbus.agents.core.schemas.protection import OWN_HELPER
from fedbus.agents.runtime.bundled_files import DEFAULT_USERS_DATA
from fedbus.bus.client import Bus
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.subjects import events_of
from fedbus.bus.schemas.tokens import new_token
from fedbus.data.dataset import load_dataset
from fedbus.requests.sources import RunSources
from fedbus.starting.begin import start_run
from fedbus.system.client_mix import ClientMix
from fedbus.system.local_clients import client_commands
from fedbus.system.local_system import running_system
from tests.support.resolving import resolve_settings

OTHER_HELPER = "north"
ROUNDS = {10: 8, 100: 4, 1_000: 2}
"""Rounds of a run, by its number of users. The first round of a run is not counted."""
EXAMPLES = 20
"""Examples of each user, if the bundled data has enough."""


class Cost(NamedTuple):
    """The seconds from ``round.planned`` to the model, and the bytes of its updates, helpers' sums and events."""

    seconds: float
    size: int


def costs_of(events: Sequence[Stored]) -> list[Cost]:
    """Return the cost of each round of a run."""
    planned = {}
    seconds = {}
    sizes = Counter[int]()
    for stored in events:
        if not isinstance(data := stored.event.data, RoundPayload):
            continue
        sizes[data.round] += len(stored.event.to_json())
        match data:
            case RoundPlanned():
                planned[data.round] = stored.time
            case UpdateSubmitted(update=ref) | MasksSummed(sum=ref):
                sizes[data.round] += ref.size
            case ModelPublished():
                seconds[data.round] = (stored.time - planned[data.round]).total_seconds()
    return [Cost(seconds[number], sizes[number]) for number in seconds]


async def run_once(bus: Bus, run: str, users: int, *, is_protected: bool) -> list[Cost]:
    """Complete a run, and return the costs of its rounds.

    Raises:
        RuntimeError: the run did not complete.
    """
    settings = {
        "users": users,
        "examples_per_user": min(EXAMPLES, len(load_dataset(DEFAULT_USERS_DATA).labels) // users),
        "rounds": ROUNDS.get(users, 2),
        "training": {"select": "all"},
        "protection": is_protected and {"helpers": (OWN_HELPER, OTHER_HELPER), "noise": 0.5, "force": True},
    }
    await start_run(bus, run, resolve_settings(settings, Path()).config, RunSources())
    await bus.publish(RoundStarted(run=run, round=1))
    events = []
    async with asyncio.timeout(RUN_S), bus.follow(events_of(run)) as items:
        async for item in items:
            if isinstance(item, Stored):
                events.append(item)
                if isinstance(end := item.event.data, RunFinished):
                    if end.status != "completed":
                        raise RuntimeError(f"{run} {end.status}: {end.reason}")
                    break
    return costs_of(events)[1:]


async def measure(arguments: argparse.Namespace) -> None:
    """Report the median costs for each number of users."""
    with tempfile.TemporaryDirectory(prefix="fedbus-bench-", ignore_cleanup_errors=True) as folder:
        store = Path(folder)
        async with (
            running_system(store, store / "logs", gateway_port=0) as system,
            Bus.connect(system.connection.settings(), name="bench", wait_s=10) as bus,
        ):
            token, record = new_token("help", helper=OTHER_HELPER)
            await bus.tokens.put(record)
            mix = ClientMix(native=arguments.clients)
            clients = client_commands(
                mix, system.connection, store=store, logs=store / "logs", synthetic=arguments.synthetic
            )
            for command in (system.helper(OTHER_HELPER, token), *clients):
                system.processes.start(command)
            for users in arguments.users:
                costs: dict[bool, list[Cost]] = {False: [], True: []}
                # In this order, a machine that becomes faster or slower affects both kinds alike.
                for turn, is_protected in enumerate((False, True, True, False) * arguments.repeats):
                    costs[is_protected] += await run_once(bus, f"u{users}-{turn}", users, is_protected=is_protected)
                plain, protected = (Cost(*map(median, zip(*costs[kind], strict=True))) for kind in (False, True))
                report(
                    f"protection_{users}",
                    ours=protected.seconds,
                    reference=plain.seconds,
                    unit="seconds per protected round; reference: a plain round",
                    goal="at most 1.5 times the reference" if users == 100 and not arguments.synthetic else "",
                    protected_mb=protected.size / 1e6,
                    plain_mb=plain.size / 1e6,
                    bytes_ratio=protected.size / plain.size,
                    rounds_of_each=len(costs[True]),
                    clients=arguments.clients,
                    synthetic=arguments.synthetic,
                )


def main() -> None:
    """Measure and report."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--users", type=int, nargs="+", default=list(ROUNDS))
    parser.add_argument("--clients", type=int, default=2)
    parser.add_argument("--repeats", type=int, default=1, help="each has two plain and two protected runs")
    parser.add_argument(
        "--synthetic", action="store_true", help="clients do not train, so only fedbus's own time counts"
    )
    asyncio.run(measure(parser.parse_args()))


if __name__ == "__main__":
    main()
