"""The gateway's state of all runs, derived from the event stream: open tasks, expected updates and secret objects.

Secret objects are those that clients may not download, such as held-out examples.

At its start, the gateway skips the events before the oldest open run. It reads the start and the end of finished runs
later, in the background (``recall``). Until that is complete, only the objects that open runs need are known not to be
secret.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field

from fedbus.agents.core.client_protocol.leases import TaskKey
from fedbus.agents.core.client_protocol.outdated_clients import needs_new_clients
from fedbus.agents.core.client_protocol.upload_rules import Expected
from fedbus.agents.core.rounds.state import is_attempt_of_stream
from fedbus.agents.core.schemas.events import (
    RoundClosed,
    RoundFailed,
    RoundPayload,
    RoundPlanned,
    RunFinished,
    RunStarted,
    TaskAssigned,
    UpdateRejected,
    UpdateSubmitted,
)
from fedbus.agents.core.schemas.run_config import SCAFFOLD, ManifestFiles, QuorumSpec
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.references import references
from fedbus.bus.schemas.values import Ref

MAX_REJECTIONS = 3
"""Maximum number of published rejections per task, besides the one that abandons the task. This limits the space that
they take in the stream."""
Ended = TaskKey | tuple[str, int] | tuple[str]
"""The key of a task, a round or a run that is over. Everything in it is over, too."""


@dataclass
class RoundUploads:
    """The updates of one round.

    Attributes:
        over: why no more updates are accepted, or an empty text if they are.
        submitted: users whose update was submitted.
        clients: the clients that submitted them.
        refused: users whose task was abandoned.
        rejections: names of the attempts whose rejection was published, by user. Each lease of a task is an attempt.
    """

    plan: RoundPlanned | None = None
    over: str = ""
    submitted: set[str] = field(default_factory=set)
    clients: set[str] = field(default_factory=set)
    refused: set[str] = field(default_factory=set)
    rejections: dict[str, set[str]] = field(default_factory=dict)

    def end(self, reason: str) -> None:
        """Accept no more updates, and free the memory that was only needed to check them."""
        self.over = self.over or reason
        self.submitted.clear()
        self.clients.clear()
        self.refused.clear()


@dataclass
class RunFacts:
    """One run. ``needed`` holds the digests of objects that its clients download, ``end`` its final status."""

    started: RunStarted
    sequence: int
    dataset: RunDataset | None = None
    end: str | None = None
    needed: set[str] = field(default_factory=set)
    rounds: dict[int, RoundUploads] = field(default_factory=dict)


class Runs:
    """All runs that have been read.

    Attributes:
        sequence: stream sequence of the latest event.
        after: the gateway started to read the stream after this sequence. All runs that started up to it are finished.
        knows_all: True once finished runs have been read, too.
        with_methods: the open runs with a method that clients of earlier versions do not know.
    """

    def __init__(self) -> None:
        self.sequence = self.after = 0
        self._runs: dict[str, RunFacts] = {}
        self._recalled: set[str] = set()
        self._ends: dict[str, str] = {}
        """Final status of finished runs whose start was not read with ``fold``."""
        self._secret: set[str] = set()
        """Digests that at least one run keeps from clients. Clients of another run may still need them."""
        self.knows_all = True
        self.with_methods: set[str] = set()

    def begin(self, after: int) -> None:
        """Start with the first event after this sequence; ``recall`` adds the finished runs before it."""
        self.sequence = self.after = after
        self.knows_all = False

    def fold(
        self, stored: Stored, dataset: RunDataset | None = None, manifest: ManifestFiles | None = None
    ) -> Ended | None:
        """Process the next event of the stream, and return the task, round or run that it ended.

        Args:
            dataset, manifest: the documents that a ``run.started`` names, if they can be read.
        """
        self.sequence = max(self.sequence, stored.sequence)
        data = stored.event.data
        if isinstance(data, RunStarted) and data.run not in self._runs:
            # Events of the run before its start have no effect.
            self._ends.pop(data.run, None)
            needed = {ref.sha256 for ref in _needed_in_all_rounds(data, dataset, manifest)}
            self._runs[data.run] = RunFacts(data, stored.sequence, dataset, needed=needed)
            self._mark_secret(data, dataset)
            if needs_new_clients(data.config):
                self.with_methods.add(data.run)
        if isinstance(data, RunFinished):
            self.with_methods.discard(data.run)
        run = self._runs.get(data.run)
        if run is not None:
            return self._update(run, data)
        if isinstance(data, RunFinished):
            self._ends.setdefault(data.run, data.status)
        return None

    def recall(self, stored: Stored, dataset: RunDataset | None = None) -> None:
        """Process a ``run.started`` or ``run.finished`` up to the sequence ``after``."""
        data = stored.event.data
        match data:
            case RunStarted():
                self._recalled.add(data.run)
                self._mark_secret(data, dataset)
            case RunFinished() if data.run in self._recalled:
                self._ends[data.run] = data.status

    def recalled(self) -> None:
        """Mark all finished runs as read."""
        self.knows_all = True

    # Secret objects

    def is_secret(self, sha256: str) -> bool | None:
        """Return whether clients may not read this object; None if that depends on finished runs not read yet.

        An object that clients of an open run need is never secret. Otherwise one run could hide the model or images of
        another by naming them as its held-out images.
        """
        secret = sha256 in self._secret
        if not secret and self.knows_all:
            return False
        if any(sha256 in run.needed for run in self._runs.values()):
            return False
        return secret or None

    def _mark_secret(self, started: RunStarted, dataset: RunDataset | None) -> None:
        """Hide the held-out images, the true labels and the dataset document.

        The document contains the digests of the other two, with which a client could confirm a guess of their content.
        """
        secrets = (started.dataset, *((dataset.held_out, dataset.truth) if dataset else ()))
        self._secret.update(ref.sha256 for ref in secrets if ref is not None)

    # State of runs and tasks

    def _update(self, run: RunFacts, data: Payload) -> Ended | None:
        match data:
            case RunFinished():
                run.end = data.status
                run.rounds.clear()
                run.needed.clear()
                # This frees memory: a dataset may name 100,000 users, and no more updates of them are checked.
                run.dataset = None
                return (data.run,)
            case RoundClosed() | RoundFailed():
                return self._end_round(run, data)
            case UpdateSubmitted():
                uploads = self._round(run, data)
                uploads.submitted.add(data.user)
                uploads.clients.add(data.client)
                return data.run, data.round, data.user
            # The aggregator can also reject an update that is already in the stream. The gateway ignores that.
            case UpdateRejected() if not is_attempt_of_stream(data.attempt):
                uploads = self._round(run, data)
                uploads.rejections.setdefault(data.user, set()).add(data.attempt)
                # This code means that the task was abandoned.
                if data.code == "refused":
                    uploads.refused.add(data.user)
                    return data.run, data.round, data.user
            case RoundPlanned():
                uploads = self._round(run, data)
                uploads.plan = uploads.plan or data
                if run.end is None:
                    run.needed.update(reference.ref.sha256 for reference in references(data))
                return self._end_stale(run, data)
        return None

    def _end_round(self, run: RunFacts, data: RoundClosed | RoundFailed) -> Ended | None:
        """End the round. In an asynchronous run, its tasks stay open, and all of them end with the last round."""
        config = run.started.config
        if config.asynchronous is None:
            self._round(run, data).end("the round is over")
            return data.run, data.round
        if isinstance(data, RoundClosed) and data.round < config.rounds:
            return None
        self._round(run, data)
        for uploads in run.rounds.values():
            uploads.end("the last round is over")
        return (data.run,)

    def _end_stale(self, run: RunFacts, plan: RoundPlanned) -> Ended | None:
        """End the tasks of an asynchronous run whose updates are too old from this plan on."""
        spec = run.started.config.asynchronous
        number = 0 if spec is None else plan.round - spec.max_staleness - 1
        if (uploads := run.rounds.get(number)) is None:
            return None
        uploads.end("the task is too old: the run has newer models")
        return plan.run, number

    def _round(self, run: RunFacts, data: RoundPayload) -> RoundUploads:
        return run.rounds.setdefault(data.round, RoundUploads())

    def is_over(self, key: TaskKey, sequence: int) -> str | None:
        """Return why the task needs no update any more, or None if it does.

        ``sequence`` is the stream sequence of the task's event.
        """
        name, number, user = key
        run = self._runs.get(name)
        if name in self._ends or (run is None and sequence <= self.after):
            return f"the run is {self._ends.get(name, 'over')}"
        if run is None:
            return None
        if run.end is not None:
            return f"the run is {run.end}"
        uploads = run.rounds.get(number)
        if uploads is None:
            return None
        if uploads.over:
            return uploads.over
        if user in uploads.refused:
            return "the task was abandoned, because no client can do it"
        return "the task's update was submitted" if user in uploads.submitted else None

    def is_done_by_others(self, key: TaskKey, client: str) -> bool:
        """Return whether the task's round has updates, but none of this client."""
        run = self._runs.get(key[0])
        uploads = run.rounds.get(key[1]) if run is not None else None
        return uploads is not None and bool(uploads.clients) and client not in uploads.clients

    def deadline_s(self, key: TaskKey) -> float:
        """Return the length of the task's round in seconds.

        Until its plan is read, that is the run's setting, or the default if the run is unknown.
        """
        run = self._runs.get(key[0])
        if run is None:
            return QuorumSpec().deadline_s
        uploads = run.rounds.get(key[1])
        return uploads.plan.deadline_s if uploads is not None and uploads.plan else run.started.config.quorum.deadline_s

    def may_reject(self, key: TaskKey, attempt: str) -> bool:
        """Return whether to publish a rejection, and count it if so.

        One rejection is published for each attempt, and at most ``MAX_REJECTIONS`` for each task. None is published for
        runs that are over or unknown.
        """
        run = self._runs.get(key[0])
        if run is None or run.end is not None:
            return False
        published = run.rounds.setdefault(key[1], RoundUploads()).rejections.setdefault(key[2], set())
        if attempt in published or len(published) >= MAX_REJECTIONS:
            return False
        published.add(attempt)
        return True

    def not_rejected(self, key: TaskKey, attempt: str) -> None:
        """Undo ``may_reject`` after the rejection could not be published."""
        run = self._runs.get(key[0])
        if run is not None and key[1] in run.rounds:
            run.rounds[key[1]].rejections.get(key[2], set()).discard(attempt)

    def needed(self, task: TaskAssigned) -> tuple[Ref, ...]:
        """Return the objects that a client downloads for the task, first those that all tasks of the round share."""
        run = self._runs.get(task.run)
        uploads = run.rounds.get(task.round) if run is not None else None
        plan = uploads.plan if uploads is not None else None
        base_model = (plan.base_model,) if plan else ()
        has_control = run is not None and run.started.config.strategy == SCAFFOLD
        control = (plan.server_state,) if plan and plan.server_state and has_control else ()
        state = (task.state,) if task.state else ()
        return (task.spec, *base_model, *control, task.shard, *state)

    def expected(self, task: TaskAssigned) -> Expected | None:
        """Return the properties that the task's update must have; None if its run or round is unknown."""
        run = self._runs.get(task.run)
        plan = run.rounds[task.round].plan if run is not None and task.round in run.rounds else None
        if run is None or plan is None:
            return None
        return Expected(
            config=run.started.config,
            parameters=plan.base_model.size // 4,  # float32
            base_model=plan.base_model.sha256,
            classes=len(run.dataset.classes) if run.dataset else None,
            labels=task.labels,
            largest_value=plan.largest_value,
            epochs=task.epochs,
        )


def _needed_in_all_rounds(
    started: RunStarted, dataset: RunDataset | None, manifest: ManifestFiles | None
) -> Iterator[Ref]:
    """Yield the objects that clients download in any round. Each round's plan names further ones."""
    yield from (started.artifacts, started.base_model)
    yield from (user.shard for user in (dataset.users if dataset else ()))
    yield from (file for file in (manifest.files.values() if manifest else ()) if file is not None)
