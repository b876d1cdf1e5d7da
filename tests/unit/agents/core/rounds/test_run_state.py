"""How rounds are planned and tasks assigned, and when the next round starts and the run finishes."""

from __future__ import annotations

import pytest

from fedbus.agents.core.rounds.intents import AssignTasks, PlanRound, ReadDataset
from fedbus.agents.core.rounds.run_state import RunState, quorum_of
from fedbus.agents.core.rounds.task_specs import learning_rate_of, task_spec
from fedbus.agents.core.schemas.events import (
    EvaluationFailed,
    ModelEvaluated,
    ModelPublished,
    RoundClosed,
    RoundFailed,
    RoundStarted,
    RunFinished,
)
from fedbus.agents.core.schemas.results import Score
from fedbus.agents.core.schemas.run_dataset import RunDataset, UserShard
from fedbus.bus.schemas.payload import Payload
from tests.support.builders import (
    ANY_REF,
    BASE_REF,
    RUN,
    START,
    Stream,
    assigned,
    config,
    labelled,
    planned,
    ref_of,
    run_started,
    submitted,
)

USERS = ("u0", "u1", "u2")
NEW_MODEL = ref_of(b"new model")
SHARD = UserShard(user="u0", shard=ANY_REF)
DATASET = RunDataset(classes=("a", "b"), users=(SHARD,), held_out=ANY_REF)
DATASET_WITH_DUPLICATE = DATASET.model_copy(update={"users": (SHARD, SHARD)}).model_dump_json().encode()


class Run:
    """A run under test with its stream."""

    def __init__(self, *, rounds: int = 2, fraction: float = 1.0, users: tuple[str, ...] = USERS) -> None:
        settings = config(rounds=rounds, users=len(users)).model_copy(update={"fraction": fraction})
        self.stream = Stream()
        self.state = RunState(run_started(settings), users)

    def fold(self, *payloads: Payload) -> Run:
        for data in payloads:
            self.state.fold(self.stream.add(data))
        return self


def published(round: int) -> ModelPublished:
    return ModelPublished(
        run=RUN,
        round=round,
        model=NEW_MODEL,
        parent=BASE_REF,
        inputs_digest=ANY_REF.sha256,
        strategy="fedavg",
        updates=3,
        examples=6,
    )


def evaluated(round: int) -> ModelEvaluated:
    score = Score(accuracy=0.5, loss=1.0)
    return ModelEvaluated(
        run=RUN, round=round, model=NEW_MODEL.sha256, images=2, base=score, updated=score, details=ANY_REF
    )


def closed(round: int) -> RoundClosed:
    return RoundClosed(run=RUN, round=round, reason="all", accepted=3, missing=0, rejected=0, through=1)


def done(round: int) -> tuple[Payload, ...]:
    return (RoundStarted(run=RUN, round=round), planned(3, 3, round=round), closed(round), published(round))


def test_a_run_waits_for_the_request_for_its_first_round() -> None:
    assert Run().fold(*map(labelled, USERS)).state.decide() is None


def test_a_round_is_planned_when_all_selected_users_are_labelled() -> None:
    run = Run().fold(RoundStarted(run=RUN, round=1), labelled("u0"), labelled("u1"))
    assert run.state.decide() is None
    plan = run.fold(labelled("u2")).state.decide()
    assert isinstance(plan, PlanRound)
    assert (plan.users, plan.quorum, plan.base_model) == (USERS, 3, BASE_REF)


def test_a_user_whose_images_were_all_dropped_gets_no_task() -> None:
    run = Run().fold(RoundStarted(run=RUN, round=1), labelled("u0", (None, None)), labelled("u1"), labelled("u2"))
    plan = run.state.decide()
    assert isinstance(plan, PlanRound)
    assert plan.users == ("u1", "u2")


def test_a_round_without_any_usable_user_fails() -> None:
    run = Run().fold(RoundStarted(run=RUN, round=1), *(labelled(user, (None, None)) for user in USERS))
    intent = run.state.decide()
    assert isinstance(intent, RoundFailed)


def test_after_a_crash_only_the_missing_tasks_are_assigned() -> None:
    run = Run().fold(RoundStarted(run=RUN, round=1), *map(labelled, USERS), planned(3, 3), assigned("u1"))
    intent = run.state.decide()
    assert isinstance(intent, AssignTasks)
    assert [task.user for task in intent.tasks] == ["u0", "u2"]
    assert run.fold(*intent.tasks).state.decide() is None


