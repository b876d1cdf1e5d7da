"""The parts that a run needs, their signs of life, and the reports of changes."""

import asyncio
from datetime import UTC, datetime, timedelta

import pytest

from fedbus.agents.core.schemas.events import Heartbeat, RoundStarted, RunFinished
from fedbus.agents.core.schemas.obstacles import Obstacle
from fedbus.agents.runtime.heartbeats import CLIENTS, CRASHED
from fedbus.runs.views.run import RunView
from fedbus.status import changes
from fedbus.status.advice import NO_BROKER, NO_CLIENT
from fedbus.status.liveness import RECOVERED_S, SILENT_S, Liveness
from fedbus.status.needs import awaited, collecting_round, needed, waits_for_first_round
from tests.support.builders import RUN, Stream, assigned, config, labelled, planned, run_started, submitted
from tests.vectors.view_case import closed, published


def test_each_event_passes_the_turn_on():
    turns = [
        (run_started(config(rounds=2, users=2)), "labeller"),
        (labelled("a"), "labeller"),
        (labelled("b"), "operator"),
        (RoundStarted(run=RUN, round=1), "dispatcher"),
        (planned(2, 1), "gateway aggregator clients"),
        (assigned("a"), "gateway aggregator clients"),
        (submitted("a"), "gateway aggregator"),
        (closed(7, accepted=1), "aggregator"),
        (published(), "dispatcher evaluator"),
        (RoundStarted(run=RUN, round=2), "dispatcher"),
        (RunFinished(run=RUN, status="cancelled", rounds=1), ""),
    ]
    view, stream = RunView(RUN), Stream()
    assert (awaited(view), waits_for_first_round(view)) == ((), False)
    for event, expected in turns:
        view.fold(stream.add(event))
        others = {"operator": waits_for_first_round(view), "clients": collecting_round(view)}
        assert [*awaited(view), *filter(others.get, others)] == expected.split(), event.TYPE
        assert ("labeller" in needed(view)) == (expected == "labeller")


def beat(role="gateway", process="one", uptime_s=0, ahead_s=0, **state):
    time = datetime.now(UTC) + timedelta(seconds=ahead_s)
    return Heartbeat(role=role, id=process, time=time, uptime_s=uptime_s, state=state)


def test_each_process_is_forgotten_after_its_own_silence():
    liveness = Liveness(None)
    liveness.hear(beat(**{CLIENTS: 2}))
    liveness.advance(1)
    liveness.hear(beat(process="two", **{CLIENTS: 3}))
    liveness.hear(beat("aggregator", **{CLIENTS: 50}))
    clients = []
    for seconds in SILENT_S - 1.5, 0.5, 1:
        liveness.advance(seconds)
        clients.append(liveness.clients())
    assert clients == [5, 3, None]
    assert [*liveness.last_of_role] == ["gateway", "aggregator"]


def test_the_clients_are_unknown_if_one_gateway_does_not_count_them():
    liveness = Liveness(None)
    liveness.hear(beat(**{CLIENTS: 0}))
    liveness.hear(beat(process="two"))
    assert liveness.clients() is None


def test_a_crash_ends_only_its_process_and_counts_until_one_of_its_role_has_run_for_a_while():
    liveness = Liveness(None)
    for heard in beat(), beat(process="two"), beat(uptime_s=RECOVERED_S, **{CRASHED: "no memory"}):
        liveness.hear(heard)
    assert [heard.id for heard in liveness.present()] == ["two"]
    crashes = []
    for heard in beat("labeller", uptime_s=99), beat(uptime_s=RECOVERED_S - 0.1), beat(uptime_s=RECOVERED_S):
        liveness.hear(heard)
        crashes.append([*liveness.crashes])
    assert crashes == [["gateway"], ["gateway"], []]


def test_ages_are_by_the_clock_of_the_dispatcher():
    liveness, now = Liveness(None), datetime.now(UTC)
    liveness.hear(beat("dispatcher", ahead_s=3600))
    liveness.hear(beat("gateway", ahead_s=-7200))
    assert liveness.seconds_since(now) == pytest.approx(3600, abs=100)
    assert [liveness.seconds_since(moment) for moment in (None, now + timedelta(days=1))] == [0, 0]


def waiting(seconds):
    return Obstacle(kind="labelling", problem="labelling waits", reason=f"{seconds} s")


@pytest.mark.parametrize(("countdown_s", "countdowns"), [(3600, []), (0, [[waiting(8)]])])
async def test_a_change_is_reported_at_once_but_a_countdown_only_now_and_then(monkeypatch, countdown_s, countdowns):
    monkeypatch.setattr(changes, "CHECK_S", 0)
    monkeypatch.setattr(changes, "COUNTDOWN_S", countdown_s)
    diagnoses = asyncio.Queue()
    for obstacles in [], [NO_CLIENT], [NO_CLIENT], [waiting(9)], [waiting(8)], []:
        diagnoses.put_nowait(obstacles)
    diagnoses.shutdown()
    reports = []
    with pytest.raises(asyncio.QueueShutDown):
        await changes.report_changes(diagnoses.get, reports.append)
    assert reports == [[NO_CLIENT], [waiting(9)], *countdowns, []]


def test_a_log_has_an_obstacle_again_only_after_it_was_gone():
    lines = []
    log = changes.ObstacleLog(lines.append)
    for obstacles in [NO_CLIENT], [NO_CLIENT, NO_BROKER], [NO_BROKER], [NO_CLIENT, NO_BROKER]:
        log.report(obstacles)
    assert lines == [*map(str, [NO_CLIENT, NO_BROKER, NO_CLIENT])]
