"""Rounds of asynchronous runs: when they close, which updates they have, and how much old updates count."""

from __future__ import annotations

from datetime import timedelta

import numpy as np
import pytest

from fedbus.agents.core.rounds.asynchronous import AsynchronousRound
from fedbus.agents.core.rounds.busy_users import BusyUsers
from fedbus.agents.core.rounds.router import RoundRouter
from fedbus.agents.core.rounds.settings import SettingsConflictError, check_settings
from fedbus.agents.core.rounds.submissions import PendingUpdate, Rejection
from fedbus.agents.core.rounds.update_scaling import staleness_factor
from fedbus.agents.core.schemas.events import (
    ModelPublished,
    RoundClosed,
    RoundExtended,
    RoundFailed,
    RoundPlanned,
    RoundStarted,
    TaskAssigned,
    UpdateRejected,
)
from fedbus.agents.core.schemas.run_config import AsynchronousSpec, QuorumSpec, RunConfig
from fedbus.bus.schemas.payload import Payload
from tests.support.asynchronous_run import Aggregator, Dispatcher, World
from tests.support.builders import RUN, START, Stream, assigned, config, planned, submitted
from tests.vectors import view_case


def new_world(users: int = 4, rounds: int = 3, **spec: float) -> World:
    world = World(AsynchronousSpec.model_validate(spec), users=users, rounds=rounds)
    plan_next(world)
    return world


def plan_next(world: World) -> None:
    """Let a dispatcher start and plan the next round, and assign its tasks."""
    dispatcher = Dispatcher(world)
    for _ in range(3):
        dispatcher.act()


def train(world: World, user: str) -> None:
    world.train([task.user for task in world.tasks].index(user))


def test_the_buffer_closes_a_round_and_further_updates_count_in_the_next_one() -> None:
    world = new_world(buffer=2)
    for user in ("u2", "u0", "u3"):
        train(world, user)
    aggregator = Aggregator(world)
    aggregator.act()
    aggregator.act()
    (closed,) = world.all(RoundClosed)
    assert (closed.reason, closed.accepted, closed.missing, closed.rejected) == ("quorum", 2, 2, 0)
    assert [*aggregator.rounds[1].state.accepted()] == ["u0", "u2"]

    plan_next(world)
    second = world.all(RoundPlanned)[1]
    assert (second.users, second.carried, second.quorum) == (2, 2, 2)
    assert {task.user for task in world.all(TaskAssigned) if task.round == 2} == {"u0", "u2"}
    aggregator.act()
    assert [*aggregator.rounds[2].state.accepted()] == ["u3"]


def test_an_old_update_counts_less_but_keeps_its_weight() -> None:
    world = new_world(users=2, buffer=1, staleness_exponent=1)
    aggregator = Aggregator(world)
    models = []
    for user in ("u0", "u1"):
        train(world, user)
        for _ in range(3):
            aggregator.act()
        plan_next(world)
        models.append(np.frombuffer(world.objects[world.all(ModelPublished)[-1].model.sha256], "<f4"))
    late = aggregator.rounds[2].state.accepted()["u1"].update
    delta = np.frombuffer(world.objects[late.update.sha256], "<f4")
    assert late.round == 1
    assert delta.any()
    np.testing.assert_allclose(models[1], models[0] + delta / 2, rtol=1e-6)


@pytest.mark.parametrize(
    ("exponent", "staleness", "factor"), [(0.5, 0, None), (0.5, 3, 0.5), (1, 1, 0.5), (0, 9, None), (2, 9, 0.01)]
)
def test_the_factor_falls_with_the_staleness(exponent: float, staleness: int, factor: float | None) -> None:
    found = staleness_factor(AsynchronousSpec(buffer=1, staleness_exponent=exponent), staleness)
    assert found == (None if factor is None else np.float32(factor))


def test_a_period_without_an_update_ends_with_the_next_one() -> None:
    world = new_world(period_s=10)
    aggregator = Aggregator(world)
    aggregator.act(after_s=500)
    assert world.all(RoundClosed) == []
    train(world, "u1")
    aggregator.act(after_s=9.9)
    assert world.all(RoundClosed) == []
    assert aggregator.rounds[1].state.next_decision_at() == world.stream.now + timedelta(seconds=10)
    aggregator.act(after_s=10)
    assert [(closed.reason, closed.accepted) for closed in world.all(RoundClosed)] == [("period", 1)]