def test_task_seeds_depend_on_user_and_round() -> None:
    first = Run().fold(RoundStarted(run=RUN, round=1), *map(labelled, USERS), planned(3, 3)).state.decide()
    second = Run().fold(*done(1), RoundStarted(run=RUN, round=2), *map(labelled, USERS), planned(3, 3, round=2))
    later = second.state.decide()
    assert isinstance(first, AssignTasks)
    assert isinstance(later, AssignTasks)
    seeds = {task.seed for task in (*first.tasks, *later.tasks)}
    assert len(seeds) == 6


def test_the_next_round_starts_from_the_new_model() -> None:
    run = Run().fold(*map(labelled, USERS), *done(1))
    intent = run.state.decide()
    assert intent == RoundStarted(run=RUN, round=2)
    plan = run.fold(intent).state.decide()
    assert isinstance(plan, PlanRound)
    assert plan.base_model == NEW_MODEL


@pytest.mark.parametrize("is_newest", [True, False])
def test_control_variates_of_all_users_begin_anew_with_another_base_model(is_newest: bool) -> None:
    state, control = ref_of(b"state"), ref_of(b"control")
    run = Run(rounds=3)
    run.state = RunState(run_started(run.state.started.config.model_copy(update={"strategy": "scaffold"})))
    updates = [submitted(user).model_copy(update={"state": state}) for user in USERS]
    first = RoundClosed(run=RUN, round=1, reason="all", accepted=3, missing=0, rejected=0, through=len(updates) + 5)
    model = published(1).model_copy(update={"server_state": control})
    run.fold(*map(labelled, USERS), RoundStarted(run=RUN, round=1), planned(3, 3), *updates, first, model)
    run.fold(RoundStarted(run=RUN, round=2, base_model=NEW_MODEL if is_newest else BASE_REF))
    # A dispatcher that restarts reads the dataset, which can have states, after the events.
    users = tuple(UserShard(user=user, shard=ANY_REF, state=state) for user in USERS)
    run.state.open(DATASET.model_copy(update={"users": users}))
    plan = run.state.decide()
    assert isinstance(plan, PlanRound)
    assert plan.server_state == (control if is_newest else None)
    run.fold(planned(3, 3, round=2).model_copy(update={"server_state": plan.server_state}))
    tasks = run.state.decide()
    assert isinstance(tasks, AssignTasks)
    assert [task.state for task in tasks.tasks] == [state if is_newest else None] * 3


def test_a_run_completes_with_a_reason_if_its_last_evaluation_failed() -> None:
    lost = EvaluationFailed(run=RUN, round=1, model=NEW_MODEL.sha256, reason="no held-out images")
    run = Run(rounds=1).fold(*map(labelled, USERS), *done(1), lost.model_copy(update={"round": 0}))
    assert run.state.decide() is None
    intent = run.fold(lost).state.decide()
    assert isinstance(intent, RunFinished)
    assert (intent.status, intent.rounds, intent.final_model) == ("completed", 1, NEW_MODEL)
    assert intent.reason == "the model of round 1 has no evaluation: no held-out images"
    scored = run.fold(evaluated(1)).state.decide()
    assert isinstance(scored, RunFinished)
    assert scored.reason == ""
    assert run.fold(scored).state.decide() is None


def test_a_run_completes_when_its_last_model_is_evaluated() -> None:
    run = Run(rounds=1).fold(*map(labelled, USERS), *done(1))
    assert run.state.decide() is None
    intent = run.fold(evaluated(1)).state.decide()
    assert isinstance(intent, RunFinished)
    assert (intent.status, intent.rounds, intent.final_model) == ("completed", 1, NEW_MODEL)
    assert run.fold(intent).state.decide() is None


def test_a_failed_round_fails_the_run() -> None:
    run = Run().fold(RoundStarted(run=RUN, round=1), RoundFailed(run=RUN, round=1, reason="too few"))
    intent = run.state.decide()
    assert isinstance(intent, RunFinished)
    assert intent.status == "failed"
    assert "too few" in intent.reason


