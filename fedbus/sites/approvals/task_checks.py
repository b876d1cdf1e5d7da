"""Derive the settings of a task from the approved start of its run, and refuse a task that departs from them."""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence

from fedbus.agents.core.privacy.accounting import terms_of
from fedbus.agents.core.rounds.task_specs import learning_rate_of, round_spec
from fedbus.agents.core.rounds.user_selection import round_since_origin
from fedbus.agents.core.schemas.events import RunStarted
from fedbus.agents.core.schemas.protection import Statement
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.agents.core.views.contents import contents_of
from fedbus.sites.learner import SiteProblemError

_FREE_IN_A_ROUND = ("control", "sums", "protection", "learning_rate")
"""Fields of a task's settings that are not compared for equality, because they follow from earlier rounds or have a
check of their own."""
_ROUNDING = 1e-6
"""Relative difference that two machines may have in a computed setting."""


def check_task(
    started: RunStarted, number: int, spec: TaskSpec, helpers: Sequence[Statement], *, has_state: bool
) -> None:
    """Raise SiteProblemError if the task of a round departs from the run. ``helpers`` have promised for that run."""
    check_round(started, number)
    departures = [*_task_departures(started, number, spec, has_state=has_state), *_mask_departures(started, helpers)]
    if departures:
        raise _unapproved(f"the task of round {number} differs from the study in: {', '.join(departures)}")


def most_models(started: RunStarted) -> int:
    """Return the number of models whose scores an approval covers. The base model is scored too."""
    return started.config.rounds + 1


def _unapproved(message: str) -> SiteProblemError:
    return SiteProblemError("unapproved", message, hint="ask the coordinator why, and whether your versions differ")


def check_round(started: RunStarted, number: int) -> None:
    """Raise SiteProblemError unless the approved run has this round."""
    if number > started.config.rounds:
        raise _unapproved(f"the coordinator asks for round {number}, and the study has {started.config.rounds}")


def _task_departures(started: RunStarted, number: int, spec: TaskSpec, *, has_state: bool) -> Iterator[str]:
    """Yield the names of the task's settings that do not follow from the approved start of the run."""
    # A run that continues another one also continues the decay of its learning rate.
    rate = learning_rate_of(started.config, round_since_origin(started, number))
    expected = round_spec(started, number, spec.base_model, rate)
    for name in TaskSpec.model_fields:
        if name not in _FREE_IN_A_ROUND and getattr(spec, name) != getattr(expected, name):
            yield name
    if not math.isclose(spec.learning_rate, rate, rel_tol=_ROUNDING):
        yield "learning_rate"
    # Only a strategy with control variates, such as SCAFFOLD, sends a state with its tasks.
    if (spec.control or has_state) and not expected.has_control:
        yield "state"
    if spec.sums and not started.config.sends_sums:
        yield "sums"


def _mask_departures(started: RunStarted, helpers: Sequence[Statement]) -> Iterator[str]:
    """Yield the settings of secure aggregation in which the helpers promise less than the approved run does."""
    if {statement.helper for statement in helpers} != set(contents_of(started).helpers):
        yield "helpers"
    elif helpers:
        terms = terms_of(started.config)
        # All helpers promise the same.
        promised = helpers[0]
        if promised.min_users < terms.min_users:
            yield "min_users"
        # Taking part in more sums weakens the privacy as less noise does, so both are reported as "noise".
        if promised.noise < terms.noise * (1 - _ROUNDING) or promised.max_participations > terms.max_participations:
            yield "noise"