def test_a_round_with_few_updates_closes_at_its_last_deadline_and_fails_only_without_any() -> None:
    slow, silent = new_world(buffer=3), new_world(buffer=3)
    train(slow, "u1")
    for world in (slow, silent):
        Aggregator(world).act(after_s=999)
        assert not world.all(RoundClosed)
        Aggregator(world).act(after_s=1_000)
    assert [(closed.reason, closed.accepted) for closed in slow.all(RoundClosed)] == [("deadline", 1)]
    (failed,) = silent.all(RoundFailed)
    assert failed.reason.startswith("0 of 4 updates were accepted, 1 are needed; no client finished 4 tasks")


@pytest.mark.parametrize("spec", [AsynchronousSpec(buffer=1), AsynchronousSpec(period_s=10)], ids=["buffer", "period"])
def test_a_round_waits_until_all_its_tasks_are_assigned(spec: AsynchronousSpec) -> None:
    world = World(spec, users=3, rounds=2)
    dispatcher = Dispatcher(world)
    dispatcher.act()
    dispatcher.act(most=1)
    world.train(0)
    aggregator = Aggregator(world)
    aggregator.act(after_s=5_000)
    assert not world.all(RoundClosed)
    Dispatcher(world).act()
    assert [task.user for task in world.all(TaskAssigned)] == ["u0", "u1", "u2"]
    aggregator.act(after_s=10)
    assert len(world.all(RoundClosed)) == 1


def test_the_deadline_is_extended_first() -> None:
    world = new_world(buffer=3)
    quorum = world.started.config.quorum.model_copy(update={"extensions": 1})
    settings = world.started.config.model_copy(update={"quorum": quorum})
    world.started = world.started.model_copy(update={"config": settings})
    train(world, "u1")
    Aggregator(world).act(after_s=1_000)
    assert len(world.all(RoundExtended)) == 1
    Aggregator(world).act(after_s=2_000)
    assert len(world.all(RoundClosed)) == 1


def test_progress_extends_only_a_round_without_any_update() -> None:
    world = new_world(buffer=3)
    aggregator = Aggregator(world)
    aggregator.act()
    aggregator.rounds[1].state.timer.has_progress = True
    aggregator.act(after_s=1_000)
    assert [extended.progress for extended in world.all(RoundExtended)] == [True]
    train(world, "u1")
    aggregator.act()
    aggregator.rounds[1].state.timer.has_progress = True
    aggregator.act(after_s=2_000)
    assert [(closed.reason, closed.accepted) for closed in world.all(RoundClosed)] == [("deadline", 1)]


def test_a_rejected_update_is_replaced_by_the_next_one() -> None:
    world = new_world(buffer=2)
    for user in ("u0", "u1", "u2"):
        train(world, user)
    bad = next(stored for stored in world.stream.events if stored.event.data == world.stream.events[-2].event.data)
    rejected = {"run": RUN, "round": 1, "user": "u1", "attempt": f"seq-{bad.sequence}", "code": "digest"}
    world.publish(UpdateRejected.model_validate(rejected | {"reason": "lost", "client": "c"}))
    aggregator = Aggregator(world)
    aggregator.act()
    aggregator.act()
    assert [*aggregator.rounds[1].state.accepted()] == ["u0", "u2"]
    assert world.all(RoundClosed)[0].missing == 1


def test_too_old_updates_are_rejected_and_free_their_users() -> None:
    world = new_world(users=3, rounds=4, buffer=1, max_staleness=1)
    aggregator = Aggregator(world)
    for _ in range(2):
        train(world, "u0")
        for _ in range(3):
            aggregator.act()
        plan_next(world)
    third = world.all(RoundPlanned)[2]
    assert (third.users, third.carried) == (3, 0)
    world.train(0)
    aggregator.act()
    (rejected,) = world.all(UpdateRejected)
    assert (rejected.code, rejected.round) == ("stale", 1)
    assert "staleness is above 1" in rejected.reason


