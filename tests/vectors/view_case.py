"""Build a run from events and live progress, and note its view along the way.

A case has a list of entries and several views. An entry is an event, ``{"sequence", "time", "event"}`` with only the
fields that a view reads, or ``{"progress"}``. A view is the expected JSON after the first ``after`` entries. ``left``
has the expected seconds that round and run still take at ``now``.
"""

from __future__ import annotations

import json
from dataclasses import dataclass, field
from datetime import UTC, timedelta
from typing import Any

from fedbus.agents.core.schemas.events import (
    ModelEvaluated,
    ModelPublished,
    Payload,
    Progress,
    RejectionCode,
    RoundClosed,
    RoundExtended,
    RoundStarted,
    UpdateRejected,
    UpdateSubmitted,
)
from fedbus.agents.core.schemas.results import Score
from fedbus.bus.schemas.envelope import Stored
from fedbus.runs.views.pace import time_left
from fedbus.runs.views.run import RunView
from tests.support.builders import (
    ANY_REF,
    BASE_REF,
    RUN,
    Stream,
    assigned,
    config,
    labelled,
    planned,
    run_started,
    submitted,
)
from tests.vectors.run_view_json import run_json

OTHER_REF = ANY_REF.model_copy(update={"sha256": "b" * 64, "name": "sha256-" + "b" * 64})
WEB, NATIVE = "onnxruntime-web 1.19.2 wasm, 1 thread", "onnxruntime-training native"


@dataclass
class Case:
    """Builds a test case, one entry after the other."""

    view: RunView
    stream: Stream = field(default_factory=Stream)
    entries: list[dict[str, Any]] = field(default_factory=list)
    views: list[dict[str, Any]] = field(default_factory=list)

    def add(self, data: Payload) -> Stored:
        """Add the next event, a quarter of a second after the previous one."""
        return self.put(self.stream.add(data, after_s=0.25))

    def put(self, stored: Stored) -> Stored:
        """Add a stored event. It can be a duplicate."""
        self.view.fold(stored)
        event = json.loads(stored.event.to_json())
        self.entries.append(
            {
                "sequence": stored.sequence,
                "time": stored.time.astimezone(UTC).isoformat().replace("+00:00", "Z"),
                "event": {"type": event["type"], "data": event["data"]},
            }
        )
        return stored

    def note(self, user: str, client: str = "tab-1", *, round: int = 1, **changes: Any) -> None:
        """Add live progress of a client."""
        progress = Progress(run=RUN, round=round, user=user, client=client, phase="train", images_seen=3)
        progress = progress.model_copy(update=changes)
        self.view.note(progress)
        self.entries.append({"progress": progress.model_dump(mode="json")})

    def look(self, *, after_s: float = 2.0) -> None:
        """Record the view after the entries so far, and the time that is left ``after_s`` seconds later."""
        entry = {"after": len(self.entries), "view": run_json(self.view)}
        if self.view.last_at is not None:
            now = self.view.last_at + timedelta(seconds=after_s)
            entry["left"] = {"now": now.timestamp(), **time_left(self.view, now)._asdict()}
        self.views.append(entry)

    def json(self, name: str) -> dict[str, Any]:
        """Return the case as it is written to the file."""
        self.look()
        return {"name": name, "run": self.view.run, "entries": self.entries, "views": self.views}


def update(user: str, client: str = "tab-1", engine: str = WEB, *, round: int = 1, **changes: Any) -> UpdateSubmitted:
    """Return a user's update from a client."""
    event = submitted(user, round=round)
    metrics = event.metrics.model_copy(update={"predict_s": 0.125, "train_s": 0.7})
    return event.model_copy(update={"client": client, "engine": engine, "metrics": metrics} | changes)


def rejection(user: str, attempt: str, code: RejectionCode, *, round: int = 1, reason: str = "why") -> UpdateRejected:
    """Return the rejection of an update or upload."""
    return UpdateRejected(run=RUN, round=round, user=user, attempt=attempt, code=code, reason=reason, client="tab-1")


def closed(through: int, *, round: int = 1, accepted: int = 2, missing: int = 0) -> RoundClosed:
    """Return the end of a round."""
    return RoundClosed(
        run=RUN, round=round, reason="quorum", accepted=accepted, missing=missing, rejected=0, through=through
    )


def published(round: int = 1) -> ModelPublished:
    """Return the event with a round's model."""
    return ModelPublished(
        run=RUN, round=round, model=OTHER_REF, parent=BASE_REF, inputs_digest=ANY_REF.sha256, strategy="fedavg",
        updates=2, examples=4,
    )  # fmt: skip


def evaluated(round: int, accuracy: float, loss: float = 1.25) -> ModelEvaluated:
    """Return the evaluation of a round's model."""
    return ModelEvaluated(
        run=RUN, round=round, model=ANY_REF.sha256, images=10, base=Score(accuracy=0.5, loss=1.5),
        updated=Score(accuracy=accuracy, loss=loss), details=ANY_REF,
    )  # fmt: skip


def extended(extension: int, *, round: int = 1) -> RoundExtended:
    """Return the extension of a round's deadline."""
    plan = planned(1, 1, deadline_s=60.0 * (extension + 1))
    return RoundExtended(run=RUN, round=round, extension=extension, deadline=plan.deadline)


def begun(*, users: int = 3, rounds: int = 2, plan: bool = True) -> Case:
    """Return a run whose users have labels. With `plan` it also has the tasks of its first round."""
    case = Case(RunView(RUN))
    case.add(run_started(config(rounds=rounds, users=users)))
    for index in range(users):
        case.add(labelled(f"u{index}"))
    if plan:
        plan_round(case, 1, users)
    return case


def plan_round(case: Case, number: int, users: int) -> None:
    """Add the start of a round, its plan and its tasks."""
    case.add(RoundStarted(run=RUN, round=number))
    case.add(planned(users, 2, round=number))
    for index in range(users):
        case.add(assigned(f"u{index}", round=number))
