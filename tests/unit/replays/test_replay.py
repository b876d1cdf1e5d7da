"""The replay of a recorded run gives the same bits, or reports the differences."""

from __future__ import annotations

import dataclasses
from datetime import timedelta

import numpy as np
import pytest

from fedbus.agents.core.learning.fixed_point import AggregationOverflowError
from fedbus.agents.core.learning.limits import NonFiniteUpdateError, UpdateMagnitudeError
from fedbus.agents.core.rounds.aggregation import RoundAggregation
from fedbus.agents.core.rounds.intents import AssignTasks
from fedbus.agents.core.rounds.run_state import RunState
from fedbus.agents.core.schemas.events import (
    ModelPublished,
    RoundClosed,
    RoundExtended,
    RoundFailed,
    RoundPlanned,
    RoundStarted,
    RunFinished,
    RunStarted,
    TaskAssigned,
    UpdateRejected,
    UpdateSubmitted,
)
from fedbus.agents.core.schemas.results import DroppedImage
from fedbus.agents.core.schemas.run_dataset import RunDataset, UserShard
from fedbus.agents.core.strategies.registry import StrategyNotAllowedError, UnknownStrategyError
from fedbus.bus.errors import ObjectMissingError
from fedbus.bus.schemas.payload import Payload
from fedbus.replays.outcome import Replay
from fedbus.replays.replay import replay_run
from fedbus.replays.rounds import AggregatorReplay
from tests.support.builders import (
    ANY_REF,
    BASE,
    BASE_REF,
    RUN,
    START,
    Stream,
    assigned,
    config,
    labelled,
    planned,
    publish,
    ref_of,
    run_started,
    submitted,
)

USERS = ("u0", "u1", "u2")


def recorded_run(multiple: float | None = None) -> tuple[Stream, dict[str, bytes]]:
    """Return the events and objects of a run with one round of three users, a quorum of two, and a late update."""
    dataset = RunDataset(
        classes=("a", "b", "c"), users=tuple(UserShard(user=user, shard=ANY_REF) for user in USERS), held_out=ANY_REF
    )
    body = dataset.model_dump_json().encode()
    objects = {BASE_REF.sha256: BASE.tobytes(), ref_of(body).sha256: body}
    stream = Stream()
    settings = config(users=3, fraction=0.6, deadline_s=60).model_copy(update={"clip_to_median": multiple})
    started = run_started(settings).model_copy(update={"dataset": ref_of(body)})
    stream.add(started)
    dropped = (DroppedImage(index=1, reason="ambiguous"),)
    labels = [labelled("u0"), labelled("u1", (1, None)).model_copy(update={"dropped": dropped}), labelled("u2")]
    aggregation, dispatcher = RoundAggregation(started, 1), RunState(started, USERS)
    plan = planned(3, 2).model_copy(update={"learning_rate": settings.training.learning_rate})
    for data in (*labels, RoundStarted(run=RUN, round=1), plan):
        stored = stream.add(data)
        aggregation.fold(stored)
        dispatcher.fold(stored)
    intent = dispatcher.decide()
    assert isinstance(intent, AssignTasks)
    for task in intent.tasks:
        aggregation.fold(stream.add(task))
    for index, user in enumerate(("u1", "u0")):
        delta = np.arange(4, dtype=np.float32) + index
        aggregation.fold(stream.add(submitted(user, delta, examples=index + 1, objects=objects), after_s=1))
    closed = aggregation.decide(stream.now)
    assert isinstance(closed, RoundClosed)
    aggregation.fold(stream.add(submitted("u2", objects=objects)))
    aggregation.fold(stream.add(closed))
    stream.add(publish(aggregation, objects))
    return stream, objects


def test_a_recorded_run_replays_to_the_recorded_model() -> None:
    stream, objects = recorded_run()
    outcome = replay_run(stream.events, objects)
    published = stream.events[-1].event.data
    assert isinstance(published, ModelPublished)
    assert outcome.differences == []
    assert outcome.final_model == published.model.sha256


def test_a_run_that_clips_to_the_median_replays_to_the_recorded_model() -> None:
    stream, objects = recorded_run(0.5)
    assert replay_run(stream.events, objects).differences == []
    published = stream.events[-1].event.data
    assert isinstance(published, ModelPublished)
    assert published.clip_norm == 0.5 * np.sqrt(30.0)
    outcome = replay_run(with_data(stream, -1, clip_norm=1.0), objects)
    assert [difference.what for difference in outcome.differences] == ["the event of round 1"]


