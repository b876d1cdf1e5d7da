"""Runs with the accuracy for each user, which Python and the dashboard must both compute from the same events."""

from __future__ import annotations

import json
import random
from collections.abc import Sequence
from typing import Any

from fedbus.agents.core.learning.evaluation import EvaluationDetails
from fedbus.agents.core.learning.scores import ClassScores
from fedbus.agents.core.rounds.task_labels import with_task_labels
from fedbus.agents.core.schemas.events import ModelEvaluated, ModelPublished
from fedbus.agents.core.schemas.results import Score, UpdateMetrics
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.values import Ref
from fedbus.runs.views.user_results import NoUserResultsError, user_results
from fedbus.runs.views.user_statistics import summary_of
from tests.support.builders import (
    ANY_REF,
    BASE_REF,
    RUN,
    Stream,
    assigned,
    config,
    labelled,
    ref_of,
    run_started,
    submitted,
)

CLASSES = 5
UNUSED = {"artifacts", "config_digest", "dataset", "details", "inputs_digest", "parent", "shard", "spec", "update"}
"""Fields of events that no view reads. The file is much smaller without them."""


PERSONAL = config().training.model_copy(update={"personal": ("head",)})
DITTO = config().training.model_copy(update={"ditto": 0.5})


def user_result_cases() -> list[dict[str, Any]]:
    """Return all cases."""
    return [
        _case("classes of the labels", a_run(23, seed=1).events, some_details(seed=2)),
        _case("a class without held-out examples", a_run(4, seed=3).events, some_details(seed=4, without=2)),
        _case("hostile users", a_run(12, seed=5, attackers=("u003", "u007")).events, some_details(seed=6)),
        _case("examples held back", a_run(11, seed=7, held_back=0.4).events, some_details(seed=8)),
        _case("many users with examples held back", a_run(90, seed=9, held_back=0.3, size=4).events, None),
        _case("few users measured twice", a_run(20, seed=10, held_back=0.3, selected=0.3).events, some_details(seed=8)),
        _case("personal parameters", a_run(5, seed=14, held_back=0.4, training=PERSONAL).events, some_details(seed=8)),
        _case(
            "personal models that events do not measure", a_run(2, seed=15, training=PERSONAL).events, some_details(8)
        ),
        _case("Ditto", a_run(2, seed=16, held_back=0.4, training=DITTO).events, some_details(seed=8)),
        _case("a quantity", a_run(2, seed=11, kind="regression").events, some_details(seed=12)),
        _case("no evaluation", a_run(2, seed=13).events[:3], None),
    ]


def _case(name: str, events: Sequence[Stored], details: EvaluationDetails | None) -> dict[str, Any]:
    try:
        results = user_results(events, details)
    except NoUserResultsError:
        users, summary = [], None
    else:
        columns = (results.users, results.before.tolist(), results.after.tolist())
        users = [list(row) for row in zip(*columns, strict=True)]
        summary = summary_of(results).model_dump(mode="json")
    return {
        "name": name,
        "events": [_shown(stored) for stored in events],
        "details": None if details is None else details.model_dump(mode="json"),
        "users": users,
        "summary": summary,
    }


def _shown(stored: Stored) -> dict[str, Any]:
    event = json.loads(stored.event.to_json())
    data = {name: value for name, value in event["data"].items() if name not in UNUSED}
    return {"type": event["type"], "data": data}


def some_details(seed: int, without: int | None = None) -> EvaluationDetails:
    """Return random accuracies by class. Class ``without`` has no held-out examples."""
    choose = random.Random(seed)
    both = [
        ClassScores(
            per_class=tuple(None if at == without else choose.random() for at in range(CLASSES)), confusion=((1,),)
        )
        for _ in range(2)
    ]
    return EvaluationDetails(classes=tuple(map(str, range(CLASSES))), base=both[0], updated=both[1])


def a_run(
    users: int, *, seed: int, size: int = 9, selected: float = 1.0, attackers: tuple[str, ...] = (), **settings: Any
) -> Stream:
    """Return a run of three rounds with random labels and predictions.

    Args:
        size: the number of examples of each user. Some have no label.
        selected: the probability that a user takes part in a round.
        settings: settings of the run.
    """
    choose, stream = random.Random(seed), Stream()
    started = run_started(config(rounds=3, users=users).model_copy(update=settings))
    started = started.model_copy(update={"attackers": attackers})
    stream.add(started)
    people = [
        labelled(f"u{index:03}", [choose.choice([None, *range(CLASSES)]) for _ in range(size)])
        for index in range(users)
    ]
    for data in choose.sample(people, users):
        stream.add(data)
    base: Ref = BASE_REF
    for number in range(1, 4):
        for data in people if settings.get("held_back") else ():
            if choose.random() >= selected:
                continue
            labels = with_task_labels(started, data).labels
            stream.add(assigned(data.user, round=number).model_copy(update={"labels": labels}))
            predictions = tuple(choose.randrange(CLASSES) for _ in range(size))
            metrics = UpdateMetrics(predictions=predictions, examples=1, mismatched_images=1, trained_images=1)
            stream.add(submitted(data.user, round=number, base=base).model_copy(update={"metrics": metrics}))
        base = ref_of(f"model {number}".encode())
        stream.add(
            ModelPublished(
                run=RUN, round=number, model=base, parent=ANY_REF, inputs_digest=ANY_REF.sha256, strategy="fedavg",
                updates=1, examples=1,
            )
        )  # fmt: skip
        score = Score(accuracy=0.5, loss=1.0)
        stream.add(
            ModelEvaluated(
                run=RUN, round=number, model=base.sha256, images=9, base=score, updated=score, details=ANY_REF
            )
        )
    return stream
