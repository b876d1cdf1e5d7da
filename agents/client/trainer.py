"""Turn a task into an upload.

Longer tasks are trained in a thread, so that the connection to the gateway stays alive meanwhile.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import math
import threading
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from dataclasses import replace
from typing import NamedTuple, Protocol

import numpy as np
from pydantic import BaseModel, ValidationError

from fedbus.agents.client.objects import ClientObjects
from fedbus.agents.core.learning.encodings import decode_control, decode_state
from fedbus.agents.core.learning.example_counts import account
from fedbus.agents.core.learning.features import RememberedFeatures
from fedbus.agents.core.learning.local_method import NO_VECTORS, UserVectors, personal_parameters
from fedbus.agents.core.learning.task import TaskInputs, TaskProgress, TaskResult, run_task
from fedbus.agents.core.learning.task_types import check_task_type, open_task_type
from fedbus.agents.core.privacy.client_rules import ClientPolicy, check_task
from fedbus.agents.core.privacy.client_uploads import RoundUploads, TaskUpload, uploads_for
from fedbus.agents.core.privacy.seals import StatementError
from fedbus.agents.core.schemas.events import TaskAssigned
from fedbus.agents.core.schemas.results import Platform, UpdateMetrics
from fedbus.agents.core.schemas.run_dataset import on_server
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.agents.runtime.engines import choose, open_remembering
from fedbus.artifacts.errors import EngineError
from fedbus.artifacts.manifest import ArtifactManifest
from fedbus.bus.errors import FedbusError
from fedbus.bus.process.tasks import gather_or_cancel
from fedbus.bus.schemas.problems import describe_error

PLATFORM: Platform = "native"
_FLOAT32_BYTES = 4
INLINE_S = 0.01
"""Seconds. A task that is expected to take less is trained without a thread, which saves the time to hand it over. The
connection can wait that long."""
log = logging.getLogger(__name__)
Progress = Callable[[TaskProgress], None]


class MalformedObjectError(FedbusError):
    """An object that a task refers to is not valid JSON of the expected kind.

    The client returns the task. Check which program published the run or plan.
    """

    code = "malformed_object"


class TaskGivenUpError(FedbusError):
    """The gateway revoked the task while the client worked on it. Nothing to do."""

    code = "task_given_up"


class TaskTrainer(Protocol):
    """Interface of a trainer, which trains one task at a time."""

    @property
    def engine(self) -> str:
        """Name of the engine, which the client reports to the gateway."""

    def keep(self, data: bytes) -> None:
        """Keep an object that the gateway sent for the next tasks."""

    async def prepare(self, task: TaskAssigned) -> None:
        """Download the objects of a task before its turn."""

    async def run(self, task: TaskAssigned, progress: Progress) -> TaskUpload:
        """Train a task, and call ``progress`` meanwhile.

        Raises:
            TaskGivenUpError: the task was revoked.
            ProtectionRefusedError, StatementError: the client does not take part in the task's run.
            FedbusError: the task cannot be trained. The gateway gets the message.
        """


class _BaseTrainer(ABC):
    """The part of both trainers that gets objects from the gateway, and follows the rules of protected runs."""

    def __init__(self, objects: ClientObjects, *, policy: ClientPolicy | None = None) -> None:
        self._objects = objects
        self._policy = policy or ClientPolicy()
        self._rounds: dict[tuple[str, int, str], RoundUploads] = {}

    def keep(self, data: bytes) -> None:
        """Add the object to the cache."""
        self._objects.keep(data)

    async def run(self, task: TaskAssigned, progress: Progress) -> TaskUpload:
        """Train a task, see ``TaskTrainer.run``.

        Counts and error messages could reveal the user's data. So in a protected run, ``public_progress`` keeps only
        the phase, and ``public_error`` returns a generic error. The true cause then goes only to the local log.
        """
        began = time.monotonic()
        uploads = await self._round(task)
        try:
            return await self._train(task, uploads, lambda report: progress(uploads.public_progress(report)), began)
        except TaskGivenUpError, StatementError:
            raise
        except FedbusError as error:
            if (public := uploads.public_error(error)) is error:
                raise
            log.warning("the task of %s failed: %s", task.user, error.message)
            raise public from None

    @abstractmethod
    async def _train(self, task: TaskAssigned, uploads: RoundUploads, progress: Progress, began: float) -> TaskUpload:
        """Train a task for ``run``, which began with it at the time ``began`` of ``time.monotonic``."""

    async def _round(self, task: TaskAssigned) -> RoundUploads:
        """Return the settings and the encoder of the task's round. Raise if the client's privacy policy refuses it."""
        key = task.run, task.round, task.spec.sha256
        if key not in self._rounds:
            spec = _parse_object(TaskSpec, await self._objects.get(task.spec))
            self._rounds[key] = uploads_for(spec, check_task(task, spec, self._policy))
        return self._rounds[key]


class _OpenModel(NamedTuple):
    """An engine with a model, and the digest of the model's manifest."""

    digest: str
    manifest: ArtifactManifest
    engine: RememberedFeatures