def test_a_wrong_norm_is_reported_unless_only_its_last_digits_differ() -> None:
    stream, objects = recorded_run()
    index = next(i for i, stored in enumerate(stream.events) if isinstance(stored.event.data, UpdateSubmitted))
    norm = stream.events[index].event.data.norm
    for recorded, differs in ((norm * (1 + 1e-14), False), (None, False), (norm * (1 + 1e-9), True)):
        outcome = replay_run(with_data(stream, index, norm=recorded), objects)
        assert [difference.role for difference in outcome.differences] == ["gateway"] * differs


@pytest.mark.parametrize("value", [1e30, 1.07e8, 2.0**31])
def test_the_rejection_of_an_update_with_a_huge_value_is_replayed(value: float) -> None:
    stream, objects = recorded_run()
    body = np.full(4, value, "<f4").tobytes()
    objects[ref_of(body).sha256] = body
    started, kept = stream.events[0].event.data, stream.events[:-4]
    assert isinstance(started, RunStarted)
    huge, aggregation = Stream(), RoundAggregation(started, 1)
    for stored in kept:
        aggregation.fold(huge.add(stored.event.data))
    aggregation.fold(huge.add(submitted("u0").model_copy(update={"update": ref_of(body)})))
    pending = next(update for update in aggregation.wanted() if update.update.user == "u0")
    with pytest.raises(UpdateMagnitudeError) as caught:
        aggregation.sum.add(pending, body)
    huge.add(aggregation.rejection_of(pending, caught.value))
    assert replay_run(huge.events, objects, roles=["aggregator"]).differences == []
    # The gateway would have rejected the update itself, so its acceptance is a difference.
    (difference,) = replay_run(huge.events, objects, roles=["gateway"]).differences
    assert difference.replayed.startswith("magnitude")


def test_without_a_maximum_value_in_the_plan_the_update_that_causes_an_overflow_is_rejected() -> None:
    stream, started = Stream(), run_started(config(users=2))
    objects = {BASE_REF.sha256: BASE.tobytes()}
    huge = np.full(4, 2.0**29, np.float32)
    for data in (
        planned(2, 1).model_copy(update={"largest_value": None}),
        assigned("u0"),
        assigned("u1"),
        submitted("u1", huge, objects=objects),
        submitted("u0", huge * np.float32(1.5), objects=objects),
    ):
        stream.add(data)
    aggregation, outcome, replay = RoundAggregation(started, 1), Replay(RUN), AggregatorReplay(started, objects)
    for stored in stream.events:
        aggregation.fold(stored)
        replay.check(stored, outcome)
        if isinstance(stored.event.data, UpdateSubmitted) and stored.event.data.user == "u1":
            (first,) = aggregation.wanted()
            aggregation.sum.add(first, objects[first.update.update.sha256])
    (second,) = aggregation.wanted()
    with pytest.raises(AggregationOverflowError) as caught:
        aggregation.sum.add(second, objects[second.update.update.sha256])
    replay.check(stream.add(aggregation.rejection_of(second, caught.value)), outcome)
    assert outcome.differences == []


def test_the_model_is_the_weighted_mean_of_the_accepted_updates_only() -> None:
    stream, objects = recorded_run()
    published = stream.events[-1].event.data
    assert isinstance(published, ModelPublished)
    model = np.frombuffer(objects[published.model.sha256], "<f4")
    np.testing.assert_allclose(model, np.arange(4) + 2 / 3, rtol=1e-6)


def with_data(stream: Stream, index: int, **changes: object) -> list:
    events = list(stream.events)
    event = events[index].event
    data = event.data.model_copy(update=changes)
    events[index] = dataclasses.replace(events[index], event=event.model_copy(update={"data": data}))
    return events


def test_a_model_with_other_bits_is_reported() -> None:
    stream, objects = recorded_run()
    outcome = replay_run(with_data(stream, -1, model=BASE_REF), objects)
    assert [difference.what for difference in outcome.differences] == ["the model of round 1"]
    assert outcome.differences[0].sequence == stream.events[-1].sequence


def test_a_decision_that_does_not_follow_from_the_events_is_reported() -> None:
    stream, objects = recorded_run()
    index = next(i for i, stored in enumerate(stream.events) if isinstance(stored.event.data, RoundClosed))
    outcome = replay_run(with_data(stream, index, accepted=3), objects)
    assert outcome.differences[0].what == "the decision on round 1"
    assert '"accepted":3' in outcome.differences[0].recorded


def test_a_rejection_by_the_aggregator_is_replayed() -> None:
    stream, objects = recorded_run()
    started = stream.events[0].event.data
    assert isinstance(started, RunStarted)
    aggregation = RoundAggregation(started, 1)
    for stored in stream.events:
        aggregation.fold(stored)
    (rejection,) = aggregation.refusals()
    stream.add(rejection)
    assert replay_run(stream.events, objects).differences == []
    for changes in ({"code": "norm"}, {"attempt": "seq-1"}):
        (difference,) = replay_run(with_data(stream, -1, **changes), objects).differences
        assert (difference.role, difference.sequence) == ("aggregator", len(stream.events))


