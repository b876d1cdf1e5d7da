"""What ``fedbus top`` shows: who is there, who is missing, and what waits for whom, on terminals of every size."""

from __future__ import annotations

import io
import json
from datetime import timedelta

import pytest
from rich.cells import cell_len

from fedbus.agents.core.schemas.events import Heartbeat, RoundStarted, RunFinished
from fedbus.bus.workers.backlogs import Backlog
from fedbus.bus.workers.measuring import BusFigures
from fedbus.cli.server.bus_picture import BusPicture
from fedbus.cli.server.bus_view import BusView, bus_json
from fedbus.cli.shared.console import PlainConsole
from fedbus.cli.shared.listed_runs import update_summaries
from fedbus.runs.views.run import RunView
from fedbus.status.liveness import QUIET_S
from fedbus.system import AGENTS
from tests.support.builders import RUN, START, config, labelled, run_started
from tests.vectors.view_case import Case, evaluated

NOW = START + timedelta(minutes=1)


def a_view(*, absent: tuple[str, ...] = (), clients: int = 2) -> BusView:
    """A bus with agents, queues, clients and one open run."""
    view = BusView("nats://127.0.0.1:4222", START)
    for role in (role for role in AGENTS if role not in absent):
        beat = Heartbeat(role=role, id="77", time=NOW, uptime_s=65, state={"published": 12, "losses": 0})
        view.beats[role, "77"] = beat, NOW - timedelta(seconds=1)
    view.measured = BusFigures({"gateway": Backlog(40, 2, 1), "labeller": Backlog(0, 0, 0)}, 3)
    view.clients = [{"client": f"tab-{at}", "engine": "wasm", "speed": 3.5, "leases": 1} for at in range(clients)]
    view.counts.extend([(NOW - timedelta(seconds=10), 100), (NOW, 150)])
    case = Case(RunView(RUN))
    update_summaries(view.runs, case.add(run_started(config(rounds=4))))
    update_summaries(view.runs, case.add(RoundStarted(run=RUN, round=1)))
    for user in range(config().users):
        update_summaries(view.runs, case.add(labelled(f"u{user}")))
    update_summaries(view.runs, case.add(evaluated(1, 0.75)))
    return view


def drawn(view: BusView, *, width: int = 80, height: int = 40) -> list[str]:
    file = io.StringIO()
    PlainConsole(file=file, width=width).print(BusPicture(view, NOW, height))
    return file.getvalue().splitlines()


def test_everything_on_the_bus_has_its_row() -> None:
    lines = drawn(a_view())
    assert lines[:2] == ["nats://127.0.0.1:4222  150 events  5/s", "3 dead letters: fedbus dlq list"]
    rows = [line.split() for line in lines]
    assert ["labeller", "77", "1:05", "1", "s", "ago", "published", "12"] in rows
    assert ["run", "running", "1/4", "75.0%", "0:59"] in rows
    assert ["gateway", "40", "2", "1"] in rows
    assert ["tab-1", "1", "3.5", "wasm"] in rows


def test_a_missing_agent_is_named_with_the_command_that_starts_it() -> None:
    view = a_view(absent=("evaluator",))
    assert "evaluator is not running; start it with: fedbus agent evaluator" in drawn(view)
    assert bus_json(view, NOW)["missing"] == ["evaluator"]
    view.since = NOW - timedelta(seconds=QUIET_S / 2)
    assert view.missing(NOW) == []


def test_a_labeller_that_has_to_wait_says_why_on_a_line_of_its_own() -> None:
    view = a_view()
    beat, at = view.beats["labeller", "77"]
    reason = "the label API asks to wait 600 s: daily limit reached"
    view.beats["labeller", "77"] = beat.model_copy(update={"state": {"published": 12, "delay shop": reason}}), at
    said = " ".join(" ".join(drawn(view, width=60)).split())
    assert f"shop: labelling does not advance: {reason}" in said
    assert said.count("daily limit") == 1


def test_an_agent_that_fell_silent_is_missing() -> None:
    assert a_view().missing(NOW + timedelta(seconds=QUIET_S)) == list(AGENTS)


def test_nothing_is_said_with_what_to_do() -> None:
    view = a_view(clients=0)
    update_summaries(view.runs, Case(RunView(RUN)).add(RunFinished(run=RUN, status="completed", rounds=4)))
    lines = drawn(view)
    assert "no client; start one with: fedbus client --native 1" in lines
    assert "no open run; start one with: fedbus run start" in lines
    view.clients = None
    assert "clients unknown: the gateway does not answer" in drawn(view)


def test_the_snapshot_is_plain_data() -> None:
    found = json.loads(json.dumps(bus_json(a_view(), NOW)))
    assert (found["events"], found["events_per_s"], found["dead_letters"]) == (150, 5.0, 3)
    assert found["queues"][0] == {"consumer": "gateway", "waiting": 40, "unacknowledged": 2, "redelivered": 1}
    assert found["agents"][0]["state"] == {"published": 12, "losses": 0}
    assert (found["runs"][0]["round"], found["runs"][0]["accuracy"]) == (1, 0.75)


@pytest.mark.parametrize(("width", "height"), [(60, 14), (80, 23), (130, 30), (240, 99)])
def test_the_picture_fits_and_keeps_all_agents(width: int, height: int) -> None:
    lines = drawn(a_view(clients=1_000), width=width, height=height)
    assert len(lines) <= height
    assert max(map(cell_len, lines)) <= width
    assert all(any(line.startswith(role) for line in lines) for role in AGENTS)
    assert any("1000 clients" in line for line in lines)
