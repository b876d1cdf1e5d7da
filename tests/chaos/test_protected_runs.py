"""Protected runs with real helpers: crashes change no model, no round gets two answers, and no secret gets out."""

from __future__ import annotations

import asyncio
import base64
import contextlib
import gzip
import os
import shutil
import signal
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio

from fedbus.agents.core.privacy.seals import SealContext, from_text, open_seal, to_text
from fedbus.agents.core.schemas.events import (
    HelperJoined,
    MasksSummed,
    RoundFailed,
    RoundPlanned,
    SealsChecked,
    UpdateSubmitted,
)
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.helper.folder import IDENTITY, JOURNAL, HelperFolder, JournalLine, StoredRun, stored_runs
from fedbus.agents.helper.service import Helper
from fedbus.agents.runtime.address import Address
from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS
from fedbus.agents.runtime.connection import HELPERS
from fedbus.agents.runtime.crash_points import AGGREGATOR, DISPATCHER, PROTECTED_POINTS
from fedbus.bus.process.tasks import background
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.tokens import new_token
from fedbus.replays.summary_recording import record_run
from fedbus.simulation.helpers import simulated_noise
from fedbus.simulation.simulate import SimulationOptions, simulate
from fedbus.system.client_mix import ClientMix
from tests.chaos.conftest import Survived
from tests.chaos.disturbances import kill_broker_at
from tests.chaos.system import Chaos, Disturbance, Outcome, chaos_system, complete, events_so_far, run_to_the_end
from tests.conftest import wait_for
from tests.support.run_options import config_of_options
from tests.support.small_data import sources

pytestmark = [pytest.mark.chaos, pytest.mark.timeout(240), pytest.mark.usefixtures("programs_with_fedbus")]
NAMES = ("own", "north")
SMALL: dict[str, Any] = {"artifacts": DEFAULT_ARTIFACTS, "users": 4, "examples": 4, "rounds": 2, "quorum": 1.0}
CRASHES = [
    *([point] for point in PROTECTED_POINTS),
    ["helper.before_sync:2", "helper.synced:2"],
    [DISPATCHER[0], AGGREGATOR[3], "gateway.submitted"],
    [DISPATCHER[2], AGGREGATOR[4], "gateway.committed"],
    [DISPATCHER[4], AGGREGATOR[6], "client.update_sent"],
]


def protected(**options: Any) -> RunConfig:
    given = SMALL | {"helper": list(NAMES), "min_users": 3, "force": True} | options
    return config_of_options(**{name: value for name, value in given.items() if value is not None})


async def token_of_north(chaos: Chaos) -> str:
    token, record = new_token("help", helper="north")
    await chaos.bus.tokens.put(record)
    return token


def places(chaos: Chaos) -> dict[str, Path]:
    """Return the folder of the run of each helper that has one."""
    return {name: place for name in NAMES for place in stored_runs(chaos.system.store / HELPERS / name)}


async def with_helpers(
    folder: Path, config: RunConfig, *, crash_at: Sequence[str] = (), disturb: Disturbance | None = None
) -> Outcome:
    """Complete a run with two helper processes, and check that they have published exactly what they have stored."""
    async with chaos_system(folder, crash_at=crash_at) as chaos, contextlib.AsyncExitStack() as files:
        system, journals = chaos.system, {}
        system.processes.start(system.helper("north", await token_of_north(chaos)))

        async def begin(_: Chaos) -> None:
            await chaos.until(HelperJoined, count=2)
            # An open file can still be read after the helper has deleted it.
            for name, place in places(chaos).items():
                journals[name] = files.enter_context((place / JOURNAL).open("rb"))
            system.start_clients(ClientMix(native=2))
            if disturb is not None:
                await disturb(chaos)

        outcome = await run_to_the_end(chaos, config, begin)
        await wait_for(lambda: not places(chaos))
        published = await events_so_far(chaos, MasksSummed)
        for name in NAMES:
            stored = [JournalLine.model_validate_json(line) for line in journals[name]]
            sums = [(event.round, event.sum.sha256) for event in published if event.helper == name]
            assert [(line.record.round, line.sum) for line in stored] == sums
            assert len(sums) == config.rounds
            # The gateway's refusal of a second, different answer would be an error.
            assert "ERROR" not in (system.logs / f"helper-{name}.log").read_text()
        crashed = frozenset(path.name for path in (folder / "crashed").iterdir())
        assert (outcome.status, outcome.verdict.problems) == ("completed", [])
        assert crashed == {point.partition(":")[0] for point in crash_at}
        return replace(outcome, crashed=crashed, restarts=dict(system.processes.restarts))