@pytest.mark.parametrize("after", [1, 4, 6, 9])
def test_a_run_can_be_cancelled_at_any_time_without_a_difference(after: int) -> None:
    stream, objects = recorded_run()
    cut = Stream()
    for stored in stream.events[:after]:
        cut.add(stored.event.data)
    cut.add(RunFinished(run=RUN, status="cancelled", rounds=0))
    assert replay_run(cut.events, objects).differences == []


def test_an_update_that_is_missing_in_the_recording_is_reported() -> None:
    stream, objects = recorded_run()
    update = next(stored.event.data for stored in stream.events if isinstance(stored.event.data, UpdateSubmitted))
    del objects[update.update.sha256]
    gateway, aggregator = replay_run(stream.events, objects).differences
    assert (gateway.role, aggregator.role) == ("gateway", "aggregator")
    assert "no such object" in gateway.replayed
    assert "no object" in aggregator.replayed


@pytest.mark.parametrize(
    ("kind", "changes"),
    [(TaskAssigned, {"labels": (0, 0)}), (TaskAssigned, {"seed": 1}), (RoundPlanned, {"quorum": 3})],
)
def test_a_dispatcher_event_that_does_not_follow_from_the_earlier_ones_is_reported(
    kind: type[Payload], changes: dict[str, object]
) -> None:
    stream, objects = recorded_run()
    index = next(i for i, stored in enumerate(stream.events) if isinstance(stored.event.data, kind))
    outcome = replay_run(with_data(stream, index, **changes), objects)
    assert outcome.differences[0].what == f"the event {kind.TYPE}"
    assert outcome.differences[0].sequence == stream.events[index].sequence


def test_a_recording_without_its_start_is_rejected() -> None:
    stream, objects = recorded_run()
    with pytest.raises(ObjectMissingError, match=r"run\.started"):
        replay_run(stream.events[1:], objects)


def failed_before_its_plan(labels: tuple[int | None, ...], reason: str) -> tuple[Stream, dict[str, bytes]]:
    """Return the events and objects of a run whose only round failed before it was planned."""
    dataset = RunDataset(classes=("a", "b"), users=(UserShard(user="u0", shard=ANY_REF),), held_out=ANY_REF)
    body = dataset.model_dump_json().encode()
    stream = Stream()
    stream.add(run_started(config(users=1)).model_copy(update={"dataset": ref_of(body)}))
    stream.add(labelled("u0", labels))
    stream.add(RoundStarted(run=RUN, round=1))
    stream.add(RoundFailed(run=RUN, round=1, reason=reason))
    text = f"round 1: {reason}"
    stream.add(RunFinished(run=RUN, status="failed", reason=text, rounds=0, final_model=BASE_REF))
    return stream, {ref_of(body).sha256: body}


@pytest.mark.parametrize(
    ("labels", "reason"),
    [
        ((1, 0), "the round cannot be planned: base model x is not in the object store"),
        ((None, None), "no picked user has a labelled image"),
    ],
)
def test_the_failure_of_a_round_without_a_plan_belongs_to_the_dispatcher(
    labels: tuple[int | None, ...], reason: str
) -> None:
    stream, objects = failed_before_its_plan(labels, reason)
    outcome = replay_run(stream.events, objects, roles=["dispatcher", "aggregator"])
    assert outcome.differences == []
    assert outcome.checked == {"dispatcher": 2}


def test_a_failure_with_an_unknown_reason_is_reported() -> None:
    stream, objects = failed_before_its_plan((None, None), "a bad day")
    outcome = replay_run(stream.events, objects, roles=["dispatcher"])
    assert [difference.what for difference in outcome.differences] == ["the event round.failed"]


@pytest.mark.parametrize(
    "more",
    [
        "",
        "; updates of 1 users were rejected, that of u0: too long",
        "; no client finished 1 task within 10 s (use a longer --deadline)",
    ],
)
@pytest.mark.parametrize(("accepted", "differs"), [(0, False), (1, True)])
def test_only_the_first_part_of_a_failures_reason_must_be_the_same(accepted: int, differs: bool, more: str) -> None:
    stream, started = Stream(), run_started(config(users=1, extensions=0))
    outcome, replay = Replay(RUN), AggregatorReplay(started, {})
    rejected = UpdateRejected(run=RUN, round=1, user="u0", attempt="a", code="norm", reason="too long", client="c")
    for data in (planned(1, 1, deadline_s=10), assigned("u0"), rejected):
        replay.check(stream.add(data), outcome)
    reason = f"{accepted} of 1 updates were accepted, 1 are needed{more}"
    replay.check(stream.add(RoundFailed(run=RUN, round=1, reason=reason), after_s=60), outcome)
    assert (outcome.differences != []) == differs


