"""``fedbus verify`` finds every kind of inconsistency in an event log, and none in a valid run."""

from __future__ import annotations

import dataclasses
from collections.abc import Callable

import numpy as np
import pytest

from fedbus.agents.core.learning.augment import default_augmentation
from fedbus.agents.core.rounds.aggregation import RoundAggregation
from fedbus.agents.core.schemas.events import (
    ImagesLabelled,
    ModelEvaluated,
    ModelPublished,
    RoundClosed,
    RoundFailed,
    RoundPlanned,
    RoundStarted,
    RunFinished,
    RunStarted,
    TaskAssigned,
    UpdateRejected,
    UpdateSubmitted,
)
from fedbus.agents.core.schemas.results import Score
from fedbus.agents.core.schemas.run_dataset import RunDataset, UserShard
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.bus.recording.files import RecordingContent
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.values import Ref
from fedbus.replays.verify import check_sequence, verify_recording
from tests.support.builders import (
    ANY_REF,
    BASE,
    BASE_REF,
    RUN,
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
from tests.support.verified import problems_of

USERS = ("u0", "u1", "u2")
SPEC = TaskSpec(
    run=RUN,
    round=1,
    artifacts=ANY_REF,
    base_model=BASE_REF,
    learning_rate=0.1,
    epochs=1,
    augmentations=6,
    augmentation=default_augmentation(),
    encoding="float32",
)


SPEC_JSON = SPEC.model_dump_json().encode()
SHARDS = tuple(UserShard(user=user, shard=ANY_REF) for user in USERS)
DATASET = RunDataset(classes=("a", "b", "c"), users=SHARDS, held_out=ANY_REF).model_dump_json().encode()


def valid_run(**training: object) -> tuple[list[Stored], dict[str, bytes]]:
    """Return the events and objects of a run with one round. Two updates count, and a third is late."""
    objects = {ref_of(data).sha256: data for data in (BASE.tobytes(), SPEC_JSON, DATASET)}
    settings = config(users=3)
    settings = settings.model_copy(update={"training": settings.training.model_copy(update=training)})
    started = run_started(settings).model_copy(update={"dataset": ref_of(DATASET)})
    plan = planned(3, 2).model_copy(update={"spec": ref_of(SPEC_JSON)})
    stream, aggregation = Stream(), RoundAggregation(started, 1)
    stream.add(started)
    for user in USERS:
        stream.add(labelled(user))
    for data in (RoundStarted(run=RUN, round=1), plan, *map(assigned, USERS)):
        aggregation.fold(stream.add(data))
    for index, user in enumerate(("u0", "u1")):
        aggregation.fold(stream.add(submitted(user, np.full(4, index, np.float32), objects=objects), after_s=1))
    closed = aggregation.state.decide(stream.now)
    assert closed is not None
    aggregation.fold(stream.add(closed))
    aggregation.fold(stream.add(submitted("u2", np.full(4, 9, np.float32), objects=objects)))
    aggregation.fold(stream.add(aggregation.refusals()[0]))
    published = publish(aggregation, objects)
    aggregation.fold(stream.add(published))
    model = published.model
    score = Score(accuracy=0.5, loss=1.0)
    stream.add(
        ModelEvaluated(run=RUN, round=1, model=model.sha256, images=2, base=score, updated=score, details=ANY_REF)
    )
    stream.add(RunFinished(run=RUN, status="completed", rounds=1, final_model=model))
    return stream.events, objects


def changed(events: list[Stored], kind: type[Payload], **changes: object) -> list[Stored]:
    """Return the events with other data in the first event of ``kind``."""
    index = next(i for i, stored in enumerate(events) if isinstance(stored.event.data, kind))
    event = events[index].event
    data = event.data.model_copy(update=changes)
    replacement = dataclasses.replace(events[index], event=event.model_copy(update={"data": data}))
    return [*events[:index], replacement, *events[index + 1 :]]


def without(events: list[Stored], kind: type[Payload]) -> list[Stored]:
    """Return the events except those of ``kind``."""
    return [stored for stored in events if not isinstance(stored.event.data, kind)]


def codes(events: list[Stored], objects: dict[str, bytes]) -> list[str]:
    return [problem.code for problem in problems_of(events, objects)]


def test_a_valid_run_has_no_problems() -> None:
    assert problems_of(*valid_run()) == []


@pytest.mark.parametrize(
    ("corrupt", "code"),
    [
        (lambda events: without(events, RunStarted), "no_start"),
        (lambda events: [*events, events[-1]], "written_twice"),
        (lambda events: changed(events, RoundClosed, accepted=3), "accepted"),
        (lambda events: changed(events, RoundClosed, missing=0), "tasks"),
        (lambda events: without(events, UpdateRejected), "unsaid_refusal"),
        (lambda events: without(events, RoundClosed), "unclosed"),
        (lambda events: changed(events, ModelPublished, parent=ANY_REF), "parent"),
        (lambda events: changed(events, ModelPublished, inputs_digest="0" * 64), "inputs"),
        (lambda events: changed(events, ModelPublished, updates=1), "inputs"),
        (lambda events: changed(events, UpdateSubmitted, update=ANY_REF), "inputs"),
        (lambda events: changed(events, ModelPublished, strategy="median"), "strategy"),
        (lambda events: changed(events, RoundPlanned, server_state=ANY_REF), "server_state"),
        (lambda events: changed(events, TaskAssigned, labels=(0, 0)), "labels"),
        (lambda events: changed(events, TaskAssigned, shard=BASE_REF), "labels"),
        (lambda events: changed(events, ModelEvaluated, model="0" * 64), "evaluation"),
        (lambda events: changed(events, RunFinished, final_model=BASE_REF), "final_model"),
        (lambda events: without(events, ModelPublished), "rounds"),
    ],
)
def test_each_inconsistency_in_the_event_log_is_found(
    corrupt: Callable[[list[Stored]], list[Stored]], code: str
) -> None:
    events, objects = valid_run()
    assert code in codes(corrupt(events), objects)


def failed_run(code: str, *kept: type[Payload]) -> list[Stored]:
    """Return a run whose round has failed with this code, with only the ``kept`` types of events before the failure."""
    events, _ = valid_run()
    stream = Stream([stored for stored in events if isinstance(stored.event.data, (RunStarted, ImagesLabelled, *kept))])
    reason = "strategy own:Own raised in step"
    stream.add(RoundFailed.model_validate({"run": RUN, "round": 1, "reason": reason, "code": code}))
    stream.add(RunFinished(run=RUN, status="failed", reason=f"round 1: {reason}", rounds=0))
    return stream.events


UPDATES = (RoundStarted, RoundPlanned, TaskAssigned, UpdateSubmitted)


@pytest.mark.parametrize(
    ("code", "kept", "plausible"),
    [
        ("strategy_failed", (*UPDATES, UpdateRejected, RoundClosed), True),
        ("strategy_failed", UPDATES, True),
        ("strategy_result", UPDATES[:3], False),
        ("strategy_failed", (), False),
        ("object_missing", (*UPDATES, UpdateRejected, RoundClosed), True),
        ("object_corrupt", UPDATES, False),
    ],
)
def test_a_failure_whose_code_contradicts_the_events_is_found(
    code: str, kept: tuple[type[Payload], ...], plausible: bool
) -> None:
    found = codes(failed_run(code, *kept), valid_run()[1])
    assert [one for one in found if one != "unsaid_refusal"] == ([] if plausible else ["failure"])


def test_a_gap_in_the_stream_is_found() -> None:
    assert check_sequence([1, 2, 3], 1, 3) == []
    assert [problem.sequence for problem in check_sequence([1, 3], 1, 4)] == [2, 4]


def test_a_model_that_is_not_the_aggregate_of_the_updates_is_found() -> None:
    events, objects = valid_run()
    events = without(without(events, ModelEvaluated), RunFinished)
    assert codes(events, objects) == []
    assert codes(changed(events, ModelPublished, model=BASE_REF), objects) == ["aggregate"]
    assert codes(changed(events, ModelPublished, server_state=BASE_REF), objects) == ["server_state"]


@pytest.mark.parametrize("document", [SPEC_JSON, DATASET], ids=["spec", "dataset"])
def test_a_missing_task_spec_or_dataset_is_found(document: bytes) -> None:
    events, objects = valid_run()
    del objects[ref_of(document).sha256]
    assert codes(events, objects) == ["object"]


@pytest.mark.parametrize("is_aggregated", [True, False])
def test_each_lost_update_or_model_is_found_unless_the_update_does_not_count(is_aggregated: bool) -> None:
    events, objects = valid_run()
    payloads = [stored.event.data for stored in events]
    _, second, late = (data.update for data in payloads if isinstance(data, UpdateSubmitted))
    model = next(data.model for data in payloads if isinstance(data, ModelPublished))
    if not is_aggregated:
        events = without(without(without(events, ModelPublished), ModelEvaluated), RunFinished)

    def found_without(ref: Ref) -> set[str]:
        return {*codes(events, {digest: data for digest, data in objects.items() if digest != ref.sha256})}

    assert [found_without(ref) for ref in (second, late)] == [{"object"}, set()]
    assert found_without(model) == ({"object"} if is_aggregated else set())


async def test_a_verification_counts_only_what_it_has_checked() -> None:
    events, objects = valid_run()
    found = await verify_recording(RecordingContent(RUN, "replay", events, objects))
    assert (found.events, found.updates, found.examples, found.models) == (len(events), 2, 4, 1)


@pytest.mark.parametrize(
    "changes",
    [{"predictions": (0,)}, {"examples": 1}, {"mismatched_images": 1}, {"trained_images": 13}, {"predictions": (1, 2)}],
)
def test_metrics_that_contradict_the_task_are_found(changes: dict[str, object]) -> None:
    events, objects = valid_run()
    metrics = submitted("u0").metrics.model_copy(update=changes)
    assert "decision" in codes(changed(events, UpdateSubmitted, metrics=metrics), objects)


def test_less_training_is_only_right_with_a_time_limit() -> None:
    assert set(codes(*valid_run(epochs=2))) == {"decision"}
    assert codes(*valid_run(epochs=2, time_limit_s=5.0)) == []


@pytest.mark.parametrize(
    ("before", "other"),
    [
        (RoundPlanned, RunFinished(run=RUN, status="cancelled", rounds=0)),
        (RoundStarted, RunFinished(run=RUN, status="failed", reason="labelling: no key", rounds=0)),
        (TaskAssigned, RoundFailed(run=RUN, round=1, reason="0 of 3 updates were accepted, 2 are needed")),
        (RoundClosed, RoundFailed(run=RUN, round=1, reason="1 of 3 updates were accepted, 2 are needed")),
        (RoundClosed, RoundStarted(run=RUN, round=2)),
    ],
)
def test_an_event_that_overtakes_a_decision_is_no_problem(before: type[Payload], other: Payload) -> None:
    events, objects = valid_run()
    payloads = [stored.event.data for stored in events]
    index = next(i for i, data in enumerate(payloads) if isinstance(data, before))
    stream = Stream(events[:index], events[index].time)
    stream.add(other)
    stream.add(payloads[index])
    assert problems_of(stream.events, objects) == []


def test_a_run_is_replayed_without_its_strategy() -> None:
    events, objects = valid_run()
    started = events[0].event.data
    events = changed(events, RunStarted, config=started.config.model_copy(update={"strategy": "mine:Strategy"}))
    (problem,) = problems_of(changed(events, ModelPublished, strategy="mine:Strategy"), objects)
    assert problem.what.startswith("round 1: its model cannot be recomputed: ")
    assert "mine:Strategy" in problem.what
