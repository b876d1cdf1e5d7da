"""Create events of runs that never took place, and recordings of them for the dashboard."""

from __future__ import annotations

import gzip
import json
from typing import Any

from fedbus.agents.core.schemas.events import ModelPublished, RoundClosed, RoundStarted, RunFinished, UpdateRejected
from fedbus.agents.core.schemas.results import UpdateMetrics
from fedbus.agents.core.schemas.run_config import LabellingSpec
from fedbus.bus.recording.lines import lines_before_objects, object_line
from fedbus.bus.schemas.values import Ref
from tests.support.builders import ANY_REF, RUN, Stream, assigned, config, labelled, planned, run_started, submitted
from tests.unit.reports.runs import evaluated, model_of

SLOW, SLOWEST, REFUSED = 3, "user-004", "user-002"
"""The slow round, the user that it waits for, and the user whose first update in this round is rejected."""


def user(index: int) -> str:
    return f"user-{index:03}"


def a_run(
    *, users: int = 12, rounds: int = 4, finished: bool = True, ditto: float = 0.0, new_head: bool = False
) -> tuple[Stream, dict[str, Any]]:
    """Return the events of a run with one slow round, and the details of its evaluations by digest."""
    stream = Stream()
    details: dict[str, Any] = {}
    plain = config(rounds=rounds, users=users)
    if new_head:
        plain = plain.model_copy(update={"labelling": LabellingSpec(provider="recorded")})
    settings = plain.model_copy(update={"training": plain.training.model_copy(update={"ditto": ditto})})
    stream.add(run_started(settings).model_copy(update={"new_head": new_head}))
    for index in range(users):
        stream.add(labelled(user(index)), after_s=0.01)
    event, event_details = evaluated(0, 0.6)
    stream.add(event, after_s=0.1)
    details |= event_details
    for number in range(1, rounds + 1):
        parent = model_of(number - 1)
        stream.add(RoundStarted(run=RUN, round=number), after_s=0.1)
        stream.add(planned(users, users, round=number).model_copy(update={"base_model": parent}), after_s=0.2)
        for index in range(users):
            stream.add(assigned(user(index), round=number))
        order = sorted(range(users), key=lambda index: number == SLOW and user(index) == SLOWEST)
        for index in order:
            client = f"tab-{1 + index % 2}"
            waits = number == SLOW and user(index) == SLOWEST
            if number == SLOW and user(index) == REFUSED:
                rejected = UpdateRejected(
                    run=RUN, round=number, user=REFUSED, attempt="lease-1", code="nonfinite",
                    reason="the update has a value that is not a number", client="tab-2",
                )  # fmt: skip
                stream.add(rejected, after_s=0.1)
            metrics = UpdateMetrics(
                predictions=(0, 0), examples=2, mismatched_images=2, trained_images=14,
                losses=(2.0, 1.0) if waits else (2.0, 1.0, 0.5), predict_s=0.05, train_s=0.1,
            )  # fmt: skip
            update = submitted(user(index), round=number, base=parent)
            changes = {"client": client, "engine": "onnxruntime-web 1.31.1 wasm, 1 thread", "metrics": metrics}
            stream.add(update.model_copy(update=changes), after_s=9.0 if waits else 0.1)
        through = stream.events[-1].sequence
        stream.add(
            RoundClosed(run=RUN, round=number, reason="all", accepted=users, missing=0, rejected=0, through=through)
        )
        stream.add(
            ModelPublished(
                run=RUN, round=number, model=model_of(number), parent=parent, inputs_digest=ANY_REF.sha256,
                strategy="fedavg", updates=users, examples=2 * users,
            ),
            after_s=0.1,
        )  # fmt: skip
        event, event_details = evaluated(number, 0.6 + 0.05 * number)
        stream.add(event, after_s=0.2)
        details |= event_details
    if finished:
        stream.add(RunFinished(run=RUN, status="completed", rounds=rounds, final_model=model_of(rounds)), after_s=0.1)
    return stream, details


def recording_of(stream: Stream, details: dict[str, Any], name: str = RUN) -> bytes:
    """Return a recording file of the run, renamed to ``name``."""
    objects = []
    for digest, content in details.items():
        data = json.dumps(content, separators=(",", ":")).encode()
        objects.append(object_line(Ref(name=f"sha256-{digest}", size=len(data), sha256=digest), data))
    lines = b"".join((*lines_before_objects(RUN, "view", stream.events, len(objects)), *objects))
    return gzip.compress(lines.replace(f'"run":"{RUN}"'.encode(), f'"run":"{name}"'.encode()))
