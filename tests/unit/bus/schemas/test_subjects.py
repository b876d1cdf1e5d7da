"""Subjects of the dead-letter queue, and which subjects match a filter."""

from __future__ import annotations

import itertools

import pytest

from fedbus.agents.core.schemas.events import TaskAssigned
from fedbus.bus.errors import MalformedSubjectError
from fedbus.bus.schemas.subjects import (
    UNKNOWN_SENDER,
    DlqSubject,
    covers,
    dlq_filter,
    filter_of,
    matches,
    parse_dlq_subject,
    sender_of,
)


@pytest.mark.parametrize(
    "dlq_subject",
    [
        DlqSubject("malformed", "", 1),
        DlqSubject("given_up", "evaluator", 12),
        DlqSubject("retry", "evaluator", 12),
        DlqSubject("handled", "a_b-c", 2**62),
    ],
)
def test_a_dlq_subject_can_be_parsed_and_matches_its_filter(dlq_subject: DlqSubject) -> None:
    assert parse_dlq_subject(str(dlq_subject)) == dlq_subject
    assert matches(dlq_filter(dlq_subject.kind), str(dlq_subject))
    assert dlq_subject.kind == "malformed" or not matches(dlq_filter(dlq_subject.kind, "other"), str(dlq_subject))


@pytest.mark.parametrize("subject", ["dlq", "dlq.0", "dlq.x", "dlq.given_up.evaluator", "dlq.lost.evaluator.1", "ev.1"])
def test_other_subjects_are_not_dlq_subjects(subject: str) -> None:
    assert parse_dlq_subject(subject) is None


@pytest.mark.parametrize(
    ("filter_", "subject", "expected"),
    [
        ("ev.*.run.started", "ev.shop.run.started", True),
        ("ev.*.run.started", "ev.shop.run.finished", False),
        ("ev.*.run.started", "ev.shop.run.started.1", False),
        ("ev.>", "ev.shop", True),
        ("ev.>", "ev", False),
        (">", "ev", True),
        ("ev.shop.*", "ev.shop", False),
    ],
)
def test_filters_match_by_the_rules_of_nats(filter_: str, subject: str, expected: bool) -> None:
    assert matches(filter_, subject) is expected


def test_a_filter_covers_another_if_it_matches_all_its_subjects() -> None:
    subjects = [".".join(tokens) for length in range(1, 5) for tokens in itertools.product("abc", repeat=length)]
    filters = [">", "*", "a", "a.>", "a.*", "a.b", "*.b", "*.>", "a.*.>", "a.b.*", "b.>"]
    matched = {filter_: {subject for subject in subjects if matches(filter_, subject)} for filter_ in filters}
    for wide, narrow in itertools.product(filters, repeat=2):
        assert covers(wide, narrow) == (matched[wide] >= matched[narrow]), (wide, narrow)


def test_a_filter_has_wildcards_for_the_tokens_that_it_leaves_open() -> None:
    assert filter_of(TaskAssigned) == "ev.*.task.assigned.>"
    assert filter_of(TaskAssigned, run="a", user="b") == "ev.a.task.assigned.*.b"
    with pytest.raises(MalformedSubjectError):
        filter_of(TaskAssigned, run="a.b")


def test_malformed_messages_are_attributed_only_to_declared_types() -> None:
    subjects = ["ev.a.run.started", "ev.b.task.assigned.1.c", "ev.a.run.invented", "ev.a.run", "dlq.a.run.started"]
    assert [*map(sender_of, subjects)] == ["run-started", "task-assigned", *[UNKNOWN_SENDER] * 3]
