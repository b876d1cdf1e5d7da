"""Carry out a run with visitors in this process, with the rules of the agents and the native engine."""

from __future__ import annotations

import time
from collections.abc import Sequence
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.encodings import encode_update, update_norm
from fedbus.agents.core.learning.task import TaskInputs, TaskResult, encode_upload, run_task
from fedbus.agents.core.learning.task_types import open_task_type
from fedbus.agents.core.rounds.aggregation import RunAggregation
from fedbus.agents.core.rounds.run_state import RunState
from fedbus.agents.core.schemas.events import RoundStarted, TaskAssigned, UpdateSubmitted
from fedbus.agents.core.schemas.results import UpdateMetrics
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.agents.evaluator.scoring import HeldOutScorer
from fedbus.agents.runtime.driver import Driver
from fedbus.agents.runtime.engines import choose, open_remembering
from fedbus.api.run_settings import request_of
from fedbus.artifacts.manifest import artifact_paths, load_manifest
from fedbus.bus.memory.bus import MemoryBus
from fedbus.bus.memory.log import EventLog
from fedbus.bus.memory.objects import MemoryObjects
from fedbus.bus.schemas.envelope import Event, Stored, new_event
from fedbus.bus.schemas.payload import Payload
from fedbus.preparing.preparer import RunPreparer
from fedbus.requests.resolving import PreparedRun
from fedbus.starting.begin import start_run

PLACES = 5
Labelled = tuple[NDArray[Any], NDArray[np.int64]]
"""Examples and their classes."""


def prepared(artifacts: Path, **settings: Any) -> PreparedRun:
    """Return the run of ``fedbus run start --visitors 5``."""
    return RunPreparer().prepare(replace(request_of({"visitors": PLACES, **settings}, None, artifacts), is_live=True))


class Crowd(Driver):
    """Visitors who each send one update, and leave."""

    def __init__(self, artifacts: Path, held_out: Labelled) -> None:
        super().__init__(MemoryObjects())
        self._artifacts = artifacts
        manifest = load_manifest(artifacts, verify=False)
        self._kind = open_task_type(manifest.kind, manifest.model)
        choice = choose(offered=manifest.engines)
        self._engine = open_remembering(manifest, artifact_paths(manifest, artifacts), choice=choice)
        self._scorer = HeldOutScorer(self._engine, self._kind, *held_out, classes=manifest.model.classes)
        self._truth = held_out[1]

    def now(self) -> datetime:
        """Return the real time."""
        return datetime.now(UTC)

    async def publish(self, data: Payload, cause: Event | None = None) -> None:
        """Apply an event to the rules."""
        self._events.append(data)
        stored = Stored(len(self._events), self.now(), new_event(data, source="bench"))
        self._plan_state.fold(stored)
        self._rounds.fold(stored)

    async def accuracy(self, weights: bytes) -> float:
        """Return the share of the held-out examples that a model gets right."""
        outputs = await self._scorer.outputs(np.frombuffer(weights, np.float32).copy())
        return float((outputs.argmax(1) == self._truth).mean())

    async def teach(self, visitors: Sequence[Labelled], *, has_enemy: bool = False, **settings: Any) -> list[bytes]:
        """Return the base model and that of each round.

        With ``has_enemy``, one visitor of each round claims the most examples. It sends ``hostile_update``.
        """
        bus = MemoryBus(EventLog(self.now), MemoryObjects())
        self.objects = bus.objects
        run = prepared(self._artifacts, **settings)
        started = await start_run(bus, "bench", run.config, run.sources)
        self._plan_state = RunState(started)
        self._rounds = RunAggregation(started)
        self._events = list[Payload]()
        await self.publish(RoundStarted(run="bench", round=1))
        models = [await self.objects.get(started.base_model)]
        waiting = iter(visitors)
        for number in range(1, len(visitors) // PLACES + 1):
            while await self.dispatch(self._plan_state):
                pass
            for place, task in enumerate(self._events[-PLACES:]):
                assert isinstance(task, TaskAssigned)
                await self._visit(task, next(waiting), models[-1], is_enemy=has_enemy and place == 0)
            while await self.aggregate(self._rounds.round(number)):
                pass
            models.append(await self.objects.get(self._plan_state.newest_model(number + 1)))
        return models

    def hostile_update(self, task: TaskAssigned, spec: TaskSpec, honest: TaskResult) -> bytes:
        """Return the opposite of an honest update, with the largest values that the gateway accepts."""
        largest = self._rounds.round(task.round).require_planned().largest_value or 0
        opposite = honest.delta / (np.abs(honest.delta).max() or np.float32(1)) * np.float32(-largest)
        return encode_update(opposite, spec.encoding)

    async def _visit(self, task: TaskAssigned, own: Labelled, model: bytes, *, is_enemy: bool) -> None:
        spec = TaskSpec.model_validate_json(await self.objects.get(task.spec))
        labelled = task.model_copy(update={"labels": tuple(own[1].tolist())})
        inputs = TaskInputs(labelled, spec, own[0], np.frombuffer(model, np.float32).copy())
        result = run_task(inputs, self._kind, self._engine, lambda _: None, time.monotonic)
        data = self.hostile_update(task, spec, result) if is_enemy else encode_upload(result, spec.encoding)
        count = self._rounds.started.config.images_per_user if is_enemy else len(own[1])
        update = UpdateSubmitted(
            run=task.run,
            round=task.round,
            user=task.user,
            client=task.user,
            engine="native",
            base_model=spec.base_model.sha256,
            update=await self.objects.put(data),
            encoding=spec.encoding,
            norm=None if spec.sums else update_norm(data, spec.encoding, spec.values),
            metrics=UpdateMetrics(
                predictions=(), examples=count, mismatched_images=0, trained_images=0, own_examples=True
            ),
        )
        await self.publish(update)


def in_groups(examples: Labelled, size: int) -> list[Labelled]:
    """Give each visitor this many of the examples."""
    return [
        (examples[0][first : first + size], examples[1][first : first + size])
        for first in range(0, len(examples[1]), size)
    ]
