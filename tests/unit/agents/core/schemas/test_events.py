"""The declared events agree with docs/asyncapi.json, with released subjects, and with the permissions at the broker."""

from __future__ import annotations

import pytest

from fedbus.agents.core.schemas.__main__ import PATH, rendered
from fedbus.agents.core.schemas.events import EvaluationFailed
from fedbus.agents.core.schemas.run_dataset import RunDataset, UserShard
from fedbus.bus.broker.permissions import writable_subjects
from fedbus.bus.schemas.payload import live_messages, payloads, roles
from fedbus.bus.schemas.subjects import address, event_subject, valid_token
from fedbus.data.tables.schema import Scaling
from tests.support.builders import ANY_REF, subject_example

ADDRESSES = {
    "ev.{run}.run.started",
    "ev.{run}.images.labelled.{user}",
    "ev.{run}.round.started.{round}",
    "ev.{run}.round.planned.{round}",
    "ev.{run}.task.assigned.{round}.{user}",
    "ev.{run}.task.dropped.{round}.{user}",
    "ev.{run}.update.submitted.{round}.{user}",
    "ev.{run}.update.rejected.{round}.{user}.{attempt}",
    "ev.{run}.round.extended.{round}.{extension}",
    "ev.{run}.round.closed.{round}",
    "ev.{run}.round.failed.{round}",
    "ev.{run}.model.published.{round}",
    "ev.{run}.model.evaluated.{round}",
    "ev.{run}.run.finished",
    "progress.{run}.{round}.{user}",
    "hb.{role}.{id}",
}


def test_the_asyncapi_file_is_up_to_date() -> None:
    assert PATH.read_text() == rendered(), "run `python -m fedbus.agents.core.schemas`"


def test_the_subjects_of_released_events_are_unchanged() -> None:
    assert {address(message) for message in (*payloads(), *live_messages())} >= ADDRESSES


def test_the_subject_of_an_event_begins_with_its_run_and_type() -> None:
    for payload in payloads():
        example = subject_example(payload)
        parts = event_subject(example).split(".")
        assert parts[:4] == ["ev", example.run, *payload.TYPE.split(".")]
        assert len(parts) == 3 + len(payload.TOKENS)
        assert all(map(valid_token, parts))


def test_roles_publish_heartbeats_only_for_themselves_and_only_gateways_publish_progress() -> None:
    for role in roles():
        allowed = writable_subjects(role)
        assert [subject for subject in allowed if subject.startswith("hb.")] == [f"hb.{role}.>"]
        assert ("progress.>" in allowed) == (role == "gateway")


def test_a_dataset_without_scaling_keeps_its_old_digest() -> None:
    """The field is left out of the JSON, so that datasets of older versions keep their digests."""
    plain = RunDataset(classes=("a", "b"), users=(UserShard(user="al", shard=ANY_REF),), held_out=ANY_REF)
    assert plain.model_dump().keys() == {"classes", "users", "held_out", "truth"}
    before = '{"mean":[1.0],"deviation":[2.0]}'
    assert Scaling.model_validate_json(before).model_dump_json() == before


@pytest.mark.parametrize(
    ("reason", "lack"),
    [
        ("no scores: bern: it keeps its scores", "scores"),
        ("no scores of the base model: bern: it is away", "base_scores"),
        ("evaluate has returned no scores", None),
    ],
)
def test_the_stored_reason_of_a_failed_evaluation_tells_what_was_lacking(reason: str, lack: str | None) -> None:
    assert EvaluationFailed(run="r", round=1, model="0" * 64, reason=reason).lack == lack
