"""The view of a run: what it shows, which events it ignores, and that its sums match its tasks."""

from __future__ import annotations

import json
from collections import Counter
from datetime import timedelta

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from fedbus.agents.core.client_protocol.runs import Runs
from fedbus.agents.core.schemas.events import Progress, RoundFailed, RoundStarted, RunFinished, UpdateSubmitted
from fedbus.agents.core.schemas.visitors import SURVIVED_FAILURES
from fedbus.bus.recording.files import RecordingContent
from fedbus.cli.shared.listed_runs import update_summaries
from fedbus.runs.views.round import RoundView
from fedbus.runs.views.run import LATEST_UPDATES, RunView
from tests.support.builders import RUN, START, assigned, config, labelled, planned, run_started
from tests.vectors.run_view_json import round_json, run_json, tasks_json
from tests.vectors.run_views import side_by_side, storm
from tests.vectors.view_case import (
    NATIVE,
    WEB,
    Case,
    begun,
    closed,
    evaluated,
    extended,
    plan_round,
    published,
    rejection,
    update,
)


def states(view: RunView, number: int = 1) -> dict[str, str]:
    return {user: task.state for user, task in view.rounds[number].tasks.items()}


def check_sums(round_: RoundView) -> None:
    """Check that the running sums equal those computed from the tasks."""
    tasks = round_.tasks.values()
    assert +round_.counts == Counter(task.state for task in tasks)
    assert {task.user for task in tasks if task.counts} == set(round_.rules.counted)
    assert round_.mismatched_examples == sum(task.mismatched_examples for task in tasks if task.counts)
    assert round_.trained_examples == sum(task.trained_examples for task in tasks if task.counts)
    assert round_.refused == len(round_.rules.rejections.by_sequence)


def test_the_status_of_a_run() -> None:
    case = Case(RunView(RUN))
    seen = [case.view.status]
    case.add(run_started(config(users=1)))
    seen.append(case.view.status)
    case.add(labelled("u0"))
    seen.append(case.view.status)
    plan_round(case, 1, 1)
    seen.append(case.view.status)
    case.add(RunFinished(run=RUN, status="cancelled", reason="enough", rounds=0))
    assert [*seen, case.view.status] == ["waiting", "labelling", "waiting", "running", "cancelled"]


def test_a_run_whose_round_waits_for_labels_is_labelling_in_every_view_and_list() -> None:
    case, of_gateway, of_command = Case(RunView(RUN)), Runs(), {}
    seen = []
    for data in (run_started(config(users=2)), RoundStarted(run=RUN, round=1), labelled("u0"), labelled("u1")):
        stored = case.add(data)
        of_gateway.fold(stored)
        update_summaries(of_command, stored)
        seen.append({case.view.status, of_gateway.as_json()[0]["status"], of_command[RUN].status})
    assert seen == [{"labelling"}, {"labelling"}, {"labelling"}, {"running"}]


def test_the_phases_and_times_of_a_round() -> None:
    case = begun()
    round_, seen = case.view.rounds[1], []
    case.add(update("u0"))
    for data in (closed(case.add(update("u1")).sequence, missing=1), published(), evaluated(1, 0.75)):
        seen.append(round_.phase)
        case.add(data)
    assert [*seen, round_.phase] == ["open", "closed", "published", "evaluated"]
    times = [round_.started_at, round_.planned_at, round_.ended_at, round_.published_at, round_.evaluated_at]
    assert times == sorted(at for at in times if at is not None)
    assert (round_.seconds, round_.evaluation_seconds) == (2.0, 0.25)
    assert round_.ended == "quorum"


def test_the_states_and_times_of_a_task() -> None:
    case = begun()
    assert states(case.view) == {"u0": "assigned", "u1": "assigned", "u2": "assigned"}
    case.note("u0", "cli")
    given = case.add(update("u1"))
    assert states(case.view) == {"u0": "working", "u1": "submitted", "u2": "assigned"}
    case.add(closed(given.sequence))
    late = case.add(update("u0"))
    assert states(case.view) == {"u0": "stale", "u1": "accepted", "u2": "assigned"}
    task = case.view.rounds[1].tasks["u0"]
    assert (task.code, task.reason, task.refused_at) == ("stale", "the round had ended", late.time)
    assert task.assigned_at is not None
    assert task.submitted_at == late.time


