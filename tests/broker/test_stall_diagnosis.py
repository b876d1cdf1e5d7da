"""Only agents without heartbeats are reported as missing, and clients only if all gateways report their number."""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
import pytest_asyncio

from fedbus.agents.core.schemas.events import Heartbeat, RoundStarted, SealsChecked
from fedbus.agents.core.schemas.run_dataset import RunDataset, UserShard
from fedbus.agents.core.views.run import RunView
from fedbus.agents.runtime.location import edge_ref
from fedbus.agents.runtime.process import own_id
from fedbus.agents.tools.cli import stall_diagnosis as module
from fedbus.agents.tools.cli.stall_diagnosis import QUIET_S, StallDiagnosis, stall_diagnosis
from fedbus.agents.tools.system import AGENTS
from fedbus.bus.client import Bus
from fedbus.bus.process.tasks import background
from fedbus.bus.schemas.envelope import Stored, new_event
from fedbus.bus.schemas.payload import Payload
from tests.builders import config, labelled, planned, run_started
from tests.conftest import wait_for
from tests.vectors.run_views import join, masked_round, protected_start

NOW = datetime(2026, 11, 24, tzinfo=UTC)
REASON = "the label API asks to wait 600 s: daily limit reached"
LABELLED = [labelled(f"user-{index:04d}") for index in range(3)]


@pytest_asyncio.fixture
async def diagnosis(bus: Bus) -> AsyncIterator[StallDiagnosis]:
    """Return a diagnosis that receives the heartbeats of this test."""
    async with stall_diagnosis(bus, RunView("run")) as found:
        yield found


def apply(diagnosis: StallDiagnosis, *payloads: Payload) -> None:
    for payload in payloads:
        at = diagnosis.view.sequence + 1
        diagnosis.view.fold(Stored(at, NOW + timedelta(seconds=at), new_event(payload, source="test")))


async def delayed(bus: Bus, diagnosis: StallDiagnosis, reason: str = "") -> None:
    """Send a heartbeat of a labeller that waits for this reason, or for none."""
    state: dict[str, int | float | str] = {"delay": reason} if reason else {}
    await bus.publish_live(Heartbeat(role="labeller", id="1", time=NOW, uptime_s=1.0, state=state))
    await wait_for(lambda: bool(diagnosis.heartbeats.delays()) == bool(reason))


async def beat(bus: Bus, diagnosis: StallDiagnosis, role: str, name: str = "1", **state: int) -> None:
    before = diagnosis.present(role)
    await bus.publish_live(Heartbeat(role=role, id=name, time=NOW, uptime_s=1.0, state=dict(state)))
    await wait_for(lambda: diagnosis.present(role) > before)


async def test_the_missing_agent_of_each_step_is_named(bus: Bus, diagnosis: StallDiagnosis) -> None:
    apply(diagnosis, run_started(config(users=3)))
    assert (await diagnosis.missing())[0].startswith("no agent is running; start each in its own terminal")
    await beat(bus, diagnosis, "evaluator")
    assert await diagnosis.missing() == [
        "no labeller is running to label the examples; start one: fedbus agent labeller"
    ]
    await beat(bus, diagnosis, "labeller")
    assert await diagnosis.missing() == []
    apply(diagnosis, *LABELLED)
    assert await diagnosis.missing() == ["no round was started; start the first: fedbus round start run"]
    apply(diagnosis, RoundStarted(run="run", round=1))
    assert await diagnosis.missing() == [
        "no dispatcher is running to plan the rounds; start one: fedbus agent dispatcher"
    ]
    await beat(bus, diagnosis, "dispatcher")
    assert await diagnosis.missing() == []
    apply(diagnosis, planned(3, 3))
    assert [line.split(";")[0] for line in await diagnosis.missing()] == [
        "no gateway is running to assign tasks to clients",
        "no aggregator is running to aggregate the updates",
    ]


