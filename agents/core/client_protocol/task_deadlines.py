"""Decide when another client may do a task, although a first one still has its lease.

The deadlines of a ``Lease`` follow from the run's task durations, the round's deadline and earlier timeouts of the
task. Progress of the client postpones them, up to a limit. So a long task that advances is not repeated. A client still
cannot keep a task forever by reporting progress.

The gateway's pool of tasks calls ``start`` for a new lease, and then ``advance``, ``disconnect`` and ``reconnect`` as
its client acts. To handle the deadlines that have passed, it calls ``pass_backups``, ``pass_timeouts`` and ``expired``,
and finally ``reschedule``.
"""

from __future__ import annotations

from collections import Counter, OrderedDict, deque
from collections.abc import Iterator
from math import inf
from statistics import median

from fedbus.agents.core.client_protocol.declined_tasks import DeclinedTasks
from fedbus.agents.core.client_protocol.leases import RETURN_S, Lease, LeaseTable, TaskKey
from fedbus.agents.core.client_protocol.runs import Runs

DURATIONS_WINDOW = 100
"""Number of latest durations per run that count, so that the timeouts follow a run whose tasks become slower or
faster."""
MAX_RUNS = 64
"""Maximum number of runs whose durations are remembered. The run whose last duration is oldest is forgotten first."""
MIN_DURATIONS = 5
"""Minimum number of durations to compute a run's timeout from. Fewer reveal too little about slow tasks."""
FIRST_SHARE = 4
"""With fewer durations than that, the timeout is the length of the round divided by this. So another client can still
do the task."""
QUANTILE, TIMEOUT_FACTOR = 0.9, 4.0
"""The timeout is this multiple of this quantile of the durations, so that a few stuck tasks do not lengthen it."""
MIN_TIMEOUT_S = 5.0
"""Minimum seconds of a timeout that follows from durations, except in rounds shorter than twice this. For short tasks,
delays of the network matter more than the durations."""
PROGRESS_FACTOR = 4.0
"""While its client makes progress, a task can take this multiple of the round's length. After that, it times out. Each
timeout of the task halves this, so that clients that only pretend to make progress cannot keep it for long."""
BACKUP_FACTOR = 2.0
"""An idle client may back a task up after this multiple of the median duration, and sooner on a slow device."""
FIRST_BACKUP_S = 3.0
"""Seconds until a backup while the run has no duration yet, for a device of usual speed."""
MIN_BACKUP_S = 1.0
"""Seconds until the earliest backup. A sooner one would often repeat a task that is almost done."""
OWN_BACKUP_S = 30.0
"""Seconds until the backup of a task with a client's own examples. Any client can claim to have some, so this also
limits how long it can delay a round that way."""
MAX_DOUBLINGS = 20
"""Maximum number of times that a timeout doubles, so that it stays finite. It reaches the round's deadline long
before."""


