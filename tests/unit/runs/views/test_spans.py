"""The spans of a round are a tree, are the same in every export, and have the ids that events refer to."""

from __future__ import annotations

from fedbus.agents.core.schemas.events import RoundFailed, RoundStarted
from fedbus.bus.recording.files import RecordingContent
from fedbus.bus.schemas.envelope import Stored, new_event
from fedbus.runs.views.run import RunView
from fedbus.runs.views.spans import Span, spans_of
from tests.support.builders import RUN, Stream, assigned, config, labelled, planned, run_started
from tests.unit.runs.views.test_round_profile import TIMES, stream_of_round, update


def spans(events: list[Stored], number: int = 1) -> list[Span]:
    return list(spans_of(RunView.of(events).rounds[number]))


def check_tree(found: list[Span]) -> None:
    root, *others = found
    by_id = {span.id: span for span in found}
    assert len(by_id) == len(found)
    assert root.parent is None
    for span in others:
        assert span.parent is not None
        parent = by_id[span.parent]
        assert parent.began <= span.began <= span.ended <= parent.ended
    assert len({span.trace for span in found}) == 1


def test_the_spans_of_each_round_are_a_tree(recorded_run: RecordingContent) -> None:
    rounds = [spans(recorded_run.events, number) for number in (1, 2)]
    for found in rounds:
        check_tree(found)
        assert found == spans(recorded_run.events, found[0].attributes["fedbus.round"])  # type: ignore[arg-type]
    assert rounds[0][0].trace != rounds[1][0].trace


def test_the_traceparent_of_every_event_refers_to_a_span_of_the_round() -> None:
    events = stream_of_round(update("al", TIMES), update("bo", TIMES)).events
    found = spans(events)
    check_tree(found)
    of_round = [stored.event for stored in events if stored.event.data.trace == f"{RUN}.1"]
    named = [str(event.traceparent).split("-") for event in of_round]
    assert {trace for _, trace, _, _ in named} == {found[0].trace}
    assert {id_ for _, _, id_, _ in named} <= {span.id for span in found}
    assert len(named) == 9


def test_a_repeated_event_has_the_same_traceparent() -> None:
    data = RoundStarted(run=RUN, round=1)
    assert new_event(data, source="one").traceparent == new_event(data, source="another").traceparent


def test_a_failed_round_has_the_reason_and_its_unfinished_tasks() -> None:
    stream = Stream()
    for data in (run_started(config(users=1)), labelled("al"), RoundStarted(run=RUN, round=1), planned(1, 1)):
        stream.add(data)
    stream.add(assigned("al"), after_s=1)
    stream.add(RoundFailed(run=RUN, round=1, reason="nobody came"), after_s=60)
    found = spans(stream.events)
    check_tree(found)
    assert [(span.name, span.failed) for span in found] == [
        *(("round", "nobody came"), ("planned", ""), ("task", ""), ("assigned", "")),
    ]
    assert found[2].attributes["fedbus.state"] == "assigned"
    assert [(span.ended - span.began).total_seconds() for span in found[::2]] == [61, 61]