def test_an_update_without_a_task_is_rejected_by_its_own_round() -> None:
    world = new_world(buffer=4)
    world.publish(submitted("stranger", objects=world.objects))
    aggregator = Aggregator(world)
    aggregator.act()
    assert [data.code for data in world.all(UpdateRejected)] == ["unknown_task"]
    assert not aggregator.rounds[1].state.counted


def test_a_synchronous_run_routes_each_event_to_its_own_round() -> None:
    router, stream = RoundRouter(config()), World(AsynchronousSpec(buffer=1), users=1, rounds=1).stream
    for data, numbers in (
        (planned(1, 1), (1,)),
        (assigned("u0"), (1,)),
        (planned(1, 1, round=2), (2,)),
        (submitted("u0"), (1,)),
    ):
        assert router.rounds_of(stream.add(data)) == numbers
        assert router.waiting() == ()


def test_the_settings_of_older_runs_keep_their_digests() -> None:
    assert "asynchronous" not in config().model_dump_json()
    assert "carried" not in planned(1, 1).model_dump_json()


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"asynchronous": {}}, r"when.*new model"),
        ({"asynchronous": {"buffer": 3}, "users": 4, "fraction": 0.5}, r"buffer of 3 .* 2 users"),
        ({"asynchronous": {"buffer": 2}, "quorum": {"fraction": 0.5}}, "no quorum"),
        ({"asynchronous": {"period_s": 2}, "quorum": {"grace_s": 1}}, "no time for stragglers"),
    ],
)
def test_settings_that_contradict_an_asynchronous_run_are_rejected(changes: dict[str, object], message: str) -> None:
    with pytest.raises(SettingsConflictError, match=message):
        check_settings(RunConfig.model_validate(config().model_dump() | changes))


def test_a_buffer_of_all_users_is_allowed() -> None:
    check_settings(RunConfig.model_validate(config(users=3).model_dump() | {"asynchronous": {"buffer": 3}}))


class FifthRound:
    """Round 5 with one new task and five of earlier rounds. It needs two updates, from round 3 or later."""

    def __init__(self, *, is_last: bool = False) -> None:
        self.stream = Stream()
        self.state = AsynchronousRound(RUN, 5, QuorumSpec(), period_s=10, max_staleness=2, is_last=is_last)
        self.fold(RoundStarted(run=RUN, round=5))
        self.fold(planned(1, 2, round=5).model_copy(update={"carried": 5}), after_s=3)
        self.fold(assigned("new", round=5))

    def fold(self, data: Payload, *, after_s: float = 0) -> PendingUpdate | Rejection | None:
        return self.state.fold(self.stream.add(data, after_s=after_s))

    def reject(self, pending: PendingUpdate) -> None:
        self.fold(Rejection(pending.sequence, pending.update, "nonfinite", "NaN").as_event())

    def to_reject(self) -> list[tuple[str, str]]:
        return [(rejection.update.user, rejection.code) for rejection in self.state.rejections.unpublished()]


def test_a_user_has_one_update_in_a_round_and_the_oldest_surplus_replaces_a_rejected_one() -> None:
    fifth = FifthRound()
    invalid, *_ = [fifth.fold(submitted(user, round=3)) for user in ("invalid", "counted", "next", "surplus")]
    fifth.fold(view_case.rejection("new", "lease-1", "size", round=5))
    assert [*fifth.state.accepted()] == ["counted", "invalid"]
    fifth.reject(invalid)
    for user in ("invalid", "counted", "surplus"):
        assert fifth.fold(submitted(user, round=4)).code == "duplicate"
    assert {user: pending.update.round for user, pending in fifth.state.accepted().items()} == {"counted": 3, "next": 3}


@pytest.mark.parametrize(("task_round", "counted"), [(2, []), (3, ["user"]), (4, ["user"]), (6, [])])
def test_an_update_counts_up_to_the_largest_staleness_and_can_be_taken_back(
    task_round: int, counted: list[str]
) -> None:
    fifth = FifthRound()
    fifth.fold(submitted("user", round=task_round))
    assert [*fifth.state.accepted()] == counted
    for pending in fifth.state.accepted().values():
        fifth.reject(pending)
    assert not fifth.state.accepted()