async def test_a_command_that_started_the_agents_does_not_advise_to_start_them(
    bus: Bus, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with stall_diagnosis(bus, RunView("run"), logs=tmp_path) as diagnosis:
        apply(diagnosis, run_started(config(users=3)))
        waiting = f"waiting for the labeller, which {{}}; its log is {tmp_path}/labeller.log"
        assert await diagnosis.missing() == [waiting.format("has not sent a heartbeat yet")]
        await beat(bus, diagnosis, "labeller")
        assert await diagnosis.missing() == []
        monkeypatch.setattr(module, "QUIET_S", 0.0)
        assert await diagnosis.missing() == [waiting.format("has stopped sending heartbeats")]


async def test_a_protected_run_names_the_helper_that_it_waits_for(bus: Bus, diagnosis: StallDiagnosis) -> None:
    for role in AGENTS:
        await beat(bus, diagnosis, role)
    case = protected_start("own", "north")
    diagnosis.view = case.view
    case.add(RoundStarted(run="run", round=1))
    own = "waiting for the helper own to join; start it: fedbus helper --name own"
    north = "its owner starts it: fedbus helper --name north --gateway URL --token TOKEN"
    assert await diagnosis.missing() == [own, f"waiting for the helper north to join; {north}"]
    join(case, "own")
    join(case, "north")
    assert await diagnosis.missing() == []
    masked_round(case, 1)
    case.add(SealsChecked(run="run", round=1, helper="own"))
    assert await diagnosis.missing() == [f"round 1 waits for the answer of the helper north; {north}"]


@pytest.mark.parametrize(("left_out", "lines"), [(2, [module.NO_MASKING_CLIENT_LINE]), (1, [])])
async def test_a_run_without_a_client_that_takes_it_says_so(
    bus: Bus, diagnosis: StallDiagnosis, left_out: int, lines: list[str]
) -> None:
    for role in AGENTS:
        await beat(bus, diagnosis, role, "1", **{"clients": 2, "left out of run": left_out, "left out of other": 2})
    case = protected_start("own")
    diagnosis.view = case.view
    join(case, "own")
    case.add(planned(3, 3))
    assert await diagnosis.missing() == lines


@pytest.mark.parametrize(
    ("gateways", "reported"),
    [
        ([{"clients": 0}], True),
        ([{"clients": 0}, {"clients": 0}], True),
        ([{"clients": 0}, {"clients": 2}], False),
        # A gateway of an earlier version does not state how many it has.
        ([{}], False),
        ([{"clients": 0}, {}], False),
    ],
)
async def test_no_client_is_reported_only_if_all_gateways_have_none(
    bus: Bus, diagnosis: StallDiagnosis, gateways: list[dict[str, int]], reported: bool
) -> None:
    apply(diagnosis, run_started(config(users=3)), *LABELLED, RoundStarted(run="run", round=1), planned(3, 3))
    for role in set(AGENTS) - {"gateway"}:
        await beat(bus, diagnosis, role)
    for index, state in enumerate(gateways):
        await beat(bus, diagnosis, "gateway", f"gateway-{index}", **state)
    assert await diagnosis.missing() == ([module.NO_CLIENT] if reported else [])


async def test_a_missing_site_with_unlabelled_users_is_named(bus: Bus, diagnosis: StallDiagnosis) -> None:
    shard = edge_ref("lyon", "a" * 64, 1)
    users = (UserShard(user="lyon-000", shard=shard), UserShard(user="user-0000", shard=await bus.objects.put(b"")))
    dataset = RunDataset(classes=("a", "b"), users=users, held_out=shard)
    ref = await bus.objects.put(dataset.model_dump_json().encode())
    apply(diagnosis, run_started(config(users=2)).model_copy(update={"dataset": ref}), LABELLED[0])
    await beat(bus, diagnosis, "labeller")
    assert await diagnosis.missing() == [
        "edge site lyon, which has users of this run, is not connected; start it there: fedbus site up"
    ]
    await beat(bus, diagnosis, "site", f"lyon-{own_id()}")
    assert await diagnosis.missing() == []


async def test_labelling_that_waits_is_reported_with_the_reason_of_the_labeller(
    bus: Bus, diagnosis: StallDiagnosis
) -> None:
    apply(diagnosis, run_started(config(users=3)))
    await delayed(bus, diagnosis, REASON)
    assert await diagnosis.missing() == [f"labelling does not advance: {REASON}"]
    await delayed(bus, diagnosis)
    assert await diagnosis.missing() == []
    await delayed(bus, diagnosis, REASON)
    apply(diagnosis, *LABELLED)
    assert not any(REASON in line for line in await diagnosis.missing())


async def test_the_delay_of_another_run_is_not_reported(bus: Bus, diagnosis: StallDiagnosis) -> None:
    apply(diagnosis, run_started(config(users=3)))
    state: dict[str, int | float | str] = {"delay run": "A", "delay other": "B"}
    await bus.publish_live(Heartbeat(role="labeller", id="1", time=NOW, uptime_s=1.0, state=state))
    await wait_for(lambda: bool(diagnosis.heartbeats.delays()))
    assert await diagnosis.missing() == ["labelling does not advance: A"]
    assert diagnosis.heartbeats.delays() == [
        "other: labelling does not advance: B",
        "run: labelling does not advance: A",
    ]


async def test_a_delay_that_begins_while_the_run_is_quiet_is_reported_at_once(
    bus: Bus, diagnosis: StallDiagnosis
) -> None:
    apply(diagnosis, run_started(config(users=3)))
    reports: list[Sequence[str]] = []
    async with background(diagnosis.report_when_quiet(reports.append)):
        await wait_for(lambda: bool(reports))
        await delayed(bus, diagnosis, REASON)
        await wait_for(lambda: reports[-1] == [f"labelling does not advance: {REASON}"], within_s=QUIET_S)


async def test_a_run_with_a_recent_event_is_not_quiet(diagnosis: StallDiagnosis) -> None:
    apply(diagnosis, run_started(config(users=3)))
    assert diagnosis.quiet_s() < QUIET_S


async def test_the_report_changes_when_an_agent_starts(
    bus: Bus, diagnosis: StallDiagnosis, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(module, "REPORT_S", 0.1)
    apply(diagnosis, run_started(config(users=3)))
    reports: list[Sequence[str]] = []
    async with background(diagnosis.report_when_quiet(reports.append)):
        await wait_for(lambda: bool(reports))
        assert reports[0][0].startswith("no agent is running")
        await beat(bus, diagnosis, "labeller")
        await wait_for(lambda: reports[-1] == [])
