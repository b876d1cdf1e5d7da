"""Replay a recorded run: let each agent's replay check every event, and collect the differences."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from contextlib import suppress

from pydantic import ValidationError

from fedbus.agents.core.schemas.events import ModelPublished, RoundFailed, RunStarted
from fedbus.agents.core.schemas.fits import FitResult
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.core.strategies.registry import create_strategy
from fedbus.agents.runtime.driver import without_waiting
from fedbus.agents.runtime.retention import first_kept_round
from fedbus.bus.errors import FedbusError, MalformedRecordingError
from fedbus.bus.memory.objects import MemoryObjects
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.problems import describe_error
from fedbus.replays.dispatching import DispatcherReplay
from fedbus.replays.evaluations import EvaluatorReplay, HeldOut
from fedbus.replays.gateway import GatewayReplay
from fedbus.replays.helpers import replay_helpers
from fedbus.replays.labelling import LabellerReplay
from fedbus.replays.outcome import ROLES, Replay, Role
from fedbus.replays.pooling import PoolingReplay
from fedbus.replays.recorded import Objects, find_object, recorded_start
from fedbus.replays.rounds import LOST_OBJECT_CODES, AggregatorReplay
from fedbus.runs.fit_result import result_in
from fedbus.statistics.studies.results import StudyResult


def _needs_strategy(stored: Stored) -> bool:
    """Return whether a replay of this event runs the aggregation strategy.

    Failures without a code, and those caused by missing or damaged objects, are replayed without it.
    """
    data = stored.event.data
    failed = isinstance(data, RoundFailed) and data.code is not None and data.code not in LOST_OBJECT_CODES
    return failed or isinstance(data, ModelPublished)


def replay_run(
    events: Sequence[Stored],
    objects: Objects,
    *,
    roles: Collection[Role] = ROLES,
    held_out: HeldOut | None = None,
    has_updates: bool = True,
) -> Replay:
    """Replay the recorded events of the given agents.

    Args:
        events: the events of one run, in stream order.
        objects: bytes by SHA-256. They must include the dataset. A missing model or update counts as a difference.
        roles: agents whose events are replayed.
        held_out: function that evaluates a model, for the evaluator. Without it, the recorded scores are only checked
            against the recorded confusion matrices.
        has_updates: set it to false if ``objects`` lacks the updates. Models are then not computed again, and what
            depends on the bytes of an update is not checked.

    Raises:
        ObjectMissingError: the recording lacks the run's start or its dataset.
        MalformedRecordingError: the dataset is malformed.
        UnknownStrategyError: the run's aggregation strategy is not installed.
        StrategySettingsError: the installed strategy rejects the run's settings.
    """
    started = recorded_start(events)
    if {"dispatcher", "aggregator"} & set(roles) and any(map(_needs_strategy, events)):
        # This only raises an error early if the strategy is not installed, or rejects its settings.
        create_strategy(started.config.strategy, started.config.strategy_settings)
    try:
        dataset = RunDataset.model_validate_json(find_object(objects, started.dataset))
    except ValidationError as error:
        raise MalformedRecordingError(
            f"the run's dataset is malformed: {describe_error(error)}", hint="record the run again"
        ) from None
    checks: dict[Role, Callable[[Stored, Replay], object]] = {
        "labeller": LabellerReplay(started, dataset, objects).check,
        "dispatcher": DispatcherReplay(started, objects).check,
        "gateway": GatewayReplay(dataset, objects, has_updates=has_updates).check,
        "aggregator": AggregatorReplay(started, objects, has_updates=has_updates).check,
        "evaluator": EvaluatorReplay(started, dataset, objects, held_out).check,
    }
    if started.config.sites:
        # Sites score each model on their own data, so the evaluator only pools their scores. That check is a
        # coroutine, but it never waits with objects in memory, and so needs no event loop.
        pooling = PoolingReplay(started, dataset.classes, MemoryObjects(dict(objects)))
        checks["evaluator"] = lambda stored, outcome: without_waiting(pooling.check(stored, outcome))
    # A run without a last round deletes the objects of old rounds. It has all of them only from ``first_round`` on.
    outcome = Replay(started.run, first_round=first_kept_round(started, events))
    for stored in events:
        for role, check in checks.items():
            if role in roles:
                check(stored, outcome)
    if "helper" in roles:
        replay_helpers(started, events, outcome)
    outcome.warnings = _recorded_warnings(started, events, objects)
    return outcome


def _recorded_warnings(started: RunStarted, events: Sequence[Stored], objects: Objects) -> tuple[str, ...]:
    if ref := result_in(events):
        kind = StudyResult if started.config.is_study else FitResult
        # The aggregator's replay reports a result that is missing or damaged.
        with suppress(FedbusError, ValidationError):
            return tuple(kind.model_validate_json(find_object(objects, ref)).warnings)
    return ()