def test_the_selected_users_are_reproducible_and_differ_between_rounds() -> None:
    users = tuple(f"u{index:02}" for index in range(40))
    state = Run(fraction=0.25, users=users).state
    assert len(state.picked(1)) == 10
    assert state.picked(1) == state.picked(1)
    assert state.picked(1) != state.picked(2)
    assert set(state.picked(1)) <= set(users)


@pytest.mark.parametrize(
    ("fraction", "users", "quorum"), [(1.0, 3, 3), (0.5, 3, 2), (0.5, 4, 2), (0.01, 3, 1), (0.7, 10, 7)]
)
def test_the_quorum_is_the_fraction_rounded_up(fraction: float, users: int, quorum: int) -> None:
    assert quorum_of(fraction, users) == quorum


def test_the_learning_rate_decays_after_the_first_round() -> None:
    assert learning_rate_of(config(rounds=3), 1) == 0.05
    assert learning_rate_of(config(rounds=3), 3) == pytest.approx(0.05 * 0.85**2)
    assert learning_rate_of(config(rounds=10_000), 10_000) > 0


def test_only_users_with_labels_get_tasks_from_the_plan_of_another_program() -> None:
    stream = Stream()
    state = RunState(run_started(config(users=2)), ("u0", "u1"))
    for data in (labelled("u0"), RoundStarted(run=RUN, round=1), planned(2, 2)):
        state.fold(stream.add(data))
    intent = state.decide()
    assert isinstance(intent, AssignTasks)
    assert [task.user for task in intent.tasks] == ["u0"]
    state.fold(stream.add(intent.tasks[0]))
    assert state.decide() is None


def test_the_next_round_gets_the_server_state_unless_it_starts_from_another_model() -> None:
    kept = published(1).model_copy(update={"server_state": ref_of(b"momenta")})
    begun = (RoundStarted(run=RUN, round=1), planned(3, 3), closed(1), kept)
    plain = Run().fold(*map(labelled, USERS), *begun, RoundStarted(run=RUN, round=2)).state.decide()
    assert isinstance(plain, PlanRound)
    assert (plain.base_model, plain.server_state) == (NEW_MODEL, kept.server_state)
    assert plain.planned(ANY_REF, START).server_state == kept.server_state
    other = RoundStarted(run=RUN, round=2, base_model=ANY_REF)
    other_plan = Run().fold(*map(labelled, USERS), *begun, other).state.decide()
    assert isinstance(other_plan, PlanRound)
    assert (other_plan.base_model, other_plan.server_state) == (ANY_REF, None)


def test_the_users_are_read_from_the_dataset_before_anything_is_planned() -> None:
    state = RunState(run_started(config(users=2)))
    assert state.decide() == ReadDataset(ANY_REF)
    users = tuple(UserShard(user=user, shard=ANY_REF) for user in ("u1", "u0"))
    state.open(RunDataset(classes=("a", "b"), users=users, held_out=ANY_REF).model_dump_json().encode())
    assert state.users == ("u1", "u0")
    assert state.decide() is None


@pytest.mark.parametrize(
    ("changes", "dataset", "reason"),
    [
        ({}, b"no dataset", "dataset: "),
        ({}, DATASET_WITH_DUPLICATE, "dataset: users: user u0 is named more than once"),
        ({"strategy": "fedprox"}, b"", "there is no strategy 'fedprox'"),
        ({"strategy_settings": {"speed": 1}}, b"", "speed: there is no such setting"),
    ],
)
def test_a_run_with_invalid_dataset_or_settings_fails_with_the_reason(
    changes: dict[str, object], dataset: bytes, reason: str
) -> None:
    state = RunState(run_started(config(users=2).model_copy(update=changes)))
    state.open(dataset)
    intent = state.decide()
    assert isinstance(intent, RunFinished)
    assert (intent.status, intent.rounds) == ("failed", 0)
    assert reason in intent.reason


def test_the_spec_combines_config_and_plan() -> None:
    run = Run().fold(RoundStarted(run=RUN, round=1), *map(labelled, USERS))
    plan = run.state.decide()
    assert isinstance(plan, PlanRound)
    spec = task_spec(run.state.started, plan)
    training = run.state.started.config.training
    assert (spec.run, spec.round, spec.base_model, spec.optimizer) == (RUN, 1, BASE_REF, None)
    assert (spec.learning_rate, spec.epochs, spec.encoding) == (plan.learning_rate, training.epochs, training.encoding)
