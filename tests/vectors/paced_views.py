"""Runs with waits and outages, whose estimates Python and the dashboard must agree on."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from fedbus.agents.core.schemas.events import RoundStarted
from fedbus.runs.views.run import RunView
from tests.support.builders import RUN, assigned, config, planned, run_started
from tests.vectors.view_case import Case, closed, published, update

ROUNDS = 10


def paced(gaps: Sequence[float], *, users: int, planning_s: float = 0.0, closing_s: float = 0.0) -> Case:
    """Send the updates of round 1 after these seconds each, from one client that computes for a second."""
    case = Case(RunView(RUN))
    case.add(run_started(config(rounds=ROUNDS, users=users)))
    case.add(RoundStarted(run=RUN, round=1))
    case.put(case.stream.add(planned(users, users, deadline_s=7200.0), after_s=planning_s))
    for index, gap in enumerate(gaps):
        case.put(case.stream.add(assigned(f"u{index}"), after_s=0))
        data = update(f"u{index}")
        metrics = data.metrics.model_copy(update={"predict_s": 0.0, "train_s": 1.0})
        case.put(case.stream.add(data.model_copy(update={"metrics": metrics}), after_s=gap))
    if len(gaps) == users:
        case.put(case.stream.add(closed(case.view.sequence, accepted=users), after_s=closing_s))
        case.put(case.stream.add(published(), after_s=0))
    return case


def paced_cases() -> list[dict[str, Any]]:
    """Return the cases for the file of views."""
    late = paced([1, 1], users=2, planning_s=40, closing_s=40)
    late.look(after_s=600)
    return [
        paced([4], users=100).json("a late first client"),
        paced([20, 20, 90, 20, 20], users=100).json("slow uploads and an outage"),
        late.json("a late plan and a late model"),
    ]