def kill_at(name: str, kind: type[Payload]) -> Disturbance:
    async def disturb(chaos: Chaos) -> None:
        await chaos.until(kind)
        os.kill(chaos.system.processes.pids()[name], signal.SIGKILL)

    return disturb


KILLED = {
    "gateway after seals.checked": kill_at("gateway", SealsChecked),
    "aggregator after masks.summed": kill_at("aggregator", MasksSummed),
    "dispatcher after helper.joined": kill_at("dispatcher", HelperJoined),
    "helper after update.submitted": kill_at("helper-north", UpdateSubmitted),
    "broker after round.closed and masks.summed": kill_broker_at("round.closed", "masks.summed"),
}


@pytest_asyncio.fixture(scope="session", loop_scope="session")
async def plain(tmp_path_factory: pytest.TempPathFactory) -> Outcome:
    """Return the undisturbed plain run that has the same bits as a protected run without noise."""
    config = config_of_options(**SMALL, equal_weights=True, max_update_norm=0.3, norm_action="clip")
    folder = tmp_path_factory.mktemp("plain") / "system"
    outcome = await complete(folder, config=config)
    assert not (folder / "store" / HELPERS).exists(), "a plain run needs no helper"
    return outcome


@pytest.mark.parametrize("points", [[], *CRASHES], ids=lambda points: "+".join(points) or "undisturbed")
@pytest.mark.in_ci("helper.before_sync:2+helper.synced:2")
async def test_a_crash_changes_no_model_without_noise(
    points: list[str], plain: Outcome, survived: list[Survived], tmp_path: Path
) -> None:
    outcome = await with_helpers(tmp_path / "system", protected(noise=0.0), crash_at=points)
    assert outcome.models == plain.models
    survived.append(Survived(f"protected, noise 0: {', '.join(points) or 'undisturbed'}", outcome))


@pytest.mark.parametrize("what", KILLED)
@pytest.mark.in_ci("helper after update.submitted")
async def test_a_killed_process_changes_no_model_without_noise(
    what: str, plain: Outcome, survived: list[Survived], tmp_path: Path
) -> None:
    outcome = await with_helpers(tmp_path / "system", protected(noise=0.0), disturb=KILLED[what])
    assert outcome.models == plain.models
    survived.append(Survived(f"protected, noise 0: killed {what}", outcome))


@pytest.mark.parametrize("point", ["helper.before_sync", "helper.synced", "helper.sent", "gateway.sum_put"])
@pytest.mark.in_ci("helper.synced")
async def test_a_crash_never_leads_to_a_second_answer_with_other_noise(point: str, tmp_path: Path) -> None:
    await with_helpers(tmp_path / "system", protected(), crash_at=[point])
    logs = "".join(path.read_text() for path in (tmp_path / "system" / "logs").glob("helper-*.log"))
    assert ("sent the stored answer again" in logs) == (point in ("helper.synced", "gateway.sum_put"))


async def test_a_run_with_noise_survives_the_broker(tmp_path: Path) -> None:
    outcome = await with_helpers(tmp_path / "system", protected(), disturb=kill_broker_at("seals.checked"))
    assert len(set(outcome.models)) == 2