@pytest.mark.parametrize(("periods", "progress", "differs"), [(1, True, False), (1, False, True), (3, True, True)])
def test_a_recorded_extension_shows_that_clients_made_progress(periods: int, progress: bool, differs: bool) -> None:
    stream, started = Stream(), run_started(config(users=2, extensions=0))
    outcome, replay = Replay(RUN), AggregatorReplay(started, {})
    for data in (planned(2, 2, deadline_s=10), assigned("u0"), assigned("u1"), submitted("u0")):
        replay.check(stream.add(data), outcome)
    deadline = START + timedelta(seconds=10 + 10 * periods)
    extended = RoundExtended(run=RUN, round=1, extension=1, deadline=deadline, progress=progress)
    replay.check(stream.add(extended, after_s=10), outcome)
    assert (outcome.differences != []) == differs


def test_a_failure_replays_although_an_update_came_before_the_deadline() -> None:
    """Earlier versions did not extend a round for this reason."""
    stream, started = Stream(), run_started(config(users=2, extensions=0))
    outcome, replay = Replay(RUN), AggregatorReplay(started, {})
    for data in (planned(2, 2, deadline_s=10), assigned("u0"), assigned("u1"), submitted("u0")):
        replay.check(stream.add(data), outcome)
    reason = "1 of 2 updates were accepted, 2 are needed"
    replay.check(stream.add(RoundFailed(run=RUN, round=1, reason=reason), after_s=10), outcome)
    assert outcome.differences == []


@pytest.mark.parametrize(("accepted", "differs"), [(9, False), (8, True)])
def test_a_failure_for_one_impossible_update_replays_with_its_numbers(accepted: int, differs: bool) -> None:
    """Earlier versions did not excuse such an update."""
    stream, started = Stream(), run_started(config(users=10))
    outcome, replay = Replay(RUN), AggregatorReplay(started, {}, has_updates=False)
    users = [f"u{number}" for number in range(10)]
    for data in (planned(10, 10), *map(assigned, users), *map(submitted, users)):
        replay.check(stream.add(data), outcome)
    aggregation = replay.run.round(1)
    replay.check(stream.add(aggregation.rejection_of(aggregation.wanted()[0], UpdateMagnitudeError("huge"))), outcome)
    assert isinstance(aggregation.decide(START), RoundClosed)
    reason = f"{accepted} of 10 updates were accepted, 10 are needed"
    replay.check(stream.add(RoundFailed(run=RUN, round=1, reason=reason)), outcome)
    assert (outcome.differences != []) == differs


@pytest.mark.parametrize(("code", "differs"), [("nonfinite", False), ("size", True)])
def test_the_rejection_of_an_update_for_its_bytes_is_replayed(code: str, differs: bool) -> None:
    objects = {BASE_REF.sha256: BASE.tobytes()}
    bad = np.full(BASE.size, np.nan, "<f4").tobytes()
    objects[ref_of(bad).sha256] = bad
    stream, started = Stream(), run_started(config(users=1))
    outcome, replay = Replay(RUN), AggregatorReplay(started, objects)
    aggregation = RoundAggregation(started, 1)
    for data in (planned(1, 1), assigned("u0"), submitted("u0").model_copy(update={"update": ref_of(bad)})):
        aggregation.fold(stored := stream.add(data))
        replay.check(stored, outcome)
    (pending,) = aggregation.wanted()
    rejection = aggregation.rejection_of(pending, NonFiniteUpdateError("another wording"))
    replay.check(stream.add(rejection.model_copy(update={"code": code})), outcome)
    assert (outcome.differences != []) == differs


def test_a_plan_with_a_wrong_huge_model_size_is_reported_without_allocating_memory() -> None:
    stream, objects = recorded_run()
    index = next(i for i, stored in enumerate(stream.events) if isinstance(stored.event.data, RoundPlanned))
    huge = BASE_REF.model_copy(update={"size": 2**62})
    outcome = replay_run(with_data(stream, index, base_model=huge), objects, roles=["aggregator"])
    assert any("according to the plan" in difference.replayed for difference in outcome.differences)


def test_a_recording_with_a_strategy_that_is_not_installed_is_rejected_with_a_hint(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    stream, objects = recorded_run()
    started = stream.events[0].event.data
    assert isinstance(started, RunStarted)
    events = with_data(stream, 0, config=started.config.model_copy(update={"strategy": "mine:Strategy"}))
    with pytest.raises(StrategyNotAllowedError):
        replay_run(events, objects)
    monkeypatch.setenv("FEDBUS_STRATEGIES", "mine")
    with pytest.raises(UnknownStrategyError) as caught:
        replay_run(events, objects)
    assert "PYTHONPATH" in caught.value.hint
    assert replay_run(events, objects, roles=["gateway"]).differences == []