def test_an_update_between_the_decision_to_close_and_its_event_is_stale() -> None:
    case = begun()
    case.add(update("u0"))
    last = case.add(update("u1"))
    case.add(update("u2"))
    assert case.view.rounds[1].mismatched_examples == 6
    case.add(closed(last.sequence, missing=1))
    assert states(case.view) == {"u0": "accepted", "u1": "accepted", "u2": "stale"}
    assert case.view.rounds[1].mismatched_examples == 4


def test_an_upload_that_the_gateway_rejected_can_be_retried() -> None:
    case = begun()
    case.add(rejection("u0", "lease-1", "nonfinite", reason="a NaN"))
    task = case.view.rounds[1].tasks["u0"]
    assert (task.state, task.code, task.reason) == ("rejected", "nonfinite", "a NaN")
    case.note("u0")
    assert task.state == "working"
    case.add(update("u0"))
    case.add(rejection("u0", "lease-2", "duplicate"))
    assert task.state == "submitted"
    # The second rejection has a code in HARMLESS_REJECTIONS and is not counted.
    assert (case.view.rounds[1].rejections, case.view.rounds[1].refused) == (1, 0)


def test_updates_that_the_aggregator_rejected_are_not_in_the_sums() -> None:
    case = begun()
    given = case.add(update("u0"))
    case.add(rejection("u0", f"seq-{given.sequence}", "norm"))
    round_ = case.view.rounds[1]
    assert states(case.view)["u0"] == "rejected"
    assert (round_.submitted, round_.refused, round_.mismatched_examples, round_.trained_examples) == (1, 1, 0, 0)


def test_each_extension_moves_the_deadline() -> None:
    case = begun()
    round_ = case.view.rounds[1]
    case.add(extended(2))
    assert round_.rules.timer.deadline == START + timedelta(seconds=60)
    case.add(extended(1))
    assert round_.rules.timer.deadline == START + timedelta(seconds=120)
    assert round_.extended_at == [case.stream.now]


def test_clients_appear_with_their_updates_and_progress() -> None:
    case = begun()
    case.note("u0", "tab-1")
    case.add(update("u1", "cli", NATIVE))
    tab, cli = case.view.clients["tab-1"], case.view.clients["cli"]
    assert (tab.engine, tab.kind, tab.updates) == ("", "other", 0)
    assert tab.progress is not None
    assert (cli.engine, cli.kind, cli.updates, cli.last_at) == (NATIVE, "native", 1, case.stream.now)
    case.add(update("u0", "tab-1", WEB))
    assert (tab.kind, tab.updates) == ("browser", 1)
    case.add(published())
    assert tab.progress is None


def test_only_the_latest_updates_are_kept_with_the_newest_first() -> None:
    case = begun(users=LATEST_UPDATES + 2)
    for index in range(LATEST_UPDATES + 2):
        case.add(update(f"u{index}"))
    assert list(case.view.latest) == [(1, f"u{index}") for index in range(LATEST_UPDATES + 1, 1, -1)]


def test_a_repeated_event_changes_nothing(recorded_run: RecordingContent) -> None:
    view, before = RunView.of(recorded_run.events[:20]), RunView(recorded_run.run)
    expected = run_json(view)
    for stored in recorded_run.events[:20]:
        assert before.fold(stored)
        assert not before.fold(stored)
    assert not any(view.fold(stored) for stored in recorded_run.events[:20])
    assert run_json(view) == run_json(before) == expected


@pytest.mark.parametrize(
    "data",
    [
        update("u0").model_copy(update={"run": "other"}),
        planned(3, 2, round=0),
        planned(3, 2, round=3),
        assigned("u0", round=3),
        run_started(config(users=9)),
    ],
)
def test_an_event_of_a_round_out_of_range_changes_nothing(data) -> None:
    case = begun()
    before = run_json(case.view)
    assert not case.view.fold(case.stream.add(data))
    assert run_json(case.view) == before


