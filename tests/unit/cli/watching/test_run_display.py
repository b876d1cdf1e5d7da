"""What the command line says of a run line by line: in a log, and beside a live picture."""

from __future__ import annotations

from collections.abc import Iterable
from datetime import timedelta
from types import SimpleNamespace

import pytest

from fedbus.agents.core.schemas.events import ModelEvaluated, RoundFailed, RunFinished
from fedbus.agents.core.schemas.results import DroppedImage
from fedbus.agents.core.schemas.run_config import LabellingSpec
from fedbus.bus.process.tasks import background
from fedbus.bus.recording.files import RecordingContent
from fedbus.bus.schemas.envelope import Stored, new_event
from fedbus.cli.watching import watch as run_display_module
from fedbus.cli.watching.event_lines import detailed_line, log_line
from fedbus.cli.watching.watch import longest_silence, run_display
from fedbus.runs.views.run import RunView
from fedbus.status.advice import NO_BROKER, NO_CLIENT
from tests.conftest import wait_for
from tests.support.builders import RUN, START, config, labelled, run_started
from tests.unit.reports.runs import a_run
from tests.vectors.view_case import begun, closed, evaluated, extended, rejection

UNTIL = START + timedelta(minutes=2)

LINES = """\
run {run}: 4 users, 2 rounds, seed 0
labelled 20 images of 4 users, 0 dropped
base model: accuracy 67.8% on 2000 test images
base model: accuracy 40.0% on own images
round 1: accuracy 72.5% on test images (+4.7 points), loss 0.911, 3 of 4 updates, 7.0 s
round 1: accuracy 80.0% on own images (+40.0 points)
round 2: accuracy 74.2% on test images (+6.4 points), loss 0.857, 3 of 4 updates, 1.0 s
run completed; result: round 2, accuracy 74.2% on test images, +6.4 points from the base model's 67.8%
"""


def lines_about(events: Iterable[Stored], view: RunView) -> list[str]:
    lines = (log_line(stored, view) for stored in events if view.fold(stored))
    return [line for line in lines if line is not None]


def test_a_run_is_told_line_by_line(recorded_run: RecordingContent) -> None:
    lines = lines_about(recorded_run.events, RunView(recorded_run.run))
    assert lines == LINES.format(run=recorded_run.run).splitlines()


def test_dropped_images_are_told_with_the_reason() -> None:
    dropped = tuple(DroppedImage(index=index, reason="not_a_class", answer="zebra") for index in range(2))
    events = [run_started(config(users=1)), labelled("u0", (None, None)).model_copy(update={"dropped": dropped})]
    stored = [Stored(at, START, new_event(payload, source="test")) for at, payload in enumerate(events, start=1)]
    assert lines_about(stored, RunView(RUN))[-1] == "labelled 0 images of 1 user, 2 dropped (2 not a class)"


def test_an_event_that_comes_again_is_not_told_again(recorded_run: RecordingContent) -> None:
    view = RunView(recorded_run.run)
    assert lines_about([*recorded_run.events, *recorded_run.events], view) == lines_about(
        recorded_run.events, RunView(recorded_run.run)
    )


def test_who_reads_on_from_an_event_sees_what_followed_it_with_the_right_figures(
    recorded_run: RecordingContent, capsys: pytest.CaptureFixture[str]
) -> None:
    scored = next(one.sequence for one in recorded_run.events if isinstance(one.event.data, ModelEvaluated))
    with run_display(recorded_run.run, since=scored) as display:
        for stored in recorded_run.events:
            display.add_event(stored)
    first, *_ = capsys.readouterr().out.splitlines()
    assert first.endswith(LINES.splitlines()[3])


def test_a_log_has_two_lines_a_round() -> None:
    stream, _ = a_run(rounds=10)
    lines = [line for line in lines_about(stream.events, RunView(RUN)) if "rejected (nonfinite)" not in line]
    assert len(lines) == 24
    assert lines[4] == (
        "round 1: accuracy 73.0% on test images (+12.0 points), loss 0.881, 2 of 3 updates, 1 rejected, 3.2 s"
    )


def test_the_first_rejections_of_a_round_are_told_and_the_others_counted() -> None:
    case = begun(users=9)
    told = [log_line(case.add(rejection(f"u{at}", f"upload-{at}", "digest")), case.view) for at in range(9)]
    assert told[:3] == [f"round 1: update of u{at} rejected (digest): why; client tab-1" for at in range(3)]
    assert told[3:] == [
        "round 1: more updates were rejected; the line with its accuracy will count them",
        *5 * [None],
    ]
    assert log_line(case.add(rejection("u0", "late-1", "stale")), case.view) is None
    scored = log_line(case.add(evaluated(1, 0.7)), case.view)
    assert scored is not None
    assert "9 rejected" in scored


def test_a_round_that_ended_at_its_deadline_is_worth_a_line() -> None:
    case = begun()
    stored = case.add(closed(5).model_copy(update={"reason": "deadline", "missing": 1}))
    assert log_line(stored, case.view) == "round 1 closed at its deadline: 2 updates accepted, 1 missing"