@pytest.mark.full
async def test_an_asynchronous_run_survives_crashes_of_its_helpers(tmp_path: Path) -> None:
    config = protected(users=8, rounds=4, quorum=None, buffer=3, staleness_exponent=0.0)
    outcome = await with_helpers(tmp_path / "system", config, crash_at=["helper.synced:2", "helper.sent:3"])
    assert len(set(outcome.models)) == 4


async def test_a_live_run_has_the_simulated_model_if_it_has_the_simulated_noise(tmp_path: Path) -> None:
    config = protected(helper=["north"])
    simulated = await asyncio.to_thread(simulate, "simulated", config, sources(), SimulationOptions(workers=1))
    async with chaos_system(tmp_path / "system") as chaos:
        chaos.system.start_clients(ClientMix(native=2))
        address = Address(chaos.system.connection.gateway_url, await token_of_north(chaos))
        async with background(
            Helper(lambda: address, HelperFolder(tmp_path / "north", "north"), simulated_noise).serve()
        ):
            outcome = await run_to_the_end(chaos, config)
    assert simulated.finished.final_model is not None
    assert outcome.model == simulated.finished.final_model.sha256


async def test_a_round_fails_if_a_helper_has_lost_its_folder(tmp_path: Path) -> None:
    async with chaos_system(tmp_path / "system") as chaos:
        system = chaos.system

        async def lose_folder(_: Chaos) -> None:
            await chaos.until(HelperJoined)
            await system.processes.stop("helper-own")
            shutil.rmtree(system.store / HELPERS)
            system.processes.start(system.helper())
            await wait_for(lambda: "the folder was lost" in (system.logs / "helper-own.log").read_text())
            system.start_clients(ClientMix(native=2))

        outcome = await run_to_the_end(chaos, protected(helper=["own"], helper_wait=1.0), lose_folder)
        (failed,) = await events_so_far(chaos, RoundFailed)
        assert (outcome.status, outcome.models, failed.code) == ("failed", (), "helper_missing")
        assert await events_so_far(chaos, SealsChecked) == []


async def test_no_seed_and_no_private_key_is_in_logs_events_objects_or_recordings(tmp_path: Path) -> None:
    async with chaos_system(tmp_path / "system") as chaos:
        system, keys = chaos.system, {}
        system.processes.start(system.helper("north", token := await token_of_north(chaos)))

        async def read_keys(_: Chaos) -> None:
            await chaos.until(HelperJoined, count=2)
            keys.update({name: StoredRun(place).key for name, place in places(chaos).items()})
            system.start_clients(ClientMix(native=2))

        assert (await run_to_the_end(chaos, protected(), read_keys)).status == "completed"
        await record_run(chaos.bus, chaos.run, tmp_path / "run.jsonl.gz", include="all")
        specs = {plan.round: plan.spec.sha256 for plan in await events_so_far(chaos, RoundPlanned)}
        updates = await events_so_far(chaos, UpdateSubmitted)
    seeds = [
        open_seal(seal, keys[name], SealContext(update.run, update.round, update.user, name, specs[update.round]))
        for update in updates
        for name, seal in zip(NAMES, update.seals, strict=True)
    ]
    secrets = {seed for seed in seeds if seed} | {key.private_bytes_raw() for key in keys.values()}
    secrets |= {from_text((system.store / HELPERS / name / IDENTITY).read_text()) for name in NAMES}
    assert len(secrets) == 16 + 2 + 2
    # The broker's files have all events and objects.
    files = [path for path in (tmp_path / "system").rglob("*") if path.is_file() and path.name != IDENTITY]
    everything = b"".join([gzip.decompress((tmp_path / "run.jsonl.gz").read_bytes()), *map(Path.read_bytes, files)])
    assert updates[0].seals[0].encode() in b"".join(map(Path.read_bytes, files))
    shapes = [token.encode(), system.connection.helper_token.encode()]
    for raw in secrets:
        shapes += [raw, raw.hex().encode(), to_text(raw).encode(), base64.b64encode(raw)[:42]]
    assert [shape for shape in shapes if shape in everything] == []