class TaskDeadlines:
    """Sets and checks the deadlines of leases.

    A task's timeout doubles each time a client exceeds it, up to the length of the round. So even slow clients can
    complete it.

    For example, take a round of 600 s whose tasks have all taken 10 s, and a device of usual speed. Counted from the
    grant, a lease without progress becomes shareable at 20 s (``backup_s``), and overdue at 40 s (``timeout_s``). The
    task's next lease then gets 80 s. If the client reports progress instead, the lease becomes overdue 40 s after the
    latest report (``silence_s``), but no later than at 2,400 s (``longest_s``).

    A report usually only sets ``active_at``. When a deadline comes, ``_extend`` first checks whether it has to move.

    Args:
        lease_s: seconds after which a disconnected client's lease expires.

    Attributes:
        next_at: no deadline passes before this time; infinity without deadlines.
    """

    def __init__(self, runs: Runs, declined: DeclinedTasks, leases: LeaseTable, lease_s: float) -> None:
        self._runs = runs
        self._declined = declined
        self._leases = leases
        self._lease_s = lease_s
        self._durations: OrderedDict[str, deque[float]] = OrderedDict()
        self._timeouts: Counter[TaskKey] = Counter()
        """How often each task has timed out."""
        self.next_at = inf

    # Durations

    def learn(self, run: str, duration_s: float) -> None:
        """Record the duration of a task whose update was accepted."""
        durations = self._durations.setdefault(run, deque(maxlen=DURATIONS_WINDOW))
        durations.append(duration_s)
        self._durations.move_to_end(run)
        while len(self._durations) > MAX_RUNS:
            self._durations.popitem(last=False)
        if len(durations) == MIN_DURATIONS:
            self._shorten(run)

    def _shorten(self, run: str) -> None:
        """Apply the first learned timeout to the tasks that are in progress."""
        for lease in self._leases.within((run,)):
            if lease.granted_at is not None and not lease.overdue:
                lease.due_at = min(lease.due_at, lease.granted_at + self.timeout_s(lease.key))
                self._schedule(lease)

    def usual_timeout_s(self, key: TaskKey) -> float:
        """Return the seconds of a task's first timeout, which applies until a client has exceeded it."""
        deadline_s = self._runs.deadline_s(key)
        learned_s = self._learned_timeout_s(key)
        if learned_s is None:
            return deadline_s / FIRST_SHARE
        # A second client needs time before the round's deadline, too.
        return min(max(learned_s, MIN_TIMEOUT_S), deadline_s / 2)

    def _learned_timeout_s(self, key: TaskKey) -> float | None:
        """Return the timeout that follows from the run's durations alone, or None if there are too few."""
        run, _, _ = key
        durations = sorted(self._durations.get(run, ()))
        if len(durations) < MIN_DURATIONS:
            return None
        return TIMEOUT_FACTOR * durations[int(QUANTILE * (len(durations) - 1))]

    def silence_s(self, key: TaskKey) -> float:
        """Return how many seconds a client may be silent after a report of progress, before its task times out.

        Unlike the first timeout, this can be as long as the whole round. The reason is that one step, such as opening
        a large model, can take minutes.
        """
        deadline_s = self._runs.deadline_s(key)
        learned_s = self._learned_timeout_s(key)
        return deadline_s if learned_s is None else min(max(learned_s, MIN_TIMEOUT_S), deadline_s)

    def longest_s(self, key: TaskKey) -> float:
        """Return the seconds after which a task times out even if its client makes progress."""
        share = 0.5 ** min(MAX_DOUBLINGS, self._timeouts[key])
        return max(share * PROGRESS_FACTOR * self._runs.deadline_s(key), self._learned_timeout_s(key) or 0.0)

    def timeout_s(self, key: TaskKey) -> float:
        """Return the task's timeout in seconds. It doubles each time it is exceeded, unless a client has declined."""
        run, _, _ = key
        if run in self._runs.attendance:
            # Only runs at sites have an attendance. A site keeps its data, so no other client can do its task.
            return inf
        if self._declined.client_count(key):
            # Clients that cannot do the task return it immediately, so a longer timeout would help none of them.
            return self.usual_timeout_s(key)
        doubled_s = self.usual_timeout_s(key) * 2.0 ** min(MAX_DOUBLINGS, self._timeouts[key])
        return min(self._runs.deadline_s(key), doubled_s)

    def backup_s(self, key: TaskKey, halvings: int = 0, *, advances: bool = False) -> float:
        """Return the seconds until an idle client may back the task up.

        Args:
            halvings: how often to halve the wait, so that a slow device is backed up sooner.
            advances: whether the client makes progress with this task. Only then may the wait exceed the task's first
                timeout. While no duration is known, the wait is then based on the length of the round.
        """
        run, _, _ = key
        durations = self._durations.get(run)
        first_s = self._runs.deadline_s(key) if advances else FIRST_BACKUP_S
        usual_s = BACKUP_FACTOR * median(durations) if durations else first_s
        wait_s = max(MIN_BACKUP_S, usual_s / 2.0**halvings)
        return wait_s if advances else min(wait_s, self.usual_timeout_s(key))

    def forget(self, key: TaskKey) -> None:
        """Forget the timeouts of a task that is over."""
        self._timeouts.pop(key, None)

    # Changes of a lease

    def start(self, lease: Lease, now: float) -> None:
        """Set when a new lease times out (``due_at``), and when it becomes shareable (``backup_at``)."""
        lease.since = now
        lease.due_at = now + self.timeout_s(lease.key)
        lease.backup_at = now + self.backup_s(lease.key, lease.halvings)
        self._schedule(lease)

    def advance(self, lease: Lease, now: float) -> None:
        """Give a client more time for all its tasks, because it makes progress with one of them."""
        for held in self._leases.of_client(lease.record.client):
            held.active_at = now
        # If the task was only offered for a backup, the progress may be a reason to withdraw that offer.
        if lease.shareable and not lease.overdue:
            self._extend(lease)
            if lease.backup_at > now:
                self._leases.set_shareable(lease, shareable=False)
                self._schedule(lease)

    def disconnect(self, lease: Lease, now: float) -> None:
        """Set when the lease ends (``expires_at``) and becomes overdue (``away_at``) unless its client returns."""
        lease.expires_at = now + self._lease_s
        lease.away_at = now + RETURN_S
        self._schedule(lease)

    def reconnect(self, lease: Lease, now: float) -> None:
        """Continue the lease of a client that has returned; it is only shareable afterwards if the task timed out."""
        lease.expires_at = lease.away_at = None
        # A lease that another gateway process has granted has no ``since`` until its client first connects here.
        lease.since = now if lease.since is None else lease.since
        # A reconnection never postpones the timeout. If only the absence made the lease overdue, that is undone.
        lease.due_at = min(lease.due_at, now + self.timeout_s(lease.key))
        if lease.due_at > now:
            self._leases.set_overdue(lease, overdue=False)
            lease.backup_at = max(now, min(lease.backup_at, now + self.backup_s(lease.key, lease.halvings)))
        self._schedule(lease)

    def _schedule(self, lease: Lease) -> None:
        """Bring ``next_at`` forward to the lease's earliest deadline."""
        self.next_at = min(self.next_at, lease.overdue_at, lease.backup_at, lease.expires_at or inf)

    # Deadlines that have passed

    def pass_backups(self, now: float) -> Iterator[Lease]:
        """Make leases shareable whose task an idle client may back up now, and return them."""
        for lease in self._open():
            if lease.backup_at <= now and not lease.shareable:
                self._extend(lease)
                if lease.backup_at <= now:
                    self._leases.set_shareable(lease)
                    yield lease

    def pass_timeouts(self, now: float) -> Iterator[Lease]:
        """Mark leases as overdue whose task timed out or whose client is away too long, and return them."""
        for lease in self._open():
            if lease.overdue_at <= now and not lease.overdue:
                self._extend(lease)
                if lease.overdue_at <= now:
                    self._leases.set_overdue(lease)
                    # Only a real timeout doubles the next one. A disconnection says nothing about the task's length.
                    if lease.due_at <= now:
                        self._timeouts[lease.key] += 1
                    yield lease

    def expired(self, now: float) -> list[Lease]:
        """Return the leases whose clients did not reconnect in time. The caller has to end them."""
        expired = []
        for lease in self._open():
            if lease.expires_at is not None and lease.expires_at <= now:
                expired.append(lease)
        return expired

    def reschedule(self) -> None:
        """Compute ``next_at`` again, after all deadlines that passed have been handled."""
        self.next_at = inf
        for lease in self._open():
            self.next_at = min(
                self.next_at,
                inf if lease.overdue else lease.overdue_at,
                inf if lease.shareable else lease.backup_at,
                inf if lease.expires_at is None else lease.expires_at,
            )

    def _open(self) -> Iterator[Lease]:
        """Yield the leases to which deadlines apply. They no longer do while the gateway stores the update."""
        return (lease for lease in self._leases if not lease.committing)

    def _extend(self, lease: Lease) -> None:
        """Postpone the deadlines if the run's tasks have become slower, or if the client has reported progress."""
        # Count again from the grant, with the latest durations. Under load every task is slow, and backups would add to
        # the load. The time of the grant is unknown if another gateway process has granted the lease.
        if lease.granted_at is not None:
            lease.backup_at = max(lease.backup_at, lease.granted_at + self.backup_s(lease.key, lease.halvings))
            lease.due_at = max(lease.due_at, lease.granted_at + self.timeout_s(lease.key))
            if lease.has_own_examples:
                own_s = min(OWN_BACKUP_S, self._runs.deadline_s(lease.key) / FIRST_SHARE)
                lease.backup_at = max(lease.backup_at, lease.granted_at + own_s)
        # After progress with any of its tasks (``active_at``), the client keeps the lease until it falls silent.
        if lease.since is not None and lease.active_at is not None:
            silent_at = lease.active_at + self.silence_s(lease.key)
            lease.due_at = max(lease.due_at, min(silent_at, lease.since + self.longest_s(lease.key)))
            # The backup is postponed only for a task that the client has begun, and not for one in its queue.
            has_begun = lease.phase >= 0
            if has_begun:
                latest_at = lease.since + self.backup_s(lease.key, lease.halvings, advances=True)
                lease.backup_at = max(lease.backup_at, min(silent_at, latest_at))
