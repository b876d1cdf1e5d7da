"""Judge a labeller or evaluator that sends no heartbeats, such as a plain NATS client, by its results."""

from __future__ import annotations

import re
from itertools import pairwise
from statistics import median_low

from fedbus.agents.core.schemas.events import EVALUATOR, LABELLER, ModelEvaluated, ModelPublished, RunStarted
from fedbus.agents.core.schemas.run_config import OWN_LABELLER
from fedbus.bus.client import Bus
from fedbus.bus.interface import find_data
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.subjects import events_of_type, filter_of
from fedbus.runs.views.own_labeller import own_labeller_of
from fedbus.runs.views.run import RunView
from fedbus.status.liveness import Liveness
from fedbus.status.needs import REPLACEABLE, awaited

LEAST_PATIENCE_S = 10.0
"""Seconds that a result may always take. With this, a fast program that has ended is still named within 15 seconds."""
SLOWER = 3
"""How many times as long as usual a result may take."""


async def last_foreign_result(bus: Bus, role: str) -> Stored | None:
    """Return the role's newest result in any run, unless it comes from a process that would send heartbeats."""
    if role not in REPLACEABLE:
        return None
    result = await bus.newest(events_of_type(REPLACEABLE[role].TYPE))
    if result is None or re.fullmatch(rf"fedbus/{role}/\d+", result.event.source):
        return None
    return result


async def is_overdue(bus: Bus, liveness: Liveness, view: RunView, role: str, last: Stored) -> bool:
    """Return whether the run has waited much longer than usual for the result that follows ``last``."""
    if role not in awaited(view):
        return False
    if isinstance(last.event.data, ModelEvaluated):
        usual_s = await _evaluation_s(bus, last, last.event.data)
        needed_since = view.last_at
    else:
        usual_s = _labelling_s(view)
        needed_since = view.started_at
    waited_s = min(liveness.seconds_since(last.time), liveness.seconds_since(needed_since))
    return waited_s > max(LEAST_PATIENCE_S, SLOWER * usual_s)


def _labelling_s(view: RunView) -> float:
    """Return the usual seconds for the labels of one user. The median ignores an earlier outage."""
    assert view.started_at is not None
    times = [view.started_at, *view.labelled.values()]
    gaps = [(later - earlier).total_seconds() for earlier, later in pairwise(times)]
    return median_low(gaps) if gaps else 0.0


async def _evaluation_s(bus: Bus, stored: Stored, evaluated: ModelEvaluated) -> float:
    """Return the seconds from a model to its evaluation."""
    if evaluated.round == 0:
        model = await bus.find(filter_of(RunStarted, run=evaluated.run))
    else:
        model = await bus.find(filter_of(ModelPublished, run=evaluated.run, round=str(evaluated.round)))
    return (stored.time - model.time).total_seconds() if model else 0.0


async def own_agent_of(bus: Bus, view: RunView, role: str) -> str:
    """Return the own agent that a run depends on in this role, such as "evaluator dusk", or an empty text."""
    assert view.started is not None
    if role == EVALUATOR:
        evaluated = await find_data(bus, ModelEvaluated, run=view.run, round=0)
        if evaluated and evaluated.evaluator:
            return f"evaluator {evaluated.evaluator}"
    if role == LABELLER:
        if name := own_labeller_of(view.labels):
            return f"labeller {name}"
        if view.started.config.labelling.provider == OWN_LABELLER:
            return "own labeller"
    return ""