def test_a_log_gets_an_obstacle_once_in_each_outage(capsys: pytest.CaptureFixture[str]) -> None:
    with run_display(RUN) as display:
        for obstacles in ([NO_BROKER], [], [NO_BROKER], [NO_BROKER, NO_CLIENT]):
            display.show_obstacles(obstacles)
    output = capsys.readouterr()
    assert output.err.splitlines() == [str(NO_BROKER), str(NO_BROKER), str(NO_CLIENT)]
    assert output.out.count("no longer held up") == 1


@pytest.mark.parametrize(("accuracy", "advice"), [(0.4, ""), (0.0, ": try a lower learning rate")])
def test_a_lower_learning_rate_is_suggested_only_after_a_clear_loss(accuracy: float, advice: str) -> None:
    case = begun()
    case.add(evaluated(1, accuracy))
    ended = case.add(RunFinished(run=RUN, status="completed", rounds=1))
    assert (log_line(ended, case.view) or "").endswith(f"from the base model's 50.0%{advice}")


async def test_a_log_tells_the_progress_while_no_event_comes(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(run_display_module, "longest_silence", lambda still_s: 0.0)
    monkeypatch.setattr(run_display_module, "LOG_CHECK_S", 0.01)
    told = ""

    def has_told() -> bool:
        nonlocal told
        told += capsys.readouterr().out
        return "labelling: 1 of 2 users, 70 photos seen" in told

    with run_display(RUN) as display:
        for at, data in enumerate((run_started(config(users=2)), labelled("u0")), start=1):
            display.add_event(Stored(at, START, new_event(data, source="test")))
        display.count_photos(70)
        async with background(display.refresh()):
            await wait_for(has_told)


async def test_a_run_that_goes_on_gets_lines_as_often_as_at_first(monkeypatch: pytest.MonkeyPatch) -> None:
    asked, clock = list[float](), SimpleNamespace(monotonic=lambda: 0.0)
    monkeypatch.setattr(run_display_module, "time", clock)
    monkeypatch.setattr(run_display_module, "longest_silence", lambda still_s: asked.append(still_s) or 1e9)
    monkeypatch.setattr(run_display_module, "LOG_CHECK_S", 0.01)
    with run_display(RUN) as display:
        async with background(display.refresh()):
            await wait_for(lambda: asked)
            clock.monotonic = lambda: 900.0
            await wait_for(lambda: asked[-1] == 900)
            display.add_event(Stored(1, START, new_event(run_started(config(users=2)), source="test")))
            await wait_for(lambda: asked[-1] == 0)


@pytest.mark.parametrize(("still_s", "silence_s"), [(0, 8), (100, 20), (5_000, 60)])
def test_a_log_is_never_silent_for_more_than_a_minute_and_less_after_news(still_s: float, silence_s: float) -> None:
    assert longest_silence(still_s) == silence_s


def test_who_looks_on_sees_each_step(recorded_run: RecordingContent) -> None:
    view = RunView(recorded_run.run)
    steps = [detailed_line(stored, view) for stored in recorded_run.events if view.fold(stored)]
    assert "round 1 planned: 4 tasks" in steps
    assert "round 1 closed: 3 updates accepted, 1 missing" in steps
    assert "round 1: new model of 3 updates; base model: accuracy 40.0% on own images" in steps


def test_the_notice_of_a_labeller_is_shown_once_with_the_first_user() -> None:
    view, lines = RunView(RUN), []
    users = [labelled(f"u{at}").model_copy(update={"notice": "it knows 2 classes"}) for at in range(3)]
    for at, data in enumerate((run_started(config(users=3)), *users), start=1):
        view.fold(stored := Stored(at, START, new_event(data, source="test")))
        lines.append(detailed_line(stored, view) or "")
    assert ["it knows 2 classes" in line for line in lines] == [False, True, False, False]


def test_images_that_a_classifier_left_out_name_the_setting() -> None:
    view, run = RunView(RUN), config(users=1).model_copy(update={"labelling": LabellingSpec(provider="model:a/b")})
    unsure = labelled("u0").model_copy(
        update={"labels": (None,), "dropped": (DroppedImage(index=0, reason="unknown"),)}
    )
    for at, data in enumerate((run_started(run), unsure), start=1):
        view.fold(stored := Stored(at, START, new_event(data, source="test")))
    assert log_line(stored, view).endswith("(1 that the labeller was unsure of; see FEDBUS_LABELLER_MIN_PROBABILITY)")


def test_more_time_for_a_round_is_worth_a_line() -> None:
    case = begun()
    stored = case.add(extended(1))
    assert log_line(stored, case.view) == f"round 1: no quorum yet, extended until {UNTIL.astimezone():%H:%M:%S}"
    healthy = case.add(extended(2).model_copy(update={"progress": True}))
    assert log_line(healthy, case.view) is None


def test_a_failure_is_told_with_its_reason_and_code() -> None:
    case, reason = begun(), "the model cannot be made: the chunks are gone"
    stored = case.add(RoundFailed(run=RUN, round=1, reason=reason, code="object_missing"))
    assert log_line(stored, case.view) == f"round 1 failed: {reason} [object_missing]"
    ended = case.add(RunFinished(run=RUN, status="failed", reason=f"round 1: {reason}", rounds=0))
    assert log_line(ended, case.view) == f"run failed: round 1: {reason}"
