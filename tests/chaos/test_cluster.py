"""Two instances of every agent on three brokers produce the same models as one broker, even if brokers fail."""

from __future__ import annotations

import asyncio
import contextlib
from collections import ChainMap
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from fedbus.agents.core.schemas.events import ModelPublished, RoundClosed, RoundPlanned, TaskAssigned, UpdateSubmitted
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.bus.broker.topology import STREAMS
from fedbus.system.client_mix import ClientMix
from fedbus.system.local_clients import client_commands
from fedbus.system.local_system import AGENTS
from fedbus.system.processes import Command
from tests.chaos.conftest import Survived
from tests.chaos.network import READY_S, agents_on
from tests.chaos.system import Chaos, Outcome, chaos_system, run_to_the_end, small
from tests.chaos.torn import Torn, leader_of, torn_cluster
from tests.conftest import wait_for

pytestmark = pytest.mark.usefixtures("programs_with_fedbus")
CUT_S = 6.0
"""Seconds of separation. The other brokers elect a new leader in less time."""


@dataclass(frozen=True)
class Doubled:
    """A system with two instances of every agent, and its cluster of brokers."""

    chaos: Chaos
    torn: Torn


Storm = Callable[[Doubled], Awaitable[None]]


@contextlib.asynccontextmanager
async def doubled(folder: Path) -> AsyncIterator[Doubled]:
    """Start two instances of every agent on a cluster, and one client for each gateway."""
    async with torn_cluster(folder) as torn:
        cluster = torn.cluster
        passwords = cluster.servers[0].passwords
        async with agents_on(cluster.url, folder, bus=cluster.settings_for(), passwords=passwords) as chaos:
            system, url_file = chaos.system, folder / "gateway-2.url"
            own = {"FEDBUS_GATEWAY_URL_FILE": str(url_file), "FEDBUS_GATEWAY_SPOOL_DIR": str(folder / "spool-2")}
            for name in AGENTS:
                first = system.agent(name)
                log = system.logs / f"{name}-2.log"
                system.processes.start(Command(f"{name}-2", first.argv, log, ChainMap(own, first.env)))
            await wait_for(url_file.exists, within_s=READY_S)
            second = system.connection.model_copy(update={"gateway_url": url_file.read_text().strip()})
            for number, connection in enumerate((system.connection, second), 1):
                for command in client_commands(
                    ClientMix(native=1),
                    connection,
                    store=folder,
                    logs=system.logs,
                    prefix=f"gateway-{number}-",
                ):
                    system.processes.start(command)
            yield Doubled(chaos, torn)
            # Stop clients and agents before their brokers.
            await system.processes.stop_all()


async def run_through(folder: Path, storm: Storm) -> Outcome:
    async with doubled(folder) as both:
        return await run_to_the_end(both.chaos, small(), lambda _: storm(both))


def check(outcome: Outcome, reference: Outcome) -> None:
    assert outcome.status == "completed", outcome.reason
    assert outcome.models == reference.models
    assert outcome.verdict.problems == []
    assert outcome.restarts == {}


async def kill_one_leader(both: Doubled) -> None:
    """Kill the leader of the event stream."""
    await both.chaos.until(TaskAssigned)
    await both.torn.kill(await leader_of(both.chaos.bus, "EVENTS"))


async def kill_leaders(both: Doubled) -> None:
    """Kill the leader of each stream, one after the other."""
    until, bus = both.chaos.until, both.chaos.bus
    moments = [
        lambda: until(RoundPlanned),
        lambda: until(TaskAssigned),
        lambda: until(UpdateSubmitted, count=2),
        lambda: until(RoundClosed),
        lambda: until(ModelPublished),
    ]
    # The leaders of further streams die right after the last moment.
    moments += [moments[-1]] * (len(STREAMS) - len(moments))
    for stream, moment in zip(STREAMS, moments, strict=True):
        await moment()
        await both.torn.kill(await leader_of(bus, stream.name or ""))


async def cut_one_off(both: Doubled) -> None:
    """Separate the leader of the event stream from the other brokers for some seconds."""
    await both.chaos.until(UpdateSubmitted)
    name = await leader_of(both.chaos.bus, "EVENTS")
    both.torn.cut_off(name)
    # The duration itself is tested, so the test has to sleep.
    await asyncio.sleep(CUT_S)
    both.torn.heal()


async def restart_in_turn(both: Doubled) -> None:
    """Kill each broker after the previous one has been restarted."""
    for name, kind in zip(both.torn.brokers, (TaskAssigned, UpdateSubmitted, RoundClosed), strict=True):
        await both.chaos.until(kind)
        await both.torn.kill(name)


async def everything(both: Doubled) -> None:
    """Kill the leader of the event stream, and separate the leader of the object store."""
    await both.chaos.until(TaskAssigned)
    await both.torn.kill(await leader_of(both.chaos.bus, "EVENTS"))
    await both.chaos.until(UpdateSubmitted, count=2)
    both.torn.cut_off(await leader_of(both.chaos.bus, "OBJ_objects"))
    await both.chaos.until(RoundClosed)
    both.torn.heal()


@pytest.mark.chaos
@pytest.mark.timeout(240)
@pytest.mark.full
async def test_a_leader_that_dies_changes_nothing(
    undisturbed: Outcome, survived: list[Survived], tmp_path: Path
) -> None:
    outcome = await run_through(tmp_path, kill_one_leader)
    check(outcome, undisturbed)
    survived.append(Survived("on three brokers, the leader of the events killed", outcome))


@pytest.mark.chaos
@pytest.mark.timeout(240)
@pytest.mark.parametrize("storm", [kill_leaders, cut_one_off, restart_in_turn, everything])
@pytest.mark.in_ci("everything")
async def test_brokers_of_a_cluster_that_fail_change_nothing(
    storm: Storm, undisturbed: Outcome, survived: list[Survived], tmp_path: Path
) -> None:
    outcome = await run_through(tmp_path, storm)
    check(outcome, undisturbed)
    survived.append(Survived(f"on three brokers, {storm.__name__.replace('_', ' ')}", outcome))


@pytest.mark.chaos
@pytest.mark.timeout(3600)
@pytest.mark.full
async def test_of_twenty_runs_in_a_row_on_a_cluster_each_makes_the_model_of_one_broker(
    runs: int, survived: list[Survived], tmp_path: Path
) -> None:
    """Run without disturbances. Each run has its own seed, so it cannot reuse objects of earlier runs."""
    async with chaos_system(tmp_path / "one") as single:
        single.system.start_clients(ClientMix(native=2))
        references = [await run_to_the_end(*of_sixty(single, seed)) for seed in range(runs)]
    assert len({outcome.model for outcome in references}) == runs
    (tmp_path / "three").mkdir()
    async with doubled(tmp_path / "three") as both:
        for seed, reference in enumerate(references):
            outcome = await run_to_the_end(*of_sixty(both.chaos, seed))
            check(outcome, reference)
            assert outcome.verdict.updates == 2 * 60
            survived.append(Survived(f"run {seed + 1} of {runs} with 60 users on three brokers", outcome))


def of_sixty(chaos: Chaos, seed: int) -> tuple[Chaos, RunConfig]:
    return replace(chaos, run=f"sixty-{seed}"), small(users=60, images=1, seed=seed)