class EngineTrainer(_BaseTrainer):
    """Train with an engine.

    The argument ``engine`` is its name. By default, the best available engine is used. An engine stays open for further
    tasks with the same artifacts.

    Raises:
        EngineUnknownError: no engine has this name.
        EngineUnavailableError: the engine, or every engine, cannot run on this machine.
    """

    def __init__(
        self, objects: ClientObjects, *, engine: str | None = None, threads: int = 1, policy: ClientPolicy | None = None
    ) -> None:
        super().__init__(objects, policy=policy)
        self._wanted = engine
        self._threads = threads
        # Fail before anything is downloaded. The artifacts may still require another engine.
        self._choice = choose(engine)
        self._opened: _OpenModel | None = None
        # The engine trains one task at a time. The thread of a revoked task may still use it.
        self._engine_lock = threading.Lock()
        self._last_timing = "", 0.0
        """Run of the last task, and its training time in seconds per example."""

    @property
    def engine(self) -> str:
        """Name of the open engine, or of the one that will probably be opened."""
        return self._choice.maker.label

    async def prepare(self, task: TaskAssigned) -> None:
        """Download the settings of the task's round, the base model, the user's examples and their state."""
        spec = (await self._round(task)).spec
        refs = (spec.base_model, task.shard, spec.control, task.state)
        await gather_or_cancel([self._objects.get_large(ref) for ref in refs if ref is not None])

    async def _train(self, task: TaskAssigned, uploads: RoundUploads, progress: Progress, began: float) -> TaskUpload:
        spec = uploads.spec
        check_task_type(spec.kind)
        manifest, engine = await self._open(spec)
        task_type = open_task_type(spec.kind, manifest.model)
        shard = on_server(task.shard)  # This raises an error if the server does not store the user's examples.
        examples, _ = task_type.decode(await self._objects.get_large(shard))
        content = await self._objects.get(spec.base_model)
        if len(content) % _FLOAT32_BYTES:
            raise MalformedObjectError(f"the base model has {len(content)} bytes, not whole float32 values")
        base = np.frombuffer(content, "<f4").astype(np.float32, copy=False)
        vectors = await self._vectors(task, spec, manifest) if spec.keeps_user_state else NO_VECTORS
        client_metrics = {"platform": PLATFORM, "fetch_s": time.monotonic() - began}
        limit_s = math.inf if spec.time_limit_s is None else spec.time_limit_s

        def is_out_of_time(trained: int) -> bool:
            return time.monotonic() - began >= limit_s

        def work() -> TaskUpload:
            with self._engine_lock:
                started = time.monotonic()
                inputs = TaskInputs(task, spec, examples, base, is_out_of_time, vectors)
                with _as_engine_error():
                    result = run_task(inputs, task_type, engine, progress, time.monotonic)
                metrics = result.metrics.model_copy(update=client_metrics)
                self._last_timing = spec.run, (time.monotonic() - started) / max(1, len(examples))
                return uploads.encode(task, replace(result, metrics=metrics))

        run, seconds_each = self._last_timing
        is_short = run == spec.run and seconds_each * len(examples) < INLINE_S
        # The engine caches the outputs of frozen layers. A task with examples that are not in that cache takes much
        # longer, so the last task's time is no guide for such a model.
        if is_short and not engine.has_frozen_layers and not self._engine_lock.locked():
            return work()
        return await asyncio.to_thread(work)

    async def _vectors(self, task: TaskAssigned, spec: TaskSpec, manifest: ArtifactManifest) -> UserVectors:
        """Download what the user kept from their last task, and SCAFFOLD's control variate, if these exist."""
        count = manifest.trainable_count
        state = None
        if task.state is not None:
            state = decode_state(await self._objects.get(task.state), count)
        control = None
        if spec.control is not None:
            control = decode_control(await self._objects.get(spec.control), count)
        return UserVectors(
            state=state,
            control=control,
            personal=personal_parameters(manifest.trainable, spec.personal),
        )

    async def _open(self, spec: TaskSpec) -> tuple[ArtifactManifest, RememberedFeatures]:
        """Return the manifest and an engine for the round's model. Reuse the open engine if it has the same model."""
        if self._opened is None or self._opened.digest != spec.artifacts.sha256:
            manifest = _parse_object(ArtifactManifest, await self._objects.get(spec.artifacts))
            choice = choose(self._wanted, manifest.engines)
            log.info("engine %s, %s: %s", choice.name, choice.maker.label, choice.reason)
            paths = {role: await self._objects.path(file.ref) for role, file in choice.files(manifest).items()}
            engine = await asyncio.to_thread(open_remembering, manifest, paths, choice=choice, threads=self._threads)
            self._choice = choice
            self._opened = _OpenModel(spec.artifacts.sha256, manifest, engine)
        return self._opened.manifest, self._opened.engine


