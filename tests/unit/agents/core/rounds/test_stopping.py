"""Stopping early: the dispatcher's rule on chosen scores, whole simulations, and what a start refuses."""

from dataclasses import replace

import numpy as np
import pytest

from fedbus.agents.core.learning.scores import halves_of
from fedbus.agents.core.rounds.intents import PlanRound
from fedbus.agents.core.rounds.run_state import RunState
from fedbus.agents.core.rounds.settings import SettingsConflictError, check_criterion, check_settings
from fedbus.agents.core.rounds.stopping import StopRule
from fedbus.agents.core.schemas.events import (
    EvaluationFailed,
    ModelEvaluated,
    ModelPublished,
    RoundStarted,
    RunFinished,
    RunStarted,
)
from fedbus.agents.core.schemas.protection import ProtectionSpec
from fedbus.agents.core.schemas.results import Halves, Score
from fedbus.agents.core.schemas.run_config import AsynchronousSpec
from fedbus.artifacts.task_type_names import REGRESSION
from fedbus.bus.schemas.envelope import Stored, new_event
from fedbus.replays.replay import replay_run
from fedbus.runs.views.run import RunView
from fedbus.simulation.run import Restart
from fedbus.status.needs import awaited
from tests.support.builders import ANY_REF, BASE_REF, RUN, START, config, labelled, planned, ref_of, run_started
from tests.support.verified import problems_of
from tests.unit.simulation.test_simulate import events_of, simulated, small
from tests.vectors.view_case import evaluated

FAILS = None
"""Stands for a score whose evaluation fails."""


def halves(value):
    """Return scores whose report half says the opposite of the selection half."""
    selection = Score(accuracy=max(0, value), loss=abs(value), negative_r2=value if value < 0 else None)
    return Halves(selection=selection, report=Score(accuracy=1 - abs(value), loss=1 - abs(value)))


class Run:
    """A run of one user whose base model has the score ``base``, and whose first round is requested."""

    def __init__(self, base=0.1, rounds=9, **settings):
        self.base, self.events = base, []
        self.add(run_started(config(rounds=rounds, users=1).model_copy(update=settings)))
        self.add(labelled("user"), RoundStarted(run=RUN, round=1))

    def add(self, *payloads):
        for data in payloads:
            self.events.append(Stored(len(self.events) + 1, START, new_event(data, source="fedbus/test/1")))

    def decide(self):
        """Return the decision of a dispatcher that has just started, and reads each event twice."""
        state = RunState(self.events[0].event.data, users=("user",))
        for stored in self.events * 2:
            state.fold(stored)
        return state.decide()

    def train(self, number):
        model = ref_of(bytes([number]))
        published = {"parent": BASE_REF, "inputs_digest": model.sha256, "strategy": "fedavg", "updates": 1}
        self.add(planned(1, 1, round=number))
        self.add(ModelPublished(run=RUN, round=number, model=model, examples=2, **published))

    def evaluate(self, number, value):
        about = {"run": RUN, "round": number, "model": ANY_REF.sha256}
        if value is FAILS:
            return self.add(EvaluationFailed(**about, reason="no memory"))
        whole = Score(accuracy=0.5, loss=0.5)
        scores = {"base": whole, "updated": whole, "base_halves": halves(self.base), "updated_halves": halves(value)}
        return self.add(ModelEvaluated(**about, **scores, images=20, details=ANY_REF))

    def end(self, *values):
        """Follow the dispatcher while the rounds get these scores. It has to end the run after the last one."""
        self.evaluate(0, self.base)
        for number, value in enumerate(values, 1):
            if number > 1:
                assert self.decide() == RoundStarted(run=RUN, round=number)
                self.add(self.decide())
            assert isinstance(self.decide(), PlanRound)
            self.train(number)
            assert self.decide() is None
            self.evaluate(number, value)
        finished = self.decide()
        assert (finished.status, finished.rounds) == ("completed", len(values))
        assert finished.final_model == (ref_of(bytes([len(values)])) if values else BASE_REF)
        return finished.reason


