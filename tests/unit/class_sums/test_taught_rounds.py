"""Rounds on request, in which each site's latest sums count."""

from dataclasses import replace

import pytest

from fedbus.agents.core.labels.teacher_file import teacher_bytes
from fedbus.agents.core.rounds.settings import SettingsConflictError, check_settings
from fedbus.agents.core.schemas.events import (
    EvaluationFailed,
    RoundFailed,
    RoundPlanned,
    RoundStarted,
    RunFinished,
    UpdateRejected,
)
from fedbus.bus.errors import ObjectCorruptError
from fedbus.class_sums.settings import NoLinearHeadError, head_shape
from fedbus.class_sums.taught_sum import TaughtState
from fedbus.replays.replay import replay_run
from fedbus.replays.what_if import aggregate_again
from tests.support.builders import RUN
from tests.support.verified import problems_of
from tests.unit.class_sums.taught_run import PHOTOS, SITES, STATE, TaughtRun, head_of, sums_of, taught_config
from tests.unit.class_sums.test_settings import manifest_of

BERN, GRAZ, LYON, OSLO = (sums_of(seed) for seed in range(4))
ALL = dict(zip(SITES, (BERN, GRAZ, LYON, OSLO), strict=True))
NEW_BERN = sums_of(9, confirmed=[0, 2])
IMPOSSIBLE = replace(BERN, confirmed=BERN.confirmed + 2)


def objects_in(run):
    return {digest: bytes(data) for digest, data in run.memory.contents.items()}


def check_replay(run):
    assert replay_run(run.stream.events, objects_in(run)).differences == []
    assert problems_of(run.stream.events, objects_in(run)) == []


def after_first_round(**settings):
    run = TaughtRun(**settings)
    assert run.bytes_of(run.round(1, **ALL)) == head_of(*ALL.values())
    return run


def test_the_run_is_idle_until_the_next_request_and_ends_with_its_last_round():
    run = after_first_round(rounds=2)
    run.restart()
    run.settle()
    assert [request.round for request in run.events(RoundStarted)] == [1]
    assert run.aggregator.round(1).state.next_decision_at() is None
    assert run.dispatcher.rejection_reason(2) is None
    assert "cannot come next" in TaughtRun().dispatcher.rejection_reason(2)

    run.add(RoundStarted(run=RUN, round=2, fraction=0.25))
    last = run.round(2, **ALL)
    assert [(planned.round, planned.users) for planned in run.events(RoundPlanned)] == [(1, 4), (2, 4)]
    run.add(EvaluationFailed(run=RUN, round=2, model=last.model.sha256, reason="no scores"))
    run.settle()
    assert [(end.status, end.final_model) for end in run.events(RunFinished)] == [("completed", last.model)]


def test_a_later_update_replaces_the_earlier_one_and_absent_sites_keep_theirs():
    run = TaughtRun()
    run.absent = {"oslo": "away"}
    first = run.round(1, bern=BERN, graz=GRAZ, lyon=LYON)
    assert (first.head.sites, first.head.answers, first.head.unconfirmed) == (SITES[:3], 3 * PHOTOS, (0, 1, 2))

    run.absent = dict.fromkeys(SITES[1:], "away")
    second = run.round(2, bern=NEW_BERN)
    assert run.bytes_of(second) == head_of(NEW_BERN, GRAZ, LYON)
    assert (second.updates, second.head.sites, second.head.unconfirmed) == (1, SITES[:3], (1,))

    run.restart()
    run.absent = dict.fromkeys(SITES[:3], "away")
    third = run.round(3, oslo=OSLO)
    assert run.bytes_of(third) == head_of(NEW_BERN, GRAZ, LYON, OSLO)
    assert third.server_state.sha256 == run.started.server_state.sha256
    check_replay(run)

    *_, without_graz = (
        again.model for again in aggregate_again(run.stream.events, objects_in(run), run.started, without={"graz"})
    )
    assert without_graz == head_of(NEW_BERN, LYON, OSLO)


def test_a_round_waits_for_connected_sites_and_for_one_with_sums():
    run = TaughtRun()
    for site in SITES:
        run.says(site, "few_photos")
    assert run.round(1) is None
    assert not run.events(UpdateRejected)
    run.says("bern", None)
    run.says("graz", None)
    assert run.send(1, bern=BERN) is None
    assert run.send(1, graz=GRAZ).head.sites == ("bern", "graz")
    check_replay(run)