def test_the_rejection_of_an_expired_task_is_published_once_and_spares_the_new_task() -> None:
    fifth = FifthRound()
    fifth.fold(fifth.fold(submitted("new", round=2)).as_event())
    fifth.fold(view_case.rejection("new", "lease-1", "refused", round=2))
    fifth.fold(submitted("new", round=5))
    assert ([*fifth.state.accepted()], fifth.to_reject()) == (["new"], [])


@pytest.mark.parametrize(
    ("is_last", "late"), [(False, []), (True, [("surplus", "stale"), ("late-and-old", "stale")])], ids=["inner", "last"]
)
def test_only_the_last_round_rejects_the_updates_after_its_close(is_last: bool, late: list[tuple[str, str]]) -> None:
    fifth = FifthRound(is_last=is_last)
    for user, number in (("old", 2), ("a", 3), ("b", 4), ("surplus", 4), ("late-and-old", 2), ("a", 3)):
        fifth.fold(submitted(user, round=number))
    fifth.fold(fifth.state.decide(START))
    assert fifth.to_reject() == [("old", "stale"), *late, ("a", "duplicate")]
    assert fifth.fold(submitted("after-the-close", round=4)).code == "stale"
    assert [*fifth.state.accepted()] == ["a", "b"]


def test_the_period_counts_from_the_first_plan_and_ends_by_the_clock_of_the_broker_too() -> None:
    fifth = FifthRound()
    fifth.fold(planned(1, 2, round=5), after_s=4)
    fifth.fold(view_case.closed(1, round=4))
    assert fifth.state.next_decision_at() == START + timedelta(seconds=60)
    update = fifth.fold(submitted("user", round=4))
    assert fifth.state.next_decision_at() == START + timedelta(seconds=13)
    assert fifth.state.decide(START) is None
    fifth.fold(submitted("stranger", round=5), after_s=6)
    closed = fifth.state.decide(START)
    assert (closed.reason, closed.accepted, closed.missing, closed.through) == ("period", 1, 5, update.sequence)
    fifth.fold(closed)
    assert fifth.state.next_decision_at() is None


def test_the_deadline_comes_before_a_longer_period() -> None:
    fifth = FifthRound()
    fifth.state.period_s = 100
    fifth.fold(submitted("user", round=4))
    assert fifth.state.next_decision_at() == START + timedelta(seconds=60)


@pytest.mark.parametrize(("updates", "decision"), [(0, RoundFailed), (1, RoundClosed)])
def test_a_round_ends_as_soon_as_no_task_is_left(updates: int, decision: type) -> None:
    fifth = FifthRound()
    for index in range(6):
        assert fifth.state.decide(START) is None
        user = f"u{index}"
        fifth.fold(submitted(user, round=4) if index < updates else view_case.rejection(user, "l", "refused", round=4))
    assert isinstance(fifth.state.decide(START), decision)


def test_a_user_is_busy_until_a_closed_round_has_ended_the_task_or_it_expires() -> None:
    stream = Stream()
    busy = BusyUsers(max_staleness=2)

    def add(*events: Payload) -> int:
        for data in events:
            stream.add(data)
        # Every event so far comes again, and the newest one first.
        for stored in [*stream.events, *reversed(stream.events)]:
            busy.fold(stored)
        return len(stream.events)

    add(*(assigned(user, round=3) for user in ("done", "refused", "retrying", "late", "silent", "reassigned")))
    add(view_case.rejection("refused", "l", "refused", round=3), view_case.rejection("retrying", "l", "size", round=3))
    through = add(submitted("reassigned", round=1), submitted("done", round=3))
    add(submitted("late", round=3), view_case.closed(through, round=3))
    through = add(assigned("done", round=4))
    assert busy.at(4) == {"retrying", "late", "silent", "reassigned"}
    add(view_case.closed(through, round=4))
    assert busy.at(5) == {"retrying", "silent", "reassigned", "done"}
    assert busy.at(6) == {"done"}
