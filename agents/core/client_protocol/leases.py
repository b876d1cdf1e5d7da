"""Record which client works on which task."""

from __future__ import annotations

from collections import Counter, OrderedDict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from math import inf
from typing import Literal

from pydantic import Field

from fedbus.agents.core.schemas.events import TaskAssigned
from fedbus.agents.core.schemas.results import UploadTimings
from fedbus.bus.schemas.values import Frozen, Name

TaskKey = tuple[str, int, str]
"""Run, round and user of a task."""
LeaseOutcome = Literal["accepted", "revoked", "returned"]
"""How a lease ended. ``accepted``: its update was accepted. ``revoked``: the task was over without its update.
``returned``: the client gave the task up, could not do it or sent an invalid update. It cannot resume the lease."""
MAX_ENDED_LEASES = 4096
"""Number of ended leases whose outcome is remembered, to answer clients that still send an update for them."""
MOST_HOLDERS = 2
"""Maximum number of leases of one task at the same time. A second client may get one if the first is slow or away."""
RETURN_S = 3.0
"""Seconds that a client may be disconnected before any other client may do its task as well."""


class LeaseRecord(Frozen):
    """The data of a lease that never change.

    Attributes:
        token: id of the client's token from ``fedbus token create``; otherwise ``join``, ``open`` or ``operator``.
        sequence: stream sequence of the task's event.
        attempt: number of the task's delivery by the broker, from 1.
        seal: the gateway's signature. With it, a client can prove to any gateway that it has the lease.
    """

    task: TaskAssigned
    client: Name
    token: str = Field(default="open", max_length=64, description="name of the grant of the client's token")
    sequence: int
    attempt: int
    seal: str = Field(default="", max_length=32)


@dataclass
class Lease:
    """One client's right to do one task.

    Three deadlines apply. After ``backup_at``, a second client may do the task as well, but only if no task without a
    client is left. After ``overdue_at``, that condition is dropped. In both cases the lease stays valid, unless a third
    client replaces it, and the first accepted update counts. After ``expires_at`` the lease ends. Only a disconnected
    client's lease has this deadline.

    Attributes:
        record: the task, its client, and which delivery of the task this is.
        expires_at: when the lease ends unless its client reconnects; None while the client is connected.
        phase: the client's furthest reported phase: 0 for predicting, 1 for training, 2 for uploading; -1 for none.
        committing: the update is being stored and published, or rejected. Nothing else may end the lease meanwhile.
        upload: the client's latest upload number for this lease, which the gateway's reply repeats.
        address: the client's IP address; empty if another process granted the lease.
        granted_at: when this process granted the lease; None if another process did.
        since: when this process granted the lease, or its client first returned with it.
        active_at: when its client last made progress with any of its tasks; None if it has not yet.
        due_at: when the task times out.
        away_at: when the client has been disconnected for ``RETURN_S`` seconds; None while it is connected.
        halvings: how often the wait until ``backup_at`` is halved because the device is slow: 0 for usual or unknown
            speed, 1 for at most half the usual speed, 2 for at most a quarter.
        has_own_examples: the client trains its own examples in this task, which a backup would lose.
        backup_at: when an idle client may also do the task, as a backup.
        overdue: ``overdue_at`` has passed.
        shareable: ``backup_at`` has passed, or the lease is overdue.
        begun_at: when the client began to upload.
        done_at: when the upload was complete.
    """

    record: LeaseRecord
    expires_at: float | None = None
    address: str = ""
    granted_at: float | None = None
    since: float | None = None
    active_at: float | None = None
    due_at: float = inf
    away_at: float | None = None
    halvings: int = 0
    has_own_examples: bool = False
    backup_at: float = inf
    overdue: bool = False
    shareable: bool = False
    begun_at: float | None = None
    done_at: float | None = None
    phase: int = -1
    committing: bool = False
    upload: int = 0

    @property
    def id(self) -> str:
        """The lease's name, which is the same in every process."""
        name = name_of(self.record.task, self.record.attempt)
        return f"{name}.{self.record.seal}" if self.record.seal else name

    @property
    def key(self) -> TaskKey:
        """Run, round and user of the task."""
        return key_of(self.record.task)

    @property
    def overdue_at(self) -> float:
        """When any other client may do the task as well: at its timeout, or when its client is away too long."""
        return self.due_at if self.away_at is None else min(self.due_at, self.away_at)

    def times(self, now: float) -> UploadTimings | None:
        """Return the durations for ``update.submitted``; None if another process granted the lease."""
        if self.granted_at is None or self.begun_at is None or self.done_at is None:
            return None
        return UploadTimings(
            upload_s=self.begun_at - self.granted_at,
            complete_s=self.done_at - self.granted_at,
            submitted_s=now - self.granted_at,
        )

    @property
    def about(self) -> dict[str, object]:
        """Run, round and user of the task, as fields of a log line."""
        return dict(zip(("run", "round", "user"), self.key, strict=True))


def name_of(task: TaskAssigned, attempt: int) -> str:
    """Return the lease's name without the gateway's signature."""
    return f"{task.run}.{task.round}.{task.user}.{attempt}"


