"""Replace the labeller's source of labels by a user's function."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass, field
from typing import Any

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.labels.labels import UserLabels
from fedbus.agents.core.learning.task_types import traits_of
from fedbus.agents.core.schemas.events import LABELLER, ImagesLabelled, RunStarted
from fedbus.agents.core.schemas.results import DroppedImage
from fedbus.agents.core.schemas.run_dataset import RunDataset, UserShard
from fedbus.agents.labeller import service
from fedbus.agents.labeller.providers import Provider
from fedbus.agents.labeller.settings import LabellerSettings
from fedbus.agents.runtime.heartbeats import report_delay
from fedbus.bus.client import Bus
from fedbus.bus.interface import EventBus
from fedbus.bus.schemas.values import MAX_SHORT_TEXT
from fedbus.bus.workers.consumer import BACKOFF_S
from fedbus.bus.workers.worker import Handler
from fedbus.data.user_dataset import decode_examples
from fedbus.own_agents.agent import OwnAgent, without_rivals
from fedbus.own_agents.calls import AgentFunction
from fedbus.own_agents.errors import AgentFunctionError, AgentResultError
from fedbus.own_agents.results import class_indices
from fedbus.own_agents.units import columns_of, in_original_units

Labels = Sequence[int | str | None] | NDArray[np.integer[Any]]
log = logging.getLogger(__name__)


@dataclass(frozen=True)
class UserExamples:
    """The examples of one user, which a ``Labeller`` gets.

    Attributes:
        run: Name of the run.
        user: Name of the user.
        classes: Names of the run's classes, in the order of their indices.
        examples: Images as uint8 [n, height, width, channels], rows as floats [n, columns] in their original units, or
            texts as int32 [n, tokens].
        columns: For a table, the names of the values in a row, such as ``age`` and ``job=nurse``.
    """

    run: str
    user: str
    classes: tuple[str, ...]
    examples: NDArray[Any] = field(repr=False)
    columns: tuple[str, ...] = ()


class Labeller(OwnAgent[UserExamples]):
    """An agent that labels each user's examples with your function. The built-in labeller must not run.

    Args:
        name: The name under which reports show it.
        label: Returns for each example the index or name of its class, or None to leave the example out.
    """

    _ROLE = LABELLER
    _RESULTS = (ImagesLabelled,)
    _inputs = (RunStarted,)

    def __init__(self, name: str, label: Callable[[UserExamples], Labels | Awaitable[Labels]]) -> None:
        super().__init__(name, label)

    async def _serve(self, function: AgentFunction[UserExamples], bus: Bus, stop: asyncio.Event) -> None:
        async with without_rivals(bus, LABELLER, self.name):
            labeller = _FunctionLabeller(bus, function, pauses_s=BACKOFF_S)
            await labeller.serve(bus, stop, permanent=(AgentFunctionError, AgentResultError))

    def _handler(self, function: AgentFunction[UserExamples], bus: EventBus) -> AbstractContextManager[Handler]:
        return contextlib.nullcontext(_FunctionLabeller(bus, function, pauses_s=()).label_run)


class _FunctionLabeller(service.Labeller):
    def __init__(self, bus: EventBus, function: AgentFunction[UserExamples], *, pauses_s: Iterable[float]) -> None:
        super().__init__(bus, LabellerSettings())
        self._function = function
        self._pauses_s = tuple(pauses_s)

    @contextlib.asynccontextmanager
    async def _provider(self, started: RunStarted, dataset: RunDataset) -> AsyncIterator[Provider]:
        async def label(user: UserShard) -> UserLabels:
            return await self._label_patiently(started.run, user, dataset)

        if traits_of(started.config.kind).named_classes:
            # Each user's labels are published at once, so that a kill costs only one call.
            yield Provider(label, users_at_once=1, own_name=self._function.agent)
            return
        log.warning("the run trains no classifier, so it keeps the labels of its data", extra={"run": started.run})
        async with super()._provider(started, dataset) as provider:
            yield provider

    async def _label_patiently(self, run: str, user: UserShard, dataset: RunDataset) -> UserLabels:
        """Retry each user apart. The worker counts attempts for the whole run, which a few flaky calls would use up."""
        for pause_s in self._pauses_s:
            try:
                return await self._label_user(run, user, dataset)
            except AgentFunctionError as error:
                report_delay(run, f"{error.message[:MAX_SHORT_TEXT]}; it tries again")
            await asyncio.sleep(pause_s)
        return await self._label_user(run, user, dataset)

    async def _label_user(self, run: str, user: UserShard, dataset: RunDataset) -> UserLabels:
        examples, _ = decode_examples(await self._bus.objects.get(user.examples), name=None)
        given = UserExamples(run, user.user, dataset.classes, in_original_units(examples, dataset), columns_of(dataset))
        result = await self._function(given, about=user.user)
        report_delay(run, "")
        try:
            labels = class_indices(result, dataset.classes, count=len(examples))
        except ValueError as error:
            raise AgentResultError(f"for {user.user}, {self._function.agent} returned {error}") from None
        dropped = [DroppedImage(index=index, reason="unknown") for index, label in enumerate(labels) if label is None]
        return UserLabels(tuple(labels), tuple(dropped))