@pytest.mark.parametrize(
    ("settings", "values", "reason"),
    [
        ({"stop_after": 2}, (0.5, 0.4, 0.6, 0.6, 0.5), "no gain in 2 rounds since round 3, whose accuracy is 0.6 "),
        ({"stop_after": 1}, (0.1,), "no gain in 1 round since the base model"),
        ({"stop_at": 0.8}, (0.5, 0.4, 0.8), "round 3 has reached the target of 0.8: accuracy is 0.8 "),
        ({"stop_at": 0.8, "rounds": 1}, (0.9,), "round 1 has reached"),
        ({"stop_at": 0.8, "rounds": 2}, (0.5, 0.7), "accuracy has not reached the target of 0.8"),
        ({"stop_at": 0.8, "stop_after": 1}, (0.5, 0.4), "no gain"),
        ({"stop_at": 0.8, "base": 0.9}, (), "the base model already meets the target of 0.8"),
        ({"stop_at": 0.3, "best_by": "loss", "base": 0.9}, (0.5, 0.2), "target of 0.3: loss is 0.2 "),
        ({"stop_after": 1, "best_by": "loss", "base": 0.9}, (0.5, 0.4, 0.45), "since round 2, whose loss is 0.4 "),
        ({"stop_after": 1, "best_by": "loss", "base": 0.9}, (0.5, 0.5), "since round 1, whose loss is 0.5 "),
        ({"stop_at": 0.3, "best_by": "loss", "base": 0.9}, (0.31, 0.3), "round 2 has reached"),
        ({"stop_after": 1, "best_by": "f1", "rounds": 3}, (0.05, 0.05, 0.05), ""),
        ({"stop_after": 1, "best_by": "auto", "base": 0.9}, (0.5, 0.4, 0.6), "round 2, whose AUC minus loss is -0.4 "),
        ({"stop_after": 1, "kind": REGRESSION, "base": -0.9}, (-0.5, -0.2, -0.3), "round 2, whose R² is -0.2 "),
        ({"stop_after": 2}, (0.5, FAILS, 0.4, FAILS, 0.4), "no gain in 2 rounds since round 1"),
        ({"stop_after": 1, "rounds": 2}, (FAILS, FAILS), "the model of round 2 has no evaluation: no memory"),
    ],
)
def test_the_selection_half_decides_when_a_run_is_completed(settings, values, reason):
    assert reason in Run(**settings).end(*values)


def test_a_run_without_a_rule_waits_for_no_evaluation():
    run = Run(best_by="loss")
    assert isinstance(run.decide(), PlanRound)
    assert awaited(RunView.of(run.events)) == ("dispatcher",)
    run.train(1)
    assert run.decide() == RoundStarted(run=RUN, round=2)


def test_a_target_makes_the_first_round_wait_for_the_base_model_and_for_its_request():
    run = Run(base=0.9, stop_at=0.8)
    assert run.decide() is None
    assert "evaluator" in awaited(RunView.of(run.events))
    run.events.pop()
    run.evaluate(0, 0.9)
    assert run.decide() is None


@pytest.mark.parametrize(("value", "decision"), [(0.05, RunFinished), (0.5, PlanRound), (FAILS, PlanRound)])
def test_a_round_that_an_operator_requests_waits_too(value, decision):
    run = Run(stop_after=1)
    run.add(RoundStarted(run=RUN, round=2, quorum=0.5))
    run.train(1)
    assert run.decide() is None
    assert "evaluator" in awaited(RunView.of(run.events))
    run.evaluate(1, value)
    assert isinstance(run.decide(), decision)


def test_late_evaluations_change_no_decision():
    run = Run(stop_after=1)
    run.train(1)
    run.evaluate(1, FAILS)
    run.evaluate(0, 0.1)
    run.evaluate(1, 0.05)
    assert run.decide() == RoundStarted(run=RUN, round=2)


def unchanged(parameters, task):
    return parameters


PROTECTED = ProtectionSpec(enabled=True, helpers=("own", "north"), min_users=2, noise=0)


