"""Owners come on different days, request rounds themselves, and wait for nobody."""

import pytest

from fedbus.agents.core.client_protocol.owner_attendance import APPROVAL_S, CONNECT_S, HURRY_S
from fedbus.agents.core.client_protocol.site_requests import NoRoundError
from fedbus.agents.core.schemas.events import (
    ModelPublished,
    RoundFailed,
    RoundStarted,
    RunFinished,
    UpdateRejected,
    UserEvaluated,
)
from tests.support.builders import RUN
from tests.unit.class_sums.taught_run import SITES, TaughtRun, head_of
from tests.unit.class_sums.test_taught_rounds import ALL, BERN, GRAZ, LYON, NEW_BERN, after_first_round, check_replay

WEEKS_S = 30 * 86_400
DEADLINE_S = 300


def only_there(run, *sites):
    run.absent = {site: "away" for site in SITES if site not in sites}


def ended_rounds(run):
    return sorted(event.round for event in (*run.events(ModelPublished), *run.events(RoundFailed)))


def obstacle_of(run, site):
    with pytest.raises(NoRoundError) as refusal:
        run.asks(site)
    return refusal.value.obstacle


def test_only_the_requester_gets_a_task_and_the_sums_of_other_days_stand():
    run = TaughtRun()
    for site, sums in (("bern", BERN), ("graz", GRAZ), ("bern", NEW_BERN)):
        only_there(run, site, "oslo")
        run.wait(WEEKS_S)
        run.restart()
        number = run.asks(site)
        assert [task.user for task in run.tasks(number)] == [site]
        assert obstacle_of(run, "oslo") == "open"
        model = run.send(number, **{site: sums})
    assert (model.round, run.bytes_of(model)) == (3, head_of(NEW_BERN, GRAZ))
    check_replay(run)


def test_a_sites_round_takes_out_the_sums_of_those_that_have_left():
    run = after_first_round()
    run.says("lyon", "declined")
    run.absent = {"oslo": "revoked"}
    assert run.bytes_of(run.send(run.asks("bern"), bern=NEW_BERN)) == head_of(NEW_BERN, GRAZ)
    assert [task.user for task in run.tasks(run.asks("bern"))] == ["bern"]
    check_replay(run)


def test_the_round_of_a_requester_that_has_vanished_is_dropped():
    run = TaughtRun()
    only_there(run)
    run.asks("bern")
    assert not ended_rounds(run)
    run.wait(CONNECT_S)
    assert [(failed.round, failed.code) for failed in run.events(RoundFailed)] == [(1, "too_few")]
    only_there(run, "graz")
    assert run.bytes_of(run.send(run.asks("graz"), graz=GRAZ)) == head_of(GRAZ)
    assert not run.events(RunFinished)
    check_replay(run)


@pytest.mark.parametrize("waiting", ["site", "coordinator"])
def test_a_silent_requester_gives_way_to_somebody_who_waits(waiting):
    run = TaughtRun()
    run.asks("bern")
    run.wait(DEADLINE_S / 2)
    if waiting == "site":
        assert obstacle_of(run, "graz") == "open"
    else:
        run.add(RoundStarted(run=RUN, round=2))
    run.wait(0)
    assert not ended_rounds(run)
    run.wait(HURRY_S)
    assert ended_rounds(run) == [1]


def test_a_requester_that_was_cut_short_gets_the_whole_deadline_next_time():
    run = TaughtRun()
    for ended in ([1], [1]):
        run.asks("bern")
        run.wait(CONNECT_S)
        obstacle_of(run, "graz")
        run.wait(0)
        run.wait(HURRY_S)
        assert ended_rounds(run) == ended
    run.wait(DEADLINE_S)
    assert ended_rounds(run) == [1, 2]


def test_the_first_round_waits_for_weeks_and_a_later_one_without_sites_ends():
    run = TaughtRun()
    only_there(run)
    run.round(1)
    run.wait(WEEKS_S)
    assert not run.events(UpdateRejected) + run.events(UserEvaluated)
    run.send(1, bern=BERN, graz=GRAZ)

    run.round(2)
    run.wait(CONNECT_S)
    assert [failed.round for failed in run.events(RoundFailed)] == [2]
    run.absent["graz"] = "revoked"
    run.round(3)
    run.wait(CONNECT_S)
    assert run.bytes_of(run.send(3)) == head_of(BERN)
    check_replay(run)


@pytest.mark.parametrize(
    ("engine", "problem", "seconds"),
    [
        ("browser", "undecided", 0),
        ("browser", None, HURRY_S),
        ("native", "undecided", APPROVAL_S),
        ("native", None, DEADLINE_S),
    ],
)
def test_how_long_the_first_update_waits_for_a_connected_site(engine, problem, seconds):
    run = TaughtRun()
    only_there(run, "bern", "graz")
    run.says("graz", problem)
    run.round(1)
    run.wait(WEEKS_S)
    run.send(1, engine, bern=BERN)
    if seconds:
        run.wait(seconds - 1)
        assert not run.events(UpdateRejected), "the absent sites keep their tasks too"
        run.wait(1)
    assert ended_rounds(run) == [1]

    run.says("graz", None)
    assert run.bytes_of(run.send(run.asks("graz"), graz=GRAZ)) == head_of(BERN, GRAZ)


def test_scores_wait_only_for_sites_that_are_there():
    run = TaughtRun()
    only_there(run, "bern")
    model = run.send(run.asks("bern"), bern=BERN)
    assert not run.events(UserEvaluated)
    run.add(UserEvaluated(run=RUN, round=1, user="bern", model=model.model.sha256, problem="kept"))
    run.settle()
    assert [(event.round, event.user) for event in run.events(UserEvaluated)] == [(1, site) for site in SITES]


@pytest.mark.parametrize("settings", [{"masked": True}, {"quorum": {"fraction": 0.75}}])
def test_a_round_that_needs_several_sites_asks_all_and_stays_open_for_them(settings):
    run = TaughtRun(**settings)
    only_there(run)
    number = run.asks("bern")
    assert len(run.tasks(number)) == len(SITES)
    for site in SITES[:3]:
        run.wait(WEEKS_S)
        assert not run.events(UpdateRejected)
        model = run.send(number, **{site: ALL[site]})
    assert run.bytes_of(model) == head_of(BERN, GRAZ, LYON)
    check_replay(run)


def test_sites_can_use_up_neither_each_others_rounds_nor_the_coordinators():
    run = TaughtRun(rounds=5)
    for site in SITES[:3]:
        run.send(run.asks(site), **{site: ALL[site]})
        run.restart()
        assert obstacle_of(run, site) == "used_up"
    assert obstacle_of(run, "oslo") == "used_up"
    assert run.round(4, **ALL).head.sites == SITES
