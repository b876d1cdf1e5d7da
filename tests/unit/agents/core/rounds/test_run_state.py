"""How rounds are planned and tasks assigned, and when the next round starts and the run finishes."""

from __future__ import annotations

import pytest

from fedbus.agents.core.learning.limits import LARGEST_VALUE, value_bound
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
from fedbus.agents.core.schemas.results import ForkedFrom, Score
from fedbus.agents.core.schemas.run_config import AsynchronousSpec, QuorumSpec, StragglerSpec
from fedbus.agents.core.schemas.run_dataset import RunDataset, UserShard
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.values import Ref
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


TEN_USERS = tuple(f"u{index}" for index in range(10))


def run_of_ten(origin: ForkedFrom | None = None, **settings: object) -> Run:
    """Return a run of nine rounds whose users have their labels."""
    run = Run()
    started = run_started(config(rounds=9, users=10).model_copy(update=settings))
    run.state = RunState(started.model_copy(update={"forked_from": origin}), TEN_USERS)
    return run.fold(*map(labelled, TEN_USERS))


@pytest.mark.parametrize(
    ("request_", "users", "quorum", "deadline_s"),
    [({}, 8, 6, 70), ({"fraction": 0.31}, 4, 3, 70), ({"quorum": 0.3}, 8, 3, 70), ({"deadline_s": 5}, 8, 6, 5)],
)
def test_a_request_overrides_each_setting_of_the_run_by_itself(
    request_: dict[str, float], users: int, quorum: int, deadline_s: float
) -> None:
    run = run_of_ten(fraction=0.8, quorum=QuorumSpec(fraction=0.75, deadline_s=70))
    plan = run.fold(RoundStarted(run=RUN, round=1, **request_)).state.decide()
    assert (len(plan.users), plan.quorum, plan.deadline_s) == (users, quorum, deadline_s)


def test_a_product_that_is_whole_but_for_rounding_is_not_rounded_up() -> None:
    state = Run(fraction=0.07, users=tuple(f"u{index}" for index in range(100))).state
    assert (len(state.picked(1)), quorum_of(0.07, 100), quorum_of(1e-12, 3)) == (7, 7, 1)


@pytest.mark.parametrize("drop", [False, True])
def test_a_fork_of_a_fork_repeats_the_users_seeds_stragglers_and_rate_of_the_original_round(drop: bool) -> None:
    changes = {"epochs": 20, "batch_size": 4, "stragglers": StragglerSpec(fraction=0.5, drop=drop)}
    settings = {"fraction": 0.6, "training": config().training.model_copy(update=changes)}

    def round_of(run: Run, number: int) -> tuple[object, ...]:
        plan = run.fold(RoundStarted(run=RUN, round=number)).state.decide()
        tasks = run.fold(plan.planned(ANY_REF, START)).state.decide().tasks
        return plan.learning_rate, plan.server_state, [(task.user, task.seed, task.epochs) for task in tasks]

    momenta = ref_of(b"momenta")
    original = run_of_ten(**settings).fold(*(event for number in range(1, 5) for event in done(number)))
    original.fold(published(5).model_copy(update={"server_state": momenta}))
    fork = run_of_ten(ForkedFrom(run="middle", round=2, earlier_rounds=3, server_state=momenta), **settings)
    assert round_of(fork, 1) == round_of(original, 6)


def test_the_first_labels_of_a_user_count_and_the_heaviest_user_bounds_the_values() -> None:
    users = tuple(f"u{index}" for index in range(100))
    run = Run(users=users).fold(labelled("u0", [1] * 30_000 + [None] * 50), *map(labelled, users))
    plan = run.fold(RoundStarted(run=RUN, round=1)).state.decide()
    assert plan.largest_value == value_bound(100, 30_000) < LARGEST_VALUE


@pytest.mark.parametrize(("buffer", "request_", "quorum"), [(2, {}, 2), (None, {}, 6), (2, {"quorum": 0.5}, 3)])
def test_an_asynchronous_round_fills_up_the_open_tasks_with_free_users(
    buffer: int | None, request_: dict[str, float], quorum: int
) -> None:
    run = run_of_ten(fraction=0.6, asynchronous=AsynchronousSpec(buffer=buffer, period_s=5))
    busy = TEN_USERS[:4]
    run.fold(*map(assigned, busy), *done(1), RoundStarted(run=RUN, round=2, **request_))
    plan = run.state.decide()
    assert (len(plan.users), plan.carried, plan.quorum) == (2, 4, quorum)
    assert not set(plan.users) & set(busy)


def test_a_round_can_be_requested_only_next_or_one_ahead_of_a_running_one() -> None:
    run = Run(rounds=3)

    def allowed() -> list[int]:
        return [number for number in range(1, 6) if run.state.rejection_reason(number) is None]

    for events, numbers in (
        ((), [1]),
        (done(1)[:1], [1, 2]),
        (done(1), [1, 2]),
        ((*done(2), *done(3)[:1]), [1, 2, 3]),
        ((RoundFailed(run=RUN, round=3, reason="too few"),), []),
    ):
        run.fold(*events)
        assert allowed() == numbers


def test_a_closed_round_gets_no_further_tasks() -> None:
    run = Run().fold(*map(labelled, USERS), *done(1)[:2], assigned("u0"), closed(1))
    assert run.state.decide() is None


@pytest.mark.parametrize(
    ("chosen", "sums"), [(ref_of(b"model 1"), b"sums 1"), (BASE_REF, b"sums 0"), (ANY_REF, b"sums 3")]
)
def test_going_back_to_a_solved_head_goes_back_to_its_class_sums(chosen: Ref, sums: bytes) -> None:
    run = run_of_ten(strategy="class-sums")
    run.state.started = run.state.started.model_copy(update={"server_state": ref_of(b"sums 0")})
    for number in (1, 2, 3):
        refs = {"model": ref_of(b"model %d" % number), "server_state": ref_of(b"sums %d" % number)}
        run.fold(published(number).model_copy(update=refs))
    plan = run.fold(RoundStarted(run=RUN, round=4, base_model=chosen)).state.decide()
    assert (plan.base_model, plan.server_state) == (chosen, ref_of(sums))
