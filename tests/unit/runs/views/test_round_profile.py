"""The profile of a round: its steps follow each other without gaps, even if clients report wrong durations."""

from __future__ import annotations

from datetime import timedelta
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from fedbus.agents.core.schemas.events import RoundStarted, UpdateSubmitted
from fedbus.agents.core.schemas.results import UploadTimings
from fedbus.bus.recording.files import RecordingContent
from fedbus.bus.schemas.envelope import Stored
from fedbus.runs.views.round_profile import Profile, newest_complete, profile_of
from fedbus.runs.views.run import RunView
from fedbus.runs.views.steps import STEPS, TimedStep, task_steps
from tests.support.builders import RUN, Stream, assigned, config, labelled, planned, run_started, submitted
from tests.vectors.view_case import closed, evaluated, published

TIMES = UploadTimings(upload_s=4.0, complete_s=5.0, submitted_s=5.5)
MEASURED = {"fetch_s": 0.5, "predict_s": 1.0, "train_s": 2.0}


def update(user: str, times: UploadTimings | None = TIMES, **measured: float) -> UpdateSubmitted:
    data = submitted(user)
    return data.model_copy(update={"metrics": data.metrics.model_copy(update=measured), "times": times})


def stream_of_round(*updates: UpdateSubmitted) -> Stream:
    """Return the events of a round with these updates.

    The plan comes after 1 s, the tasks after 2 s, the first update after 10 s, and each further update 1 s later. The
    round closes 1 s after the last one. Its model follows after 1 s, and its scores after 2 s.
    """
    stream = Stream()
    stream.add(run_started(config(users=len(updates))))
    for update_ in updates:
        stream.add(labelled(update_.user))
    stream.add(RoundStarted(run=RUN, round=1))
    stream.add(planned(len(updates), len(updates)), after_s=1)
    for at, update_ in enumerate(updates):
        stream.add(assigned(update_.user), after_s=at == 0)
    for at, update_ in enumerate(updates):
        stream.add(update_, after_s=1 if at else 8)
    stream.add(closed(stream.events[-1].sequence, accepted=len(updates)), after_s=1)
    stream.add(published(), after_s=1)
    stream.add(evaluated(1, 0.75), after_s=2)
    return stream


def profile_round(events: list[Stored], number: int = 1) -> Profile:
    return profile_of(events, RunView.of(events), number)


def steps_of(*updates: UpdateSubmitted) -> list[TimedStep]:
    round_ = RunView.of(stream_of_round(*updates).events).rounds[1]
    return list(task_steps(round_, round_.tasks[updates[0].user]))


def test_a_task_goes_from_its_assignment_to_its_update_without_a_gap() -> None:
    assert steps_of(update("al", **MEASURED)) == [
        ("assigned", 1.0, 2.0),
        ("leased", 2.0, 4.5),
        ("waited", 4.5, 5.0),
        ("fetched", 5.0, 5.5),
        ("predicted", 5.5, 6.5),
        ("trained", 6.5, 8.5),
        ("uploaded", 8.5, 9.5),
        ("counted", 9.5, 10.0),
    ]


def test_steps_without_measured_times_are_left_out() -> None:
    steps = steps_of(update("al", None, predict_s=1.0, train_s=2.0))
    assert steps == [("assigned", 1.0, 2.0), ("predicted", 7.0, 8.0), ("trained", 8.0, 10.0)]


seconds = st.floats(min_value=0, allow_nan=False, allow_infinity=False)


@given(
    times=st.none() | st.builds(UploadTimings, upload_s=seconds, complete_s=seconds, submitted_s=seconds),
    measured=st.fixed_dictionaries(dict.fromkeys(MEASURED, seconds)),
)
def test_no_step_begins_before_the_task_or_ends_after_its_update(
    times: UploadTimings | None, measured: dict[str, float]
) -> None:
    steps = steps_of(update("al", times, **measured))
    places = [at for _, *both in steps for at in both]
    assert places == sorted(places)
    assert (places[0], places[-1]) == (1.0, 10.0)


def test_a_phase_lasts_from_the_first_task_to_the_last() -> None:
    profile = profile_round(
        stream_of_round(update("al", **MEASURED), update("bo", **MEASURED | {"train_s": 1.0})).events
    )
    assert (profile.run, profile.round, profile.tasks, profile.seconds) == (RUN, 1, 2, 15.0)
    phases = {phase.name: phase for phase in profile.phases}
    assert list(phases) == [step for step in STEPS if "masked" not in step]
    trained = phases["trained"]
    assert (trained.began_s, trained.first_s, trained.last_s) == (6.5, 8.5, 9.5)
    assert (trained.tasks, trained.median_s, trained.slowest_s, trained.total_s) == (2, 1.5, 2.0, 3.0)
    own = {
        name: (phases[name].began_s, phases[name].last_s) for name in ("planned", "closed", "published", "evaluated")
    }
    assert own == {"planned": (0, 1), "closed": (11, 12), "published": (12, 13), "evaluated": (13, 15)}


def test_cpu_time_counts_for_the_round_of_the_event() -> None:
    stream = stream_of_round(update("al"))
    others = stream.add(RoundStarted(run=RUN, round=2))

    def spent(stored: Stored, source: str, ms: int) -> Stored:
        return Stored(stored.sequence, stored.time, stored.event.model_copy(update={"source": source, "cpums": ms}))

    before, label, start, plan, *_, scores, _ = stream.events
    later = Stored(label.sequence, start.time, label.event)
    events = [
        spent(before, "fedbus/cli/1", 1_000),
        spent(Stored(label.sequence, label.time - timedelta(seconds=1), label.event), "fedbus/labeller/2", 1_000),
        spent(later, "fedbus/labeller/2", 50),
        spent(start, "fedbus/dispatcher/3", 100),
        spent(plan, "fedbus/dispatcher/3", 150),
        spent(scores, "fedbus/evaluator/4", 2_500),
        spent(others, "fedbus/dispatcher/3", 1_000),
    ]
    profile = profile_of(events, RunView.of(stream.events), 1)
    assert profile.cpu_s == {"labeller": 0.05, "dispatcher": 0.25, "evaluator": 2.5}


def test_the_profile_of_a_recorded_run(recorded_run: RecordingContent) -> None:
    view = RunView.of(recorded_run.events)
    assert newest_complete(view) == 2
    profile = profile_of(recorded_run.events, view, 2)
    assert [phase.name for phase in profile.phases] == [
        *("planned", "assigned", "predicted", "trained", "closed", "published", "evaluated")
    ]
    assert (profile.tasks, profile.cpu_s) == (3, {})
    assert profile.seconds == pytest.approx(1.558, abs=0.001)


def test_the_newest_complete_round_has_scores_or_else_a_model() -> None:
    events: list[Any] = stream_of_round(update("al")).events
    found = [newest_complete(RunView.of(events[:upto])) for upto in (len(events) - 2, len(events) - 1, len(events))]
    assert found == [None, 1, 1]


def test_measured_times_are_not_part_of_an_update_s_identity() -> None:
    """A gateway that was killed after publishing an update can publish it again without a conflict."""
    assert update("al") == update("al", None) == update("al", UploadTimings(upload_s=1, complete_s=1, submitted_s=1))
    assert hash(update("al").times) == hash(None)
    assert update("al") != update("bo")
    assert "times" not in update("al", None).model_dump_json()
