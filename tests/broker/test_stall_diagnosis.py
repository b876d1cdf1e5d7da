"""The diagnosis names who is missing or failing, and nobody who is only busy. Here, the tests advance its clock."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
import pytest_asyncio

from fedbus.agents.core.schemas.events import Heartbeat, RoundStarted, RunStarted, SealsChecked
from fedbus.agents.runtime import process
from fedbus.agents.runtime.heartbeats import DECLINED
from fedbus.bus.broker.server import EmbeddedServer
from fedbus.bus.client import Bus
from fedbus.bus.process.tasks import background
from fedbus.bus.schemas.envelope import Stored, new_event
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.subjects import event_subject, events_of_type
from fedbus.bus.stream.dead_letters import send_to_dlq
from fedbus.bus.workers.worker import work
from fedbus.runs.views.run import RunView
from fedbus.status import advice, letters
from fedbus.status.diagnosis import Diagnosis
from fedbus.status.liveness import QUIET_S, RECOVERED_S, SILENT_S, Liveness
from fedbus.status.recent_view import RecentView
from fedbus.system import AGENTS
from tests.conftest import wait_for
from tests.support.builders import config, labelled, planned, run_started
from tests.vectors.run_views import join, masked_round, protected_start
from tests.vectors.view_case import closed, evaluated, published
from tests.vectors.visitor_views import KINDS, with_visitors

REASON = "the label API asks to wait 600 s: daily limit reached"
STARTED = run_started(config(users=3, rounds=1))
LABELLED = [labelled(f"user-{index:04d}") for index in range(3)]
OPEN_ROUND = [STARTED, *LABELLED, RoundStarted(run="run", round=1), planned(3, 3)]
HOUR_S = 3600


@dataclass
class Scene:
    """A run, and the heartbeats that its diagnosis has heard."""

    diagnosis: Diagnosis
    view: RunView = field(default_factory=lambda: RunView("run"))

    def apply(self, *payloads: Payload, ago_s: float = HOUR_S) -> None:
        time = datetime.now(UTC) - timedelta(seconds=ago_s)
        for payload in payloads:
            self.view.fold(Stored(self.view.sequence + 1, time, new_event(payload, source="test")))

    def beat(self, role: str, name: str = "1", uptime_s: float = 1.0, ahead_s: float = 0, **state: int | str) -> None:
        time = datetime.now(UTC) + timedelta(seconds=ahead_s)
        self.diagnosis.liveness.hear(Heartbeat(role=role, id=name, time=time, uptime_s=uptime_s, state=state))

    def all_beat(self, *, but: str = "", after_s: float = 0.0) -> None:
        self.diagnosis.liveness.advance(after_s)
        for role in set(AGENTS) - {but}:
            self.beat(role)

    async def lines(self) -> list[str]:
        return [str(obstacle) for obstacle in await self.diagnosis.obstacles(self.view)]

    async def commands(self) -> list[str]:
        return [obstacle.command for obstacle in await self.diagnosis.obstacles(self.view)]


@pytest_asyncio.fixture
async def nats(empty_broker: EmbeddedServer) -> EmbeddedServer:
    """Return a broker without the results and dead letters of other tests."""
    return empty_broker


@pytest.fixture
def scene(bus: Bus, monkeypatch: pytest.MonkeyPatch) -> Scene:
    monkeypatch.setattr(letters, "FRESH_S", 0.0)
    monkeypatch.setattr(process, "HEARTBEAT_S", 0.02)
    liveness = Liveness(bus)
    liveness.advance(QUIET_S)
    return Scene(Diagnosis(bus, liveness))


async def test_each_silent_agent_is_named_although_the_run_still_moves(scene: Scene) -> None:
    scene.apply(STARTED, ago_s=0)
    assert await scene.lines() == [str(advice.NO_AGENT)]
    for role in AGENTS * 2:
        scene.all_beat()
        scene.all_beat(but=role, after_s=SILENT_S - 1)
        assert await scene.lines() == []
        scene.all_beat(but=role, after_s=1)
        assert await scene.commands() == [f"fedbus agent {role}"]


async def test_agents_that_are_busy_for_an_hour_raise_no_alarm(scene: Scene) -> None:
    scene.all_beat()
    for events in ([STARTED], OPEN_ROUND, [closed(9)], [published()]):
        scene.apply(*events)
        assert await scene.lines() == []


async def test_a_run_that_waits_for_visitors_needs_neither_client_nor_labeller(scene: Scene) -> None:
    scene.all_beat(but="labeller")
    scene.beat("gateway", clients=0)
    for kind in KINDS:
        scene.view = RunView("run")
        for stored in with_visitors(kind).stream.events:
            scene.view.fold(stored)
            obstacles = await scene.diagnosis.obstacles(scene.view)
            assert {obstacle.kind for obstacle in obstacles} <= {"start", "helper"}


async def test_a_labelled_run_waits_for_its_first_round(scene: Scene) -> None:
    scene.apply(STARTED, *LABELLED)
    scene.all_beat(but="labeller")
    assert await scene.lines() == ["no round was started; start the first: fedbus round start run"]


async def test_the_advice_fits_an_own_agent(scene: Scene) -> None:
    scene.apply(STARTED)
    scene.all_beat(but="labeller")
    assert "your own labeller, or that of fedbus" in (await scene.lines())[0]
    scene.beat("labeller", own="rules")
    scene.all_beat(but="labeller", after_s=SILENT_S)
    assert "restart your labeller rules" in (await scene.lines())[0]


async def test_a_command_that_started_the_agents_does_not_advise_to_start_them(scene: Scene, tmp_path: Path) -> None:
    scene.apply(STARTED)
    scene.all_beat(but="labeller")
    scene.diagnosis.supervise(tmp_path)
    assert await scene.lines() == [
        f"waiting for the labeller, which has not sent a heartbeat yet; its log is {tmp_path}/labeller.log"
    ]
    scene.diagnosis.supervise(tmp_path, without=["labeller"])
    assert await scene.commands() == ["fedbus agent labeller"]


async def test_a_labeller_without_heartbeats_is_judged_by_its_own_pace(bus: Bus, scene: Scene) -> None:
    scene.all_beat(but="labeller")
    scene.apply(STARTED, ago_s=60)
    scene.apply(LABELLED[0], ago_s=0)
    await bus.publish(LABELLED[0])
    scene.beat("dispatcher", ahead_s=120)
    assert await scene.lines() == []
    scene.beat("dispatcher", ahead_s=200)
    assert await scene.lines() == [str(advice.silent_replacement("labeller"))]


async def test_an_evaluator_without_heartbeats_is_named_only_if_it_owes_scores(bus: Bus, scene: Scene) -> None:
    scene.all_beat(but="evaluator")
    await bus.publish(evaluated(0, 0.5))
    scene.beat("dispatcher", ahead_s=60)
    scene.apply(*OPEN_ROUND)
    assert await scene.lines() == []
    scene.apply(closed(9), published())
    assert await scene.lines() == [str(advice.silent_replacement("evaluator"))]


async def test_a_failing_handler_is_named_until_it_succeeds(bus: Bus, scene: Scene) -> None:
    scene.apply(STARTED)
    scene.all_beat(but="evaluator")
    liveness = scene.diagnosis.liveness
    mended = asyncio.Event()

    async def handle(_: Stored) -> None:
        if not mended.is_set():
            raise OSError("no test set")

    def is_failing() -> bool:
        return any("failing run" in beat.state for beat in liveness.present())

    async with (
        bus.subscribe_live(Heartbeat) as beats,
        background(liveness.read(beats)),
        process.sending_heartbeats(bus, "evaluator"),
        bus.pull("evaluator", events_of_type(RunStarted.TYPE), max_deliver=-1, backoff=[0.05]) as consumer,
        background(work(consumer, handle, concurrency=1)),
    ):
        await bus.publish(STARTED)
        await wait_for(is_failing)
        assert await scene.lines() == [
            "the evaluator fails: OSError: no test set; remove the cause, and restart it: fedbus agent evaluator"
        ]
        mended.set()
        await wait_for(lambda: not is_failing())
        assert await scene.lines() == []


async def test_a_crash_is_named_until_a_new_process_keeps_running(bus: Bus, scene: Scene) -> None:
    scene.apply(STARTED)
    async with bus.subscribe_live(Heartbeat) as beats, background(scene.diagnosis.liveness.read(beats)):
        with pytest.raises(KeyError):
            async with process.sending_heartbeats(bus, "aggregator"):
                raise KeyError("bug")
        await wait_for(lambda: scene.diagnosis.liveness.crashes)
    scene.all_beat()
    assert (await scene.lines())[0].startswith("the aggregator has crashed: KeyError: 'bug'")
    scene.beat("aggregator", uptime_s=RECOVERED_S)
    assert await scene.lines() == []


async def test_only_dead_letters_that_hold_the_run_up_are_named(bus: Bus, scene: Scene) -> None:
    scene.apply(STARTED)
    scene.all_beat()
    scene.beat("reader", **{"failing run": "no mail server"})
    other_run = STARTED.model_copy(update={"run": "other"})
    await send_to_dlq(bus.connection, 1, event_subject(STARTED), "no mail server", b"", consumer="reader_1")
    await send_to_dlq(bus.connection, 2, event_subject(other_run), "why", b"", consumer="labeller")
    assert await scene.lines() == []
    await send_to_dlq(bus.connection, 1, event_subject(STARTED), "why", b"", consumer="labeller")
    assert await scene.commands() == ["fedbus dlq retry 1"]
    await send_to_dlq(bus.connection, 3, event_subject(LABELLED[0]), "7 labels for 8 images", b"")
    assert "images.labelled was refused: 7 labels for 8 images" in (await scene.lines())[0]
    await bus.publish(LABELLED[0])
    assert await scene.lines() == []


async def test_refused_scores_that_nothing_waits_for_are_named_until_valid_ones_come(bus: Bus, scene: Scene) -> None:
    scene.apply(*OPEN_ROUND)
    scene.all_beat()
    await send_to_dlq(bus.connection, 1, event_subject(evaluated(99, 0.5)), "no such round", b"")
    assert await scene.commands() == ["fedbus dlq show 1"]
    await bus.publish(evaluated(0, 0.5))
    assert await scene.lines() == []


async def test_a_recent_view_keeps_the_labels_and_drops_earlier_rounds(bus: Bus) -> None:
    recent = RecentView(bus, "run")
    await bus.publish_many([run_started(config(users=3, rounds=2)), *OPEN_ROUND[1:]])
    assert list((await recent.read()).rounds) == [1]
    await bus.publish_many([closed(6), published(), planned(3, 3, round=2)])
    view = await recent.read()
    assert (list(view.rounds), view.unlabelled_users) == ([2], 0)


async def test_a_protected_run_names_the_helper_that_it_waits_for(scene: Scene) -> None:
    scene.all_beat()
    case = protected_start("own", "north")
    scene.view = case.view
    case.add(RoundStarted(run="run", round=1))
    own = "waiting for the helper own to join; start it: fedbus helper --name own"
    north = "its owner starts it: fedbus helper --name north --gateway URL --token TOKEN"
    assert await scene.lines() == [own, f"waiting for the helper north to join; {north}"]
    join(case, "own")
    join(case, "north")
    assert await scene.lines() == []
    masked_round(case, 1)
    case.add(SealsChecked(run="run", round=1, helper="own"))
    assert await scene.lines() == [f"round 1 waits for the answer of the helper north; {north}"]


@pytest.mark.parametrize(("left_out", "lines"), [(2, [str(advice.NO_MASKING_CLIENT)]), (1, [])])
async def test_a_run_without_a_client_that_takes_it_says_so(scene: Scene, left_out: int, lines: list[str]) -> None:
    for role in AGENTS:
        scene.beat(role, "1", **{"clients": 2, "left out of run": left_out, "left out of other": 2})
    case = protected_start("own")
    scene.view = case.view
    join(case, "own")
    case.add(planned(3, 3))
    assert await scene.lines() == lines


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
    scene: Scene, gateways: list[dict[str, int]], reported: bool
) -> None:
    scene.apply(run_started(config(users=3)), *LABELLED, RoundStarted(run="run", round=1), planned(3, 3))
    for role in set(AGENTS) - {"gateway"}:
        scene.beat(role)
    for index, state in enumerate(gateways):
        scene.beat("gateway", f"gateway-{index}", **state)
    assert await scene.lines() == ([str(advice.NO_CLIENT)] if reported else [])


async def test_the_error_of_a_client_that_stays_connected_is_named(scene: Scene) -> None:
    scene.apply(*OPEN_ROUND)
    scene.all_beat()
    scene.beat("gateway", clients=1, **{f"{DECLINED} run": "out of memory"})
    assert await scene.lines() == [str(advice.failing_client("out of memory"))]


async def test_labelling_that_waits_is_reported_with_the_reason_of_the_labeller(scene: Scene) -> None:
    scene.apply(STARTED)
    scene.all_beat()
    scene.beat("labeller", **{"delay run": REASON})
    assert await scene.lines() == [f"labelling does not advance: {REASON}"]
    scene.apply(LABELLED[0], ago_s=0)
    assert await scene.lines() == []


async def test_the_delay_of_another_run_is_not_reported(scene: Scene) -> None:
    scene.apply(STARTED)
    scene.all_beat()
    scene.beat("labeller", **{"delay run": "A", "delay other": "B"})
    assert await scene.lines() == ["labelling does not advance: A"]
    assert [str(delay) for delay in advice.delays_of(scene.diagnosis.liveness.present())] == [
        "other: labelling does not advance: B",
        "run: labelling does not advance: A",
    ]
