"""Decide when the updates of a simulated run arrive: as soon as they are trained, or in the virtual time of devices."""

from __future__ import annotations

import heapq
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta
from itertools import repeat

from fedbus.agents.core.schemas.events import TaskAssigned
from fedbus.agents.core.schemas.results import UploadTimings
from fedbus.simulation.executors import Executor
from fedbus.simulation.fleets.fleet import Fleet
from fedbus.simulation.round_data import RoundInputs, TrainedUpdate

CLIENT = "simulation"
"""Name of the client in the events of a simulation without devices."""


@dataclass(frozen=True)
class Arrival:
    """An update that reaches the gateway.

    Attributes:
        base_model: SHA-256 of the model that it was trained from.
        times: the milestones of its task, in virtual time.
    """

    task: TaskAssigned
    trained: TrainedUpdate
    base_model: str
    client: str = CLIENT
    times: UploadTimings | None = None


class InOrder:
    """Updates arrive in the order of their tasks, as soon as they are trained. No task is late."""

    is_virtual = False

    def __init__(self) -> None:
        self._coming: Iterator[Arrival] = iter(())

    def clock(self) -> datetime:
        """Return the present time."""
        return datetime.now(UTC)

    def begin(self, tasks: Sequence[TaskAssigned], shared: RoundInputs, executor: Executor) -> None:
        """Have the tasks trained."""
        updates = executor.train(tasks, shared)
        self._coming = map(Arrival, tasks, updates, repeat(shared.spec.base_model.sha256))

    def next(self, until: datetime | None) -> Arrival | None:
        """Wait for the next update and return it, or None after the last. The deadline ``until`` does not apply."""
        return next(self._coming, None)


@dataclass
class VirtualTime:
    """Updates arrive when the users' devices would finish, on a clock that jumps from one event to the next.

    A device downloads the model and the user's examples, trains, and uploads the update. An update is lost if the
    device drops out, or goes offline before the end of the upload.
    """

    fleet: Fleet
    start: datetime
    is_virtual: bool = field(default=True, init=False)
    _now_s: float = field(default=0.0, init=False)
    """Seconds since ``start``."""
    _coming: list[tuple[float, int, Arrival]] = field(default_factory=list, init=False)
    """Updates by their time of arrival. Of several at the same time, the one of the earlier task comes first."""
    _scheduled: int = field(default=0, init=False)
    """The number of updates queued so far. It breaks ties in the heap ``_coming``."""

    def clock(self) -> datetime:
        """Return the virtual time."""
        return self.start + timedelta(seconds=self._now_s)

    def begin(self, tasks: Sequence[TaskAssigned], shared: RoundInputs, executor: Executor) -> None:
        """Train the tasks that devices finish, and note when their updates arrive."""
        begins = {}
        for task in tasks:
            begin_s = self.fleet.begins_at(task.user, self._now_s)
            if begin_s is not None and not self.fleet.drops_out(task.user, task.round):
                begins[task.user] = begin_s
        attempted = [task for task in tasks if task.user in begins]
        limit_s = shared.spec.time_limit_s
        if limit_s is not None:
            # A slow device stops training at the time limit. The executor imitates that with a limit on the examples.
            most_trained = {task.user: self._most_trained(task, shared, limit_s) for task in attempted}
            shared = replace(shared, most_trained=most_trained)
        for task, trained in zip(attempted, executor.train(attempted, shared), strict=True):
            self._schedule(task, trained, shared, begins[task.user])

    def _most_trained(self, task: TaskAssigned, shared: RoundInputs, limit_s: float) -> float:
        """Return the number of examples that the user's device trains until the task's time limit."""
        device = self.fleet.device(task.user)
        predict_s = device.training_s(predicted=len(task.labels), trained=0)
        left_s = limit_s - self._fetch_s(task, shared) - predict_s
        return left_s * device.examples_per_s

    def _fetch_s(self, task: TaskAssigned, shared: RoundInputs) -> float:
        """Return the seconds for downloading the model, the user's examples and state, and any control variate."""
        size = len(shared.model) + sum(ref.size for ref in (task.shard, task.state) if ref)
        if shared.control is not None:
            size += shared.control.nbytes
        return size / self.fleet.device(task.user).download_bytes_s

    def _schedule(self, task: TaskAssigned, trained: TrainedUpdate, shared: RoundInputs, begin_s: float) -> None:
        """Queue an update for the time at which its upload ends, unless the device is offline by then."""
        device = self.fleet.device(task.user)
        metrics = trained.metrics
        fetch_s = self._fetch_s(task, shared)
        predict_s = device.training_s(predicted=len(task.labels), trained=0)
        train_s = device.training_s(predicted=0, trained=metrics.trained_images if metrics else 0)
        # Ditto trains a second model for as long, which the metrics do not show.
        models = 2 if shared.spec.ditto else 1
        trained_s = begin_s + fetch_s + predict_s + train_s * models
        upload_bytes = len(trained.data) + len(trained.state or b"")
        arrives_s = trained_s + upload_bytes / device.upload_bytes_s
        if arrives_s > self.fleet.available_until(task.user, begin_s):
            return
        if metrics is not None:
            measured = {"fetch_s": fetch_s, "predict_s": predict_s, "train_s": train_s}
            trained = replace(trained, metrics=metrics.model_copy(update=measured))
        # These are the start of the upload, its end and its acceptance, in seconds since the task was assigned.
        times = UploadTimings(
            upload_s=trained_s - self._now_s,
            complete_s=arrives_s - self._now_s,
            submitted_s=arrives_s - self._now_s,
        )
        self._scheduled += 1
        arrival = Arrival(task, trained, shared.spec.base_model.sha256, client=task.user, times=times)
        heapq.heappush(self._coming, (arrives_s, self._scheduled, arrival))

    def next(self, until: datetime | None) -> Arrival | None:
        """Return the next update that arrives by ``until``, or None. The clock jumps to it, or to ``until``."""
        until_s = None if until is None else (until - self.start).total_seconds()
        if self._coming:
            arrives_s, _, arrival = self._coming[0]
            if until_s is None or arrives_s <= until_s:
                heapq.heappop(self._coming)
                self._now_s = arrives_s
                return arrival
        if until_s is not None:
            self._now_s = max(self._now_s, until_s)
        return None


Arrivals = InOrder | VirtualTime
"""Decides in which order updates arrive, and at what time. Rounds have deadlines only if ``is_virtual``."""