@contextlib.contextmanager
def _as_engine_error() -> Iterator[None]:
    """Turn an unexpected error into one that the gateway learns. A client that crashed would hide it from the run."""
    try:
        yield
    except FedbusError:
        raise
    except Exception as error:
        log.exception("the training has failed")
        raise EngineError(f"the training has failed: {type(error).__name__}: {error}") from error


def _parse_object[Schema: BaseModel](schema: type[Schema], data: bytes) -> Schema:
    """Parse a JSON object.

    Raises:
        MalformedObjectError: it does not fit the schema.
    """
    try:
        return schema.model_validate_json(data)
    except ValidationError as error:
        raise MalformedObjectError(f"the object is not a {schema.__name__}: {describe_error(error)}") from None


class SyntheticTrainer(_BaseTrainer):
    """Trainer for benchmarks of fedbus itself. It does not train, and returns an update of zeros.

    The signs of the first zeros encode the task's seed. Otherwise all updates would have the same bytes, and the object
    store would keep only one.
    """

    engine = "synthetic native"

    async def prepare(self, task: TaskAssigned) -> None:
        """Download the settings of the task's round, from which the size of the update follows."""
        await self._round(task)

    async def _train(self, task: TaskAssigned, uploads: RoundUploads, progress: Progress, began: float) -> TaskUpload:
        """Return an update of zeros, with metrics as if every prediction were right."""
        spec = uploads.spec
        zeros = np.zeros(spec.base_model.size // _FLOAT32_BYTES, "<u4")
        # Bit i of the seed becomes the sign bit of value i.
        bits = np.arange(min(32, len(zeros)), dtype=np.uint32)
        zeros[: len(bits)] = (np.uint32(task.seed) >> bits) << np.uint32(31)
        state = np.zeros(len(zeros), np.float32) if spec.keeps_user_state else None
        predictions = tuple(label or 0 for label in task.labels)
        # The gateway checks the counts in the metrics, so they have to fit these predictions.
        counts = account(predictions, task.labels, spec.steps, task.epochs or spec.epochs)
        metrics = UpdateMetrics(
            predictions=predictions,
            examples=counts.labelled,
            mismatched_images=counts.mismatched,
            trained_images=counts.trained,
            platform=PLATFORM,
        )
        return uploads.encode(task, TaskResult(zeros.view("<f4"), metrics, state))
