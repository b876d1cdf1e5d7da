"""What a run without a last round keeps."""

from __future__ import annotations

import pytest

from fedbus.agents.core.schemas.class_sums import HeadCounts
from fedbus.agents.core.schemas.events import EvaluationFailed, ModelEvaluated, ModelPublished
from fedbus.agents.core.schemas.results import Score
from fedbus.agents.core.schemas.visitors import NO_LAST_ROUND, VisitorSpec
from fedbus.agents.runtime.retention import Retention, expired_in, first_kept_round
from fedbus.bus.schemas.envelope import Stored, new_event
from tests.support.builders import BASE_REF, RUN, START, config, planned, ref_of, run_started, submitted


def started(rounds=NO_LAST_ROUND, *, has_held_out=False):
    visitors = VisitorSpec(places=1, has_held_out=has_held_out)
    return run_started(config().model_copy(update={"rounds": rounds, "visitors": visitors}))


def blank(schema, **fields):
    return schema.model_construct(**dict.fromkeys(schema.model_fields) | fields)


def published(number: int, parent=BASE_REF, **fields) -> ModelPublished:
    model = ref_of(b"%d" % number)
    return blank(ModelPublished, run=RUN, round=number, examples=1, model=model, parent=parent, **fields)


def kept_models(start, rounds, *, has_model=lambda number: True, accuracy=lambda number: None) -> list[int]:
    events, models, base = [start], {}, BASE_REF
    for number in range(1, rounds + 2):
        events.append(planned(1, 1, round=number).model_copy(update={"base_model": base}))
        if number <= rounds and has_model(number):
            events.append(published(number, parent=base))
            models[number] = base = events[-1].model
        if (value := accuracy(number)) is not None:
            scores = {"base": Score(accuracy=0.1, loss=1), "updated": Score(accuracy=value, loss=1)}
            events.append(
                ModelEvaluated(run=RUN, round=number, model=base.sha256, images=9, details=BASE_REF, **scores)
            )
    gone = expired_in(events)
    assert BASE_REF.sha256 not in gone
    return [number for number, model in models.items() if model.sha256 not in gone]


def test_old_models_thin_out():
    old = [128, 256, 384, 512, 576, 640, 704, 768, 800, 832, 864, 880, 896]
    assert kept_models(started(), 1_000) == [*old, *range(900, 1_001)]


@pytest.mark.full
def test_the_number_of_old_models_grows_with_the_logarithm():
    assert len(kept_models(started(), 100_000)) == 101 + 39


def test_a_run_with_a_last_round_keeps_everything():
    assert len(kept_models(started(300), 300)) == 300


def test_dropped_rounds_cost_neither_the_series_nor_the_model_in_use():
    assert kept_models(started(), 300, has_model=lambda number: number % 2 and number < 140) == [65, 97, 129, 139]


def test_the_best_model_stays_and_so_does_one_that_waits_for_the_evaluator():
    kept = kept_models(started(has_held_out=True), 300, accuracy=lambda number: {7: 0.9, 9: None}.get(number, 0.5))
    assert kept[:3] == [7, 9, 64]


def test_the_model_that_pages_get_stays_while_all_later_ones_are_held_back():
    kept = kept_models(started(has_held_out=True), 300, accuracy=lambda number: {7: 0.9, 9: 0.8}.get(number, 0.2))
    assert kept[:3] == [7, 9, 64]


def test_an_object_with_updates_of_two_rounds_stays_as_long_as_the_later_one():
    rule = Retention(spare_rounds=0)
    rule.take(started(), [])
    for number in (1, 2):
        rule.take(submitted("a", round=number), ["shared"])
    rule.take(planned(1, 1, round=102), [])
    assert rule.kept() == {"shared"}
    rule.released.clear()
    rule.take(planned(1, 1, round=103), [])
    assert (rule.kept(), rule.released) == (set(), {"shared"})


def test_the_collector_deletes_ten_rounds_later_and_only_in_the_run_that_went_on():
    rule = Retention()
    for run in (RUN, "other"):
        rule.take(started().model_copy(update={"run": run}), [])
        for number in (1, 2, 3):
            assert rule.take(submitted("a", round=number).model_copy(update={"run": run}), [f"{run} {number}"])
    for number, released in [(111, []), (112, [1]), (113, [1, 2])]:
        rule.take(planned(1, 1, round=number), [])
        assert rule.released == {f"{RUN} {number}" for number in released}
    assert rule.kept() == {f"{RUN} 3", "other 1", "other 2", "other 3"}


def test_objects_of_the_whole_run_of_its_base_model_and_of_other_runs_never_expire():
    rule = Retention()
    assert not rule.take(started(), ["base"])
    assert not rule.take(submitted("a").model_copy(update={"round": 0}), ["scores"])
    assert not rule.take(started(300).model_copy(update={"run": "other"}), [])
    assert not rule.take(submitted("a").model_copy(update={"run": "other"}), ["update"])


def test_an_old_model_keeps_its_evaluation_and_goes_if_that_has_failed():
    details = {number: ref_of(b"details %d" % number) for number in (1, 2)}
    events = [started(has_held_out=True), *map(published, range(1, 6))]
    for number, accuracy in {1: 0.9, 2: 0.2}.items():
        scores = {"base": Score(accuracy=0.1, loss=1), "updated": Score(accuracy=accuracy, loss=1)}
        model = published(number).model.sha256
        events.append(ModelEvaluated(run=RUN, round=number, model=model, images=99, details=details[number], **scores))
    events += [blank(EvaluationFailed, run=RUN, round=number) for number in (3, 5)]
    events.append(planned(1, 1, round=300).model_copy(update={"base_model": published(5).model}))
    assert expired_in(events) == {published(2).model.sha256, details[2].sha256, published(3).model.sha256}


def test_the_class_sums_of_the_model_in_use_stay():
    sums = [ref_of(b"old sums"), ref_of(b"new sums")]
    head = blank(HeadCounts, answers=1)
    models = [published(number, head=head, server_state=state) for number, state in enumerate(sums, 1)]
    last = planned(1, 1, round=300).model_copy(update={"base_model": models[1].model})
    assert expired_in([started(), *models, last]) == {models[0].model.sha256, sums[0].sha256}


@pytest.mark.parametrize(
    ("rounds", "newest", "first"), [(NO_LAST_ROUND, 5, 1), (NO_LAST_ROUND, 130, 30), (300, 130, 1)]
)
def test_a_replay_begins_at_the_first_round_that_has_all_updates(rounds, newest, first):
    updates = [
        submitted("a", round=number).model_copy(update={"update": ref_of(b"%d" % number)})
        for number in range(1, newest + 2)
    ]
    events = [started(rounds), planned(1, 1), planned(1, 1, round=newest), *updates]
    stored = [Stored(number, START, new_event(data, source="test")) for number, data in enumerate(events, 1)]
    assert first_kept_round(events[0], stored) == first
    in_order = [events[0], *updates, events[2]]
    assert expired_in(in_order) == {update.update.sha256 for update in updates[: first - 1]}