@pytest.mark.parametrize(
    ("reported", "absent", "stays"),
    [
        (None, "revoked", False),
        ("failed", "revoked", False),
        ("declined", None, False),
        ("few_photos", None, False),
        ("failed", None, True),
        ("undecided", "away", True),
    ],
)
def test_the_sums_of_a_site_that_has_left_are_in_no_later_model(reported, absent, stays):
    run = after_first_round()
    run.says("oslo", reported)
    run.absent = {"graz": "away", "lyon": "away", "oslo": absent}
    expected = head_of(NEW_BERN, GRAZ, LYON, *[OSLO] * stays)
    assert run.bytes_of(run.round(2, bern=NEW_BERN)) == expected

    run.says("oslo", None)
    run.absent["oslo"] = "away"
    assert run.bytes_of(run.round(3, bern=NEW_BERN)) == expected
    check_replay(run)


def test_an_impossible_update_leaves_the_earlier_sums_and_stops_nobody():
    run = after_first_round()
    run.absent = {"lyon": "away", "oslo": "away"}
    assert run.bytes_of(run.round(2, bern=NEW_BERN, graz=IMPOSSIBLE)) == head_of(NEW_BERN, GRAZ, LYON, OSLO)
    run.absent["graz"] = "away"
    third = run.round(3, bern=IMPOSSIBLE)
    assert (third.updates, run.bytes_of(third)) == (0, head_of(NEW_BERN, GRAZ, LYON, OSLO))
    assert [event.user for event in run.events(UpdateRejected) if event.code == "magnitude"] == ["graz", "bern"]
    check_replay(run)


def test_without_any_usable_sums_the_model_is_still_the_teacher():
    run = TaughtRun()
    for site in SITES[1:]:
        run.says(site, "few_photos")
    model = run.round(1, bern=IMPOSSIBLE)
    assert (run.bytes_of(model), model.head.sites) == (head_of(), ())
    assert run.round(2, bern=BERN).head.sites == ("bern",)
    check_replay(run)


def test_problems_of_all_sites_fail_the_run_only_before_its_first_model():
    for run, ends in ((TaughtRun(), ["failed"]), (after_first_round(), [])):
        for site in SITES:
            run.says(site, "failed")
        assert [end.status for end in run.events(RunFinished)] == ends


def test_masks_change_no_bit_and_a_round_waits_for_the_sites_of_the_last_total():
    run = TaughtRun(masked=True)
    run.absent = {"oslo": "away"}
    assert run.bytes_of(run.round(1, bern=BERN, graz=GRAZ, lyon=LYON)) == head_of(BERN, GRAZ, LYON)

    run.restart()
    run.absent = {"lyon": "away"}
    assert run.round(2, bern=NEW_BERN, graz=GRAZ, oslo=OSLO) is None
    second = run.send(2, lyon=LYON)
    assert run.bytes_of(second) == head_of(NEW_BERN, GRAZ, LYON, OSLO)
    assert (second.head.sites, second.head.unconfirmed) == (SITES, (1,))

    run.absent = {"lyon": "revoked"}
    assert run.bytes_of(run.round(3, bern=BERN, graz=GRAZ, oslo=OSLO)) == head_of(BERN, GRAZ, OSLO)
    check_replay(run)


def test_a_masked_round_without_a_usable_total_is_dropped():
    run = after_first_round(masked=True)
    assert run.round(2, **ALL | {"bern": replace(BERN, confirmed=BERN.confirmed + 9)}) is None

    run.round(3, bern=BERN, graz=GRAZ)
    for site in SITES[2:]:
        run.add(UpdateRejected(run=RUN, round=3, user=site, attempt="a", code="refused", reason="", client=site))
    assert run.send(3) is None
    assert [failed.code for failed in run.events(RoundFailed)] == ["unusable_sum", "too_few"]

    fourth = run.round(4, **ALL | {"bern": NEW_BERN})
    assert run.bytes_of(fourth) == head_of(NEW_BERN, GRAZ, LYON, OSLO)
    assert run.memory.read(fourth.parent) == head_of(*ALL.values())
    check_replay(run)


def test_settings_have_defaults_and_limits():
    usual = taught_config()
    check_settings(usual)
    assert (usual.rounds, usual.quorum.fraction) == (2_000, 0.25)
    assert taught_config(quorum={"fraction": 1}).quorum.fraction == 1
    for settings in ({"stop_after": 2}, {"fraction": 0.5}, {"labelling": {"provider": "openai"}}):
        with pytest.raises(SettingsConflictError):
            check_settings(taught_config(**settings))
    with pytest.raises(NoLinearHeadError, match="200,000,000"):
        head_shape(taught_config(users=500), manifest_of((1024,), (3, 1024)))


def test_a_damaged_server_state_is_refused():
    for data in (b"", b"3\n" + teacher_bytes(STATE.teacher), b'["dent"]\n' + teacher_bytes(STATE.teacher)):
        with pytest.raises(ObjectCorruptError):
            TaughtState.read(data)