@pytest.mark.parametrize(
    ("settings", "rounds"),
    [
        ({"stop_after": 2, "best_by": "f1"}, 2),
        ({"stop_after": 2, "asynchronous": AsynchronousSpec(buffer=2)}, 2),
        ({"stop_after": 2, "protection": PROTECTED}, 2),
        ({"stop_at": 0.3}, 0),
    ],
    ids=["plain", "asynchronous", "protected", "base model"],
)
def test_a_stopped_simulation_replays_and_verifies(settings, rounds):
    restarts = [Restart("dispatcher", "model.published"), Restart("dispatcher", "model.evaluated", 2)]
    run = simulated(small(rounds=5, **settings), train=unchanged, keeps_updates=True, restarts=restarts)
    assert (run.finished.status, run.finished.rounds) == ("completed", rounds)
    assert len(events_of(run, ModelEvaluated)) == rounds + 1
    log, objects = list(run.bus.log), run.bus.objects.contents
    assert replay_run(log, objects).differences == []
    assert problems_of(log, objects) == []

    # The same events contradict a rule that stops later.
    later = run.started.config.model_copy(update={"stop_after": 3, "stop_at": None})
    started: RunStarted = run.started.model_copy(update={"config": later})
    log[0] = replace(log[0], event=new_event(started, source="test"))
    assert [each.sequence for each in replay_run(log, objects).differences] == [log[-1].sequence]
    assert [problem.code for problem in problems_of(log, objects)] == ["rounds"]


def test_a_percentage_is_refused_as_a_target_unless_it_is_a_loss():
    check_settings(small(stop_at=1))
    check_settings(small(stop_at=80, best_by="loss"))
    with pytest.raises(SettingsConflictError, match="accuracy is at most 1") as caught:
        check_settings(small(stop_at=80))
    assert caught.value.hint == "for 80 %, write `stop_at=0.8`"


def frauds_at(*indices, examples=20):
    return np.isin(np.arange(examples), indices).astype(np.int64)


SELECTED, REPORTED = (half[0] for half in halves_of(20))


@pytest.mark.parametrize(
    ("settings", "labels", "message"),
    [
        ({"best_by": "f1:Fraud"}, frauds_at(), r"'Fraud'.*fine, fraud"),
        ({"best_by": "recall", "kind": REGRESSION}, frauds_at(), r"a number.*recall"),
        ({"stop_after": 1}, frauds_at(examples=19), r"20 test examples.* 19"),
        ({"best_by": "recall:fraud"}, frauds_at(examples=19), r"no example.*'fraud'.*test examples"),
        ({"best_by": "recall:fraud"}, frauds_at(REPORTED), r"no example.*'fraud'.*validation split"),
        ({"best_by": "recall:fraud"}, frauds_at(SELECTED), r"no example.*'fraud'.*test split"),
        ({"best_by": "auc"}, frauds_at(REPORTED), r"one class.*validation split"),
    ],
)
def test_a_criterion_that_cannot_be_measured_is_refused(settings, labels, message):
    check_criterion(small(best_by="auc:fraud", stop_after=1), ("fine", "fraud"), frauds_at(SELECTED, REPORTED))
    with pytest.raises(SettingsConflictError, match=message):
        check_criterion(small(**settings), ("fine", "fraud"), labels)


def test_a_run_with_an_unknown_class_does_not_start():
    with pytest.raises(SettingsConflictError, match=r"no class 'fraud'.*sneaker"):
        simulated(small(best_by="recall:fraud"))


@pytest.mark.parametrize(("sites", "stops"), [(("bern", "lyon"), True), (("bern",), False)])
def test_a_target_does_not_count_while_a_site_that_has_scored_is_away(sites, stops):
    rule = StopRule(config().model_copy(update={"stop_at": 0.8}))
    for number, users, accuracy in ((1, ("bern", "lyon"), 0.5), (2, sites, 0.9)):
        scores = {"base": Score(accuracy=0.1, loss=1), "updated": Score(accuracy=accuracy, loss=0.5)}
        about = {"run": RUN, "round": number, "model": ANY_REF.sha256, "images": 20, "details": ANY_REF}
        rule.fold(ModelEvaluated(**about, **scores, users=users, best_by="accuracy"))
    assert bool(rule.reason) == stops


def test_a_score_of_the_server_without_halves_stops_nothing():
    rule = StopRule(config().model_copy(update={"stop_at": 0.8, "stop_after": 1}))
    rule.fold(evaluated(1, 0.9))
    assert (rule.reason, rule.reached_target, rule.stalled) == ("", "", "")
