"""Recorded updates can be aggregated with another strategy, other settings, or without some users."""

from __future__ import annotations

import dataclasses

import numpy as np
import pytest

from fedbus.agents.core.rounds.settings import SettingsConflictError
from fedbus.agents.core.schemas.attacks import AttackSpec
from fedbus.agents.core.schemas.events import RunStarted, UpdateSubmitted
from fedbus.bus.recording.files import RecordingContent
from fedbus.bus.schemas.envelope import Stored
from fedbus.replays.what_if import OtherAggregation, aggregate_again

ALL = ("user-000", "user-001", "user-002", "user-003")


def start_of(recording: RecordingContent, other: OtherAggregation = OtherAggregation()) -> RunStarted:  # noqa: B008
    started = recording.events[0].event.data
    assert isinstance(started, RunStarted)
    return other.start_of(started, ALL)


def with_norms(recording: RecordingContent) -> list[Stored]:
    """Return the events with the norm of each update, which the gateway did not record then."""
    events = []
    for stored in recording.events:
        if isinstance(data := stored.event.data, UpdateSubmitted):
            norm = float(np.linalg.norm(np.frombuffer(recording.objects[data.update.sha256], "<f4")))
            event = stored.event.model_copy(update={"data": data.model_copy(update={"norm": norm})})
            stored = dataclasses.replace(stored, event=event)
        events.append(stored)
    return events


def test_the_recorded_rules_give_the_recorded_models(recorded_run: RecordingContent) -> None:
    rounds = list(aggregate_again(recorded_run.events, recorded_run.objects, start_of(recorded_run)))
    assert [(aggregated.published.round, aggregated.is_recorded) for aggregated in rounds] == [(1, True), (2, True)]


@pytest.mark.parametrize(("strategy", "clip_to_median"), [("fedavg", 0), ("fedavg", 0.8), ("median", None)])
def test_a_user_can_be_left_out_of_all_rounds_or_of_one_after_the_others(
    recorded_run: RecordingContent, strategy: str, clip_to_median: float | None
) -> None:
    """Subtracting one update from a sum gives the same bits as adding only the others, also if updates are clipped."""
    changed = start_of(recorded_run, OtherAggregation(strategy, clip_to_median=clip_to_median))
    events, objects = with_norms(recorded_run), recorded_run.objects
    left_out = [
        {user: aggregated.without(user) for user in aggregated.users}
        for aggregated in aggregate_again(events, objects, changed)
    ]
    for user in {user for models in left_out for user in models}:
        for models, aggregated in zip(left_out, aggregate_again(events, objects, changed, without=[user]), strict=True):
            assert user not in aggregated.users
            if user in models:
                assert models[user] == aggregated.model


def test_a_strategy_continues_with_the_server_state_that_it_would_have_had(recorded_run: RecordingContent) -> None:
    changed = start_of(recorded_run, OtherAggregation("fedadam", {"beta1": 0.5}, 0))
    first, second = aggregate_again(recorded_run.events, recorded_run.objects, changed)
    updates = [
        np.frombuffer(recorded_run.objects[stored.event.data.update.sha256], "<f4")
        for stored in recorded_run.events
        if isinstance(stored.event.data, UpdateSubmitted) and stored.event.data.round == 2
    ]
    momentum = [np.frombuffer(aggregated.server_state, "<f4")[: len(updates[0])] for aggregated in (first, second)]
    mean = 2 * momentum[1] - momentum[0]
    assert np.abs(momentum[0]).max() > 0
    assert np.all(mean <= np.max(updates, axis=0) + 1e-6)
    assert np.all(mean >= np.min(updates, axis=0) - 1e-6)


def test_settings_of_the_recorded_strategy_stay_unless_they_are_changed(recorded_run: RecordingContent) -> None:
    adam = start_of(recorded_run, OtherAggregation("fedadam", {"beta1": 0.5}))
    assert OtherAggregation(settings={"tau": 0.01}).start_of(adam, ALL).config.strategy_settings["beta1"] == 0.5
    assert OtherAggregation("fedavg", clip_to_median=0).start_of(adam, ALL).config.clip_to_median is None


def test_hostile_users_can_forge_recorded_updates(recorded_run: RecordingContent) -> None:
    attack = AttackSpec(kind="sign-flip", users=0.25)
    changed = start_of(recorded_run, OtherAggregation(attack=attack, clip_to_median=0))
    (hostile,) = changed.attackers
    attacked = list(aggregate_again(recorded_run.events, recorded_run.objects, changed))
    assert hostile in attacked[1].users
    assert not attacked[1].is_recorded
    honest = OtherAggregation(attack="none").start_of(changed, ALL)
    assert all(
        aggregated.is_recorded for aggregated in aggregate_again(recorded_run.events, recorded_run.objects, honest)
    )


@pytest.mark.parametrize(
    ("other", "message"),
    [
        (OtherAggregation("median", clip_to_median=1.5), "median does not clip"),
        (OtherAggregation("scaffold"), r"differently.*scaffold"),
        (OtherAggregation(attack=AttackSpec(kind="label-flip")), "label-flip changes the data"),
    ],
)
def test_what_recorded_updates_cannot_show_is_refused(
    recorded_run: RecordingContent, other: OtherAggregation, message: str
) -> None:
    with pytest.raises(SettingsConflictError, match=message):
        start_of(recorded_run, other)