def test_events_before_the_start_or_after_the_end_are_ignored() -> None:
    case = Case(RunView(RUN))
    case.add(planned(3, 2))
    assert case.view == RunView(RUN)
    case = begun()
    case.add(RunFinished(run=RUN, status="completed", rounds=0))
    before = run_json(case.view)
    case.add(update("u0"))
    case.note("u0")
    assert run_json(case.view) == before


def test_an_evaluation_after_the_end_counts_for_a_round_with_a_model() -> None:
    case = begun()
    case.add(published())
    case.add(RunFinished(run=RUN, status="cancelled", rounds=1))
    ended_at = case.view.last_at
    assert not case.view.fold(case.stream.add(evaluated(2, 0.75)))
    assert case.view.fold(case.stream.add(evaluated(1, 0.625)))
    assert case.view.best is not None
    assert (case.view.best.round, case.view.last_at, case.view.status) == (1, ended_at, "cancelled")


@pytest.mark.parametrize(
    "changes", [{"round": 2}, {"user": "u9"}, {"run": "other"}], ids=["no such round", "no such task", "another run"]
)
def test_progress_without_an_open_task_is_ignored(changes: dict[str, object]) -> None:
    case = begun()
    before = run_json(case.view)
    progress = Progress(run=RUN, round=1, user="u0", client="c", phase="train", images_seen=1)
    case.view.note(progress.model_copy(update=changes))
    assert run_json(case.view) == before


def test_late_progress_does_not_reopen_a_finished_task() -> None:
    case = begun()
    case.add(update("u0"))
    case.note("u0")
    assert states(case.view)["u0"] == "submitted"
    case.add(closed(case.view.sequence))
    case.note("u1")
    assert states(case.view)["u1"] == "assigned"


@settings(max_examples=60)
@given(st.integers(0, 1_000_000))
def test_the_sums_match_the_tasks_after_random_events(seed: int) -> None:
    for round_ in storm(seed, 80).view.rounds.values():
        check_sums(round_)


def test_the_numbers_of_a_recorded_run(recorded_run: RecordingContent) -> None:
    view = RunView.of(recorded_run.events)
    assert (view.status, view.users, len(view.labelled), len(view.rounds)) == ("completed", 4, 4, 2)
    assert [dict(+round_.counts) for round_ in view.rounds.values()] == [
        {"accepted": 3, "stale": 1},
        {"accepted": 3, "assigned": 1},
    ]
    assert {client.client: client.kind for client in view.clients.values()} == {
        "browser-1": "browser",
        "native-1": "native",
    }
    given = sum(isinstance(stored.event.data, UpdateSubmitted) for stored in recorded_run.events)
    assert sum(client.updates for client in view.clients.values()) == given


def test_a_view_without_tasks_does_not_grow_with_the_number_of_users() -> None:
    view, users = RunView(RUN), 10_000
    stream = Case(view).stream
    for data in (run_started(config(users=users)), planned(users, users)):
        view.fold(stream.add(data))
    for index in range(users):
        view.fold(stream.add(assigned(f"u{index}")))
    round_ = view.rounds[1]
    assert len(json.dumps(run_json(view, tasks=False))) < 3_000
    assert [task["user"] for task in tasks_json(round_, start=9_998, count=5)] == ["u9998", "u9999"]
    assert round_json(round_)["counts"]["assigned"] == len(tasks_json(round_)) == users


def test_a_view_of_events_without_a_start_is_empty(recorded_run: RecordingContent) -> None:
    assert RunView.of(recorded_run.events[1:]) == RunView("")


def test_a_run_with_rounds_on_request_is_idle_after_its_scores_or_a_dropped_round() -> None:
    case = side_by_side(is_cancelled=False)
    view = case.view
    assert (view.status, view.is_idle, view.result_round, view.why_no_new_model) == ("waiting", True, 2, "")
    case.add(RoundStarted(run=view.run, round=3))
    assert (view.status, view.is_idle) == ("running", False)
    case.add(RoundFailed(run=view.run, round=3, reason="no helper", code=next(iter(SURVIVED_FAILURES))))
    assert (view.status, view.is_idle, view.result_round) == ("waiting", True, 2)
    assert view.why_no_new_model == "round 3 has made no model: no helper"