def key_in(lease: str) -> TaskKey | None:
    """Return the task's key from the name of a lease, or None if the name is malformed."""
    # The padding lets a name with too few parts be unpacked, too.
    run, number, user = (*lease.split(".", 3), "", "")[:3]
    return (run, int(number), user) if number.isdecimal() else None


def key_of(task: TaskAssigned) -> TaskKey:
    """Return run, round and user of a task."""
    return task.run, task.round, task.user


class LeaseTable:
    """All leases of one gateway: at most ``MOST_HOLDERS`` for each task, of different clients."""

    def __init__(self) -> None:
        self._leases: dict[str, Lease] = {}
        self._by_key: dict[TaskKey, list[Lease]] = {}
        self._by_client: dict[str, dict[str, Lease]] = {}
        self._by_token: Counter[str] = Counter()
        """The number of each token's leases that are not shareable, and so keep a task from other clients."""
        self._outcomes: OrderedDict[str, tuple[LeaseOutcome, LeaseRecord]] = OrderedDict()

    def __len__(self) -> int:
        return len(self._leases)

    def __iter__(self) -> Iterator[Lease]:
        return iter(list(self._leases.values()))

    def grant(self, record: LeaseRecord, *, granted_at: float | None = None, halvings: int = 0) -> Lease:
        """Create a lease. All other leases of the task must be shareable.

        Raises:
            ValueError: the task has two leases, one of this client, or one that is not shareable.
        """
        lease = Lease(record, granted_at=granted_at, halvings=halvings)
        others = self.holders(lease.key)
        is_blocked = any(not other.shareable or other.record.client == record.client for other in others)
        if is_blocked or len(others) == MOST_HOLDERS:
            raise ValueError(f"{lease.id}: the task has a lease")
        self.add(lease)
        return lease

    def add(self, lease: Lease) -> None:
        """Add a lease that another gateway or an earlier process granted."""
        self._by_key.setdefault(lease.key, []).append(lease)
        self._leases[lease.id] = lease
        self._by_token[lease.record.token] += 1
        self._by_client.setdefault(lease.record.client, {})[lease.id] = lease

    def get(self, lease: str, client: str) -> Lease | None:
        """Return the lease with this name, or None if it does not exist or belongs to another client."""
        held = self._leases.get(lease)
        return held if held is not None and held.record.client == client else None

    def holders(self, key: TaskKey) -> list[Lease]:
        """Return the leases of a task, oldest first."""
        return list(self._by_key.get(key, ()))

    def count_of_token(self, token: str) -> int:
        """Return how many leases the clients of a token have together, without shareable ones."""
        return self._by_token[token]

    def set_overdue(self, lease: Lease, *, overdue: bool = True) -> None:
        """Mark a lease as overdue and shareable, or remove both marks after its client has returned in time."""
        lease.overdue = overdue
        self.set_shareable(lease, shareable=overdue)

    def set_shareable(self, lease: Lease, *, shareable: bool = True) -> None:
        """Let a second client do the task as well, or revoke that."""
        if lease.shareable != shareable:
            lease.shareable = shareable
            self._by_token[lease.record.token] += -1 if shareable else 1

    def of_client(self, client: str) -> list[Lease]:
        """Return the leases of a client, connected or not."""
        return list(self._by_client.get(client, {}).values())

    def within(self, part: TaskKey | tuple[str, int] | tuple[str]) -> list[Lease]:
        """Return the leases whose key begins with ``part``: (run, round, user), (run, round) or (run,)."""
        if len(part) == 3:
            return self.holders(part)
        return [lease for lease in self._leases.values() if lease.key[: len(part)] == part]

    def split(self, client: str, held: Iterable[str]) -> tuple[list[Lease], list[Lease]]:
        """Split a reconnecting client's leases into those that it names in ``held``, and those that it gave up.

        The caller has to end the second group. Leases that are committing are in neither, unless the client names them.
        """
        names = set(held)
        resumed = []
        given_up = []
        for lease in self.of_client(client):
            if lease.id in names:
                resumed.append(lease)
            elif not lease.committing:
                given_up.append(lease)
        return resumed, given_up

    def end(self, lease: Lease, outcome: LeaseOutcome | None = None) -> bool:
        """Remove a lease and remember its outcome; return False if it had ended before."""
        if self._leases.pop(lease.id, None) is None:
            return False
        self._by_key[lease.key].remove(lease)
        if not self._by_key[lease.key]:
            del self._by_key[lease.key]
        if not lease.shareable:
            self._by_token[lease.record.token] -= 1
        if not self._by_token[lease.record.token]:
            del self._by_token[lease.record.token]
        of_client = self._by_client[lease.record.client]
        del of_client[lease.id]
        if not of_client:
            del self._by_client[lease.record.client]
        if outcome is not None:
            self._outcomes[lease.id] = (outcome, lease.record)
            while len(self._outcomes) > MAX_ENDED_LEASES:
                self._outcomes.popitem(last=False)
        return True

    def outcome(self, lease: str, client: str) -> tuple[LeaseOutcome, LeaseRecord] | None:
        """Return how a lease of this client ended, if the table remembers it."""
        if lease not in self._outcomes:
            return None
        outcome, record = self._outcomes[lease]
        return (outcome, record) if record.client == client else None
