"""Rounds, excuses and stop rules of runs whose users keep their examples."""

from datetime import UTC, datetime, timedelta

from fedbus.agents.core.client_protocol.absence import Attendance
from fedbus.agents.core.rounds.round_states import round_state
from fedbus.agents.core.rounds.run_state import RunState
from fedbus.agents.core.rounds.stopping import StopRule
from fedbus.agents.core.schemas.events import ModelEvaluated, RoundStarted, RunStarted, UpdateSubmitted, UserEvaluated
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.bus.interface import reference_to
from fedbus.bus.memory.log import EventLog
from tests.support.builders import config

NOW, REF, SITES = datetime(2026, 1, 1, tzinfo=UTC), reference_to("0" * 64, 4, "x"), ("bern", "lyon", "oslo")
CONFIG = config(users=3, fraction=0.6).model_copy(update={"sites": SITES, "stop_after": 2})
STARTED = RunStarted(
    run="a", config=CONFIG, config_digest=REF.sha256, dataset=REF, artifacts=REF, base_model=REF, users=3
)


def test_a_round_waits_for_a_connected_site_and_excuses_an_absent_one_only_with_the_quorum():
    log, dispatcher, round_, attendance = (
        EventLog(lambda: NOW),
        RunState(STARTED),
        round_state(STARTED, 1),
        Attendance(STARTED),
    )

    def publish(*events):
        for stored in map(log.append, events):
            dispatcher.fold(stored)
            round_.fold(stored)
            attendance.fold(stored.event.data)

    dispatcher.read_users(
        RunDataset(classes=(), users=[{"user": site, "shard": None} for site in SITES], held_out=None)
    )
    publish(RoundStarted(run="a", round=1))
    publish(dispatcher.decide().planned(REF, NOW))
    publish(*dispatcher.decide().tasks)
    metrics = {"predictions": (), "examples": 5, "mismatched_images": 0, "trained_images": 5}
    update = {"base_model": REF.sha256, "update": REF, "encoding": "float32", "metrics": metrics, "engine": ""}
    for site in SITES[:2]:
        assert not list(attendance.excuses(lambda *_: "away"))
        publish(UpdateSubmitted(run="a", round=1, user=site, client=site, **update))
        publish(UserEvaluated(run="a", round=0, user=site, model=REF.sha256, problem="kept"))
        assert round_.decide(NOW + timedelta(days=400)) is None
    assert not list(attendance.excuses(lambda *_: None))
    excuses = list(attendance.excuses(lambda *_: "revoked"))
    assert [(it.TYPE, it.user) for it in excuses] == [("user.evaluated", "oslo"), ("update.rejected", "oslo")]
    publish(*excuses)
    assert round_.decide(NOW).accepted == 2
    assert not list(attendance.excuses(lambda *_: "revoked"))


def test_a_good_score_without_the_hardest_site_stops_nothing():
    rule = StopRule(CONFIG)
    for number, loss in enumerate((9, 8, 1, 7, 6, 6.5, 6.5)):
        assert not rule.reason
        scores = {"base": {"loss": 9}, "updated": {"loss": loss}, "users": SITES[loss == 1 :]}
        rule.fold(ModelEvaluated(run="a", round=number, model=REF.sha256, images=60, best_by="loss", **scores))
    assert rule.reason == "no gain in 2 rounds since round 4, whose loss is 6 on the held-out examples"


def rule_after(*rounds):
    """Return the rule of a run with the target 0.8, after rounds with these accuracies at these sites."""
    rule = StopRule(CONFIG.model_copy(update={"stop_at": 0.8, "stop_after": None}))
    for number, (accuracy, users) in enumerate(rounds):
        scores = {"base": {"accuracy": rounds[0][0]}, "updated": {"accuracy": accuracy}, "users": users}
        rule.fold(ModelEvaluated(run="a", round=number, model=REF.sha256, images=60, **scores))
    return rule


def test_a_target_is_not_reached_while_a_site_that_has_scored_is_away():
    rule = rule_after((0.5, SITES), (0.86, SITES[1:]))
    assert rule.reason == ""
    assert rule.missed_target.endswith("does not count as reached, because a site is away; the score leaves out bern")
    assert rule_after((0.5, SITES), (0.86, SITES[1:]), (0.81, SITES)).reason.startswith("round 2 has reached")


def test_the_reason_names_a_site_that_has_never_scored():
    reason = rule_after((0.5, SITES[1:]), (0.86, SITES[1:])).reason
    assert reason.endswith("accuracy is 0.86 on the held-out examples; the score leaves out bern")
