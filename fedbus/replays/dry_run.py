"""Carry out the decisions of dispatcher and aggregator without any effect, for replays and ``fedbus verify``."""

from __future__ import annotations

import hashlib
import math
from datetime import UTC, datetime
from typing import Any

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.rounds.aggregation import RoundAggregation
from fedbus.agents.core.schemas.fits import FitProgress, FitResult, StudyEnd
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.agents.runtime.driver import Driver, bytes_of
from fedbus.bus import interface
from fedbus.bus.errors import FedbusError
from fedbus.bus.interface import JSON_TYPE, reference_to
from fedbus.bus.schemas.envelope import Event
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.values import Frozen, Ref
from fedbus.replays import earlier_rules
from fedbus.statistics.studies.results import StudyResult

_RELATIVE_TOLERANCE = 1e-9
_ABSOLUTE_TOLERANCE = 1e-12
_WORDING = frozenset({"method", "notes", "warnings", "reasons"})
"""Sentences vary between versions."""


class DryRun(Driver):
    """A driver that only collects its events, and stores nothing.

    Attributes:
        time: the time at which decisions are made. The caller sets it.
        events: the events that a real driver would have published.
        spec: the task settings of the last planned round.
        result: the result of the last solved fit or study.
    """

    def __init__(self, objects: interface.Objects, *, uses_broker: bool = False) -> None:
        super().__init__(objects, uses_broker=uses_broker)
        self.time = datetime.min.replace(tzinfo=UTC)
        self.events: list[Payload] = []
        self.spec: TaskSpec | None = None
        self.result: Frozen | None = None

    async def last_event(self, aggregation: RoundAggregation) -> Payload | str | None:
        """Aggregate a round, after clearing ``events``.

        Return the event with the aggregator's decision, or a text with the error that prevents a decision. Return None
        if there is nothing to decide.
        """
        self.events = []
        try:
            if not aggregation.is_over:
                # Check the base model's size first, because a malformed ``round.planned`` could exhaust the memory.
                await self.objects.expect(aggregation.require_planned().base_model)
            if await self.aggregate(aggregation):
                return self.events[-1]
        except FedbusError as error:
            return error.message
        return None if aggregation.waits_for is None else aggregation.waits_for.message

    def now(self) -> datetime:
        """Return ``time``."""
        return self.time

    async def publish(self, data: Payload, cause: Event | None) -> None:
        """Append an event to ``events``."""
        self.events.append(data)

    async def store_spec(self, spec: TaskSpec) -> Ref:
        """Keep the settings in ``spec``, and return the reference that they would have."""
        self.spec = spec
        return _reference(memoryview(spec.model_dump_json().encode()), JSON_TYPE)

    async def store_result(self, result: Frozen, bucket: str) -> Ref:
        """Keep a fit's result in ``result``, and return the reference that it would have."""
        self.result = result
        return _reference(memoryview(result.model_dump_json().encode()), JSON_TYPE)

    async def agrees_with(self, recorded: FitProgress | None, made: FitProgress | None) -> bool:
        """Return whether the recorded progress of a fit equals the progress that this driver has just ``made``.

        Until the fit has converged, its progress is the number of sums that the next round needs. After that, only the
        numbers in the two results are compared, and not the digests of their JSON.
        """
        if not (recorded and made and made.any_result):
            return recorded == made
        try:
            if recorded.result and isinstance(self.result, FitResult):
                result = FitResult.model_validate_json(await self.objects.get(recorded.result))
                return result.numbers() == self.result.numbers()
            if recorded.study and isinstance(self.result, StudyResult):
                return await self._agrees_with_study(recorded.study, self.result)
        except FedbusError, ValueError:
            return False
        return recorded == made

    async def _agrees_with_study(self, recorded: StudyEnd, made: StudyResult) -> bool:
        result = StudyResult.model_validate_json(await self.objects.get(recorded.result))
        made = earlier_rules.with_recorded_refusals(made, result)
        if recorded.whole:
            whole = StudyResult.model_validate_json(await self.objects.get(recorded.whole))
            if not have_same_numbers(whole, made):
                return False
        if recorded.whole or not result.names_version:
            made = earlier_rules.in_first_format(made)
        counts = len(made.results), len(made.refused)
        return have_same_numbers(result, made) and (recorded.analyses, recorded.refused) == counts

    async def store(self, content: NDArray[np.float32] | bytes, media_type: str, bucket: str) -> Ref:
        """Return the reference that a model or a server state would have."""
        return await self._compute(_reference, bytes_of(content), media_type)


def _reference(data: memoryview, media_type: str) -> Ref:
    return reference_to(hashlib.sha256(data).hexdigest(), data.nbytes, media_type)


def have_same_numbers(recorded: StudyResult, computed: StudyResult) -> bool:
    """Return whether two results of a study agree in everything but their sentences.

    Its model is compared bit for bit. The result also needs exp and log, whose last digits vary between machines.
    """
    return _agree(recorded.model_dump(mode="json"), computed.model_dump(mode="json"))


def _agree(first: Any, second: Any) -> bool:
    match first, second:
        case dict(), dict():
            keys = (first.keys() | second.keys()) - _WORDING
            return all(_agree(first.get(key), second.get(key)) for key in keys)
        case list(), list():
            return len(first) == len(second) and all(map(_agree, first, second, strict=True))
        case float(), float():
            return math.isclose(first, second, rel_tol=_RELATIVE_TOLERANCE, abs_tol=_ABSOLUTE_TOLERANCE)
    return bool(first == second)
