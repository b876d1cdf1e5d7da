"""What a run without a last round keeps."""

from __future__ import annotations

import pytest

from fedbus.agents.core.schemas.events import ModelEvaluated, ModelPublished
from fedbus.agents.core.schemas.results import Score
from fedbus.agents.core.schemas.visitors import NO_LAST_ROUND, VisitorSpec
from fedbus.agents.runtime.retention import Retention, expired_in
from tests.support.builders import BASE_REF, RUN, config, planned, ref_of, run_started, submitted


def started(rounds=NO_LAST_ROUND, *, has_held_out=False):
    visitors = VisitorSpec(places=1, has_held_out=has_held_out)
    return run_started(config().model_copy(update={"rounds": rounds, "visitors": visitors}))


def kept_models(start, rounds, *, has_model=lambda number: True, accuracy=lambda number: None) -> list[int]:
    events, models, base = [start], {}, BASE_REF
    for number in range(1, rounds + 2):
        events.append(planned(1, 1, round=number).model_copy(update={"base_model": base}))
        if number <= rounds and has_model(number):
            models[number] = model = ref_of(b"%d" % number)
            blank = dict.fromkeys(ModelPublished.model_fields) | {"run": RUN, "round": number, "examples": 1}
            events.append(ModelPublished.model_construct(**blank | {"model": model, "parent": base}))
            base = model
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
