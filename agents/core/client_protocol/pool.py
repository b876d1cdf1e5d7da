"""Distribute tasks from the broker to clients, each under a lease.

If a second client may do a task as well, the pool *offers* the task by returning it to the broker. The broker delivers
it again as a new attempt, which has a separate lease. The first accepted update counts.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Mapping, Sequence
from math import inf

from fedbus.agents.core.client_protocol.client_registry import ClientRegistry
from fedbus.agents.core.client_protocol.declined_tasks import DeclinedTasks
from fedbus.agents.core.client_protocol.device_speeds import Speeds
from fedbus.agents.core.client_protocol.effects import (
    AckTask,
    DeleteSpooled,
    Effects,
    ExtendAckWait,
    FetchTasks,
    PushObject,
    ReturnTask,
    TaskDelivery,
)
from fedbus.agents.core.client_protocol.kept_tasks import RETURN_EVERY_S, KeptTasks
from fedbus.agents.core.client_protocol.leases import (
    MOST_HOLDERS,
    Lease,
    LeaseOutcome,
    LeaseRecord,
    LeaseTable,
    TaskKey,
    key_in,
    key_of,
    name_of,
)
from fedbus.agents.core.client_protocol.limits import Limits
from fedbus.agents.core.client_protocol.messages import Assignment, ProtocolError, TaskRevoked
from fedbus.agents.core.client_protocol.open_run import Ended
from fedbus.agents.core.client_protocol.reputation import Reputation
from fedbus.agents.core.client_protocol.runs import Runs
from fedbus.agents.core.client_protocol.task_deadlines import TaskDeadlines
from fedbus.agents.core.client_protocol.task_scheduler import (
    MAX_FETCH,
    Eligibility,
    RankedQueue,
    ScheduledTask,
    TaskScheduler,
)
from fedbus.agents.core.client_protocol.uploads import Uploads
from fedbus.agents.core.schemas.events import TaskAssigned
from fedbus.bus.schemas.envelope import Event
from fedbus.bus.schemas.values import Frozen

log = logging.getLogger(__name__)
FETCH_S = 5.0
"""Seconds that a fetch waits for the first task. The pool fetches again while clients wait."""
ACK_WAIT_S = 6.0
"""Seconds after which the broker delivers a task again that no gateway reports as in progress. This limits the delay
after a gateway was killed."""
SWEEP_S = 0.1
"""Seconds that a fetch waits if no client waits. Such a fetch only collects tasks that the broker has already sent for
a client that left, and returns them."""
SECOND_HOLDER_CHECK_S = 0.05
"""Minimum seconds between two searches for clients that can back up tasks. Each looks at every waiting client."""
SignLease = Callable[[str, str, str], str]
"""Function that returns the signature of a lease from the names of its client, its token and the lease. All gateways
make the same signature."""


class TaskPool:
    """Leases tasks to waiting clients, and returns tasks to the broker if a lease ends without an accepted update.

    A lease without an accepted update passes through these stages, which ``tick`` detects:

    1. At first, only its client may do the task.
    2. Once the task takes unusually long, the lease is shareable with a client that has nothing else to do.
    3. After the task's timeout, or a short absence of its client, it is *overdue* and shareable with any client.
    4. If its client stays disconnected, the lease expires. Without another holder, the task goes back to the broker.

    The broker waits for a reply to each delivery in ``_deliveries`` and ``_kept``. So the pool keeps reporting these
    tasks as in progress, except those in ``_offered``, which it has already returned.

    Attributes:
        leases: all leases of this gateway.
        reputation: counts of faults, such as timeouts, by client and by token.
        declined: tasks that clients reported as impossible, or for which they sent an invalid update.
        scheduler: the clients that wait for tasks.
        granted: number of leases granted so far.
        returned: number of leases so far that ended before their task was over.
        is_caught_up: True once the gateway has read all events of open runs that existed at its start.
    """

    def __init__(
        self,
        limits: Limits,
        effects: Effects,
        clients: ClientRegistry,
        uploads: Uploads,
        runs: Runs,
        seal: SignLease,
        now: float,
    ) -> None:
        self._sign_lease = seal
        self._effects = effects
        self._clients = clients
        self._uploads = uploads
        self._runs = runs
        self.leases = LeaseTable()
        self.reputation = Reputation(limits.max_token_tasks)
        self.declined = DeclinedTasks()
        self._speeds = Speeds()
        self.scheduler = TaskScheduler(clients, self.leases, self.reputation, self.declined, self._speeds, runs)
        self._deadlines = TaskDeadlines(runs, self.declined, self.leases, limits.lease_s)
        self.granted = self.returned = 0
        self._ticked_at = now
        self._extend_at = now
        """When ``tick`` next has to report the tasks to the broker as in progress."""
        self._offer_at = inf
        """When ``tick`` next has to look for clients for the shareable and the kept tasks."""
        self._deliveries: dict[TaskKey, TaskDelivery] = {}
        """The broker's latest delivery of each leased task, with which the task is acknowledged or returned."""
        self._kept = KeptTasks()
        """Fetched tasks without a client, which the pool holds so that the broker delivers the tasks behind them."""
        self._offered: set[TaskKey] = set()
        """Tasks that have a client and went back to the broker for another one."""
        self._shareable: dict[str, Lease] = {}
        """Leases whose task a second client may do as well, by name, in the order in which that became so."""
        self.is_caught_up = self._fetching = False
        self._sweep = False
        """Whether one more fetch is due even if no client waits: see ``SWEEP_S``."""

    def cause(self, lease: Lease) -> Event | None:
        """Return the event that assigned the lease's task; None if the broker has not delivered it to this process."""
        delivery = self._deliveries.get(lease.key)
        return None if delivery is None else delivery.stored.event

    # Clients

    def request(self, client: str, now: float, tasks: int = 1) -> None:
        """Queue a connected client for this many more tasks.

        Raises:
            ProtocolError: ``too_many`` if the client would have and wait for more than 64 tasks together.
        """
        self.scheduler.request(client, now, tasks)
        self._assign_kept(now)
        self._continue()

    def able(self, task: TaskAssigned, now: float) -> set[str]:
        """Return the clients that can probably do the task."""
        return self.scheduler.able(task, self._deadlines.usual_timeout_s(key_of(task)), now)

    def client_errors(self) -> dict[str, str]:
        """Return, by run, an error with which a client has declined a task that still needs an update."""
        errors = {}
        for key, error in self.declined.errors().items():
            run, _, _ = key
            if run not in errors and not self._runs.why_over(key, self._runs.sequence):
                errors[run] = error
        return errors

    def may_bring(self, client: str, lease: str) -> bool:
        """Return whether to verify a lease that a ``hello`` names.

        That is the case if another process may have granted it, and its task may still be open.
        """
        if self.leases.get(lease, client) is not None or self.leases.outcome(lease, client) is not None:
            return False
        # The task's sequence is not known here. Passing an unread one makes the task of an unknown run count as open.
        key = key_in(lease)
        return key is None or self._runs.why_over(key, self._runs.sequence + 1) is None

    def resume(
        self, client: str, held: Iterable[str], now: float, *, brought: Iterable[LeaseRecord] = ()
    ) -> tuple[str, ...]:
        """Resume the leases of a client that has reconnected, and return their names.

        Args:
            held: names of the leases that the client still works on. Its other leases end, except those whose update is
                being committed.
            brought: verified leases of another gateway or an earlier process. They are resumed too, unless their task
                is over, or has enough clients or another lease of this client.
        """
        self._forget(client)
        for record in brought:
            self._adopt(client, record, now)
        resumed, given_up = self.leases.split(client, held)
        for lease in given_up:
            self.give_back(lease, outcome="returned")
        for lease in resumed:
            self._deadlines.reconnect(lease, now)
            if not lease.shareable:
                self._shareable.pop(lease.id, None)
        return tuple(lease.id for lease in resumed)

    def _adopt(self, client: str, record: LeaseRecord, now: float) -> None:
        """Add a lease that another process has granted, if its task is open and has room for this client."""
        lease = Lease(record)
        task = record.task
        holders = self.leases.holders(lease.key)
        if len(holders) >= MOST_HOLDERS or any(other.record.client == client for other in holders):
            return
        connection = self._clients.get(client)
        if connection and self._runs.visitor_round(task.run, task.round):
            # The limits on places can be checked only once the gateway has read the task's event.
            lease.address = connection.address
            is_read = record.sequence <= self._runs.sequence
            if is_read and not self.scheduler.place_rules.allows(connection, task.run, task.round):
                return
        # Check the lease's own outcome too, because the event that ended its task may not have been read yet.
        has_ended = self.leases.outcome(lease.id, client) is not None
        if has_ended or self._runs.why_over(lease.key, record.sequence):
            return
        self.leases.add(lease)
        # The lease begins like that of a disconnected client. ``resume`` then reconnects it with all others.
        self._deadlines.disconnect(lease, now)

    def disconnect(self, client: str, now: float) -> None:
        """Keep the leases of a disconnected client until it returns or they expire."""
        self._forget(client)
        for lease in self.leases.of_client(client):
            self._deadlines.disconnect(lease, now)

    def take_back(self, client: str) -> None:
        """End the leases of a client that will not return, except those whose update is being committed."""
        for lease in self.leases.of_client(client):
            if not lease.committing:
                self.give_back(lease, outcome="returned")

    def _forget(self, client: str) -> None:
        """Cancel a client's open requests for tasks."""
        if self.scheduler.forget(client):
            # The broker may still send tasks that were fetched for this client. One more fetch returns them.
            self._sweep = True
            self.fetch()

    # Leases

    def lease_of(self, client: str, name: str, *, may_be_committing: bool = False) -> Lease:
        """Return the lease that a client's message names.

        Raises:
            ProtocolError: ``unknown_lease`` if the client does not have it, or its update is being committed.
        """
        lease = self.leases.get(name, client)
        if lease is None or (lease.committing and not may_be_committing):
            raise ProtocolError("unknown_lease", "the lease has ended or belongs to another client")
        return lease

    def give_back(self, lease: Lease, *, delay_s: float = 0.0, outcome: LeaseOutcome | None = None) -> None:
        """End a lease. If no other client works on its task, return the task to the broker.

        Args:
            delay_s: seconds before the broker may deliver the task again.
            outcome: "returned" ends the lease for good. With None, the client may still resume it when it reconnects.
        """
        self.returned += 1
        self._end(lease, outcome)
        if self.leases.holders(lease.key):
            delivery = self._deliveries.get(lease.key)
            # Another client still works on the task.
            if delay_s and delivery is not None and self.scheduler.required(lease.key) is not Eligibility.NONE:
                # A second client may do the task, but only after the delay.
                self._offered.add(lease.key)
                self._effects.add(ReturnTask(delivery, delay_s))
        else:
            self._offered.discard(lease.key)
            if (delivery := self._deliveries.pop(lease.key, None)) is not None:
                self._effects.add(ReturnTask(delivery, delay_s))
        self._continue()

    def finish(self, lease: Lease, outcome: LeaseOutcome) -> None:
        """End a lease whose task is over, and acknowledge the task.

        ``outcome`` is "accepted" if this lease's update counts, and "revoked" if the task has ended without it.
        """
        if outcome == "accepted":
            self.scheduler.place_rules.fill(lease)
        self._end(lease, outcome)
        self._forget_task(lease.key)
        if (delivery := self._deliveries.pop(lease.key, None)) is not None:
            self._effects.add(AckTask(delivery))
        self._continue()

    def _forget_task(self, key: TaskKey) -> None:
        self._offered.discard(key)
        self._deadlines.forget(key)
        self.declined.forget(key)

    def advance(self, lease: Lease, now: float) -> None:
        """Give a client more time, because it makes progress with a task."""
        self._deadlines.advance(lease, now)
        if not lease.shareable:
            self._shareable.pop(lease.id, None)

    def credit(self, lease: Lease) -> None:
        """Learn from an accepted update: the task's duration, the device's speed and the client's reputation."""
        if lease.done_at is None:
            return
        if lease.granted_at is not None:
            self._deadlines.learn(lease.record.task.run, lease.done_at - lease.granted_at)
        if (holder := self._clients.get(lease.record.client)) is not None:
            self._speeds.learn(holder.speed)
        self.reputation.credit(lease.record.client, lease.record.token, lease.done_at)

    def _end(self, lease: Lease, outcome: LeaseOutcome | None) -> None:
        """Remove a lease with its uploads and their files. The caller acknowledges or returns the task."""
        lease.committing = False
        self.leases.end(lease, outcome)
        self._uploads.end(lease)
        self._shareable.pop(lease.id, None)
        self._effects.add(DeleteSpooled(lease))

    def revoke(self, ended: Ended) -> None:
        """End the leases of a task, a round or a run that is over, except those whose update is being committed."""
        for lease in self.leases.within(ended):
            if not lease.committing:
                reason = self._runs.why_over(lease.key, lease.record.sequence) or "the task is over"
                self.finish(lease, "revoked")
                self.send(lease, TaskRevoked(lease=lease.id, reason=reason))

    def send(self, lease: Lease, message: Frozen) -> None:
        """Send a message to the connection that the lease's client has now, if any."""
        if (holder := self._clients.get(lease.record.client)) is not None:
            self._effects.send(holder, message)

    # The broker

    def caught_up(self) -> None:
        """Start to distribute tasks, now that the gateway has read the stream."""
        self.is_caught_up = True
        for lease in self.leases:
            if self._runs.why_over(lease.key, lease.record.sequence):
                self.revoke(lease.key)
        self.fetch()

    def _continue(self) -> None:
        """Look for more work, after a client has asked for a task or a lease has ended."""
        if self._shareable or self._kept:
            self._offer_at = min(self._offer_at, self._ticked_at + SECOND_HOLDER_CHECK_S)
        self.fetch()

    def _offer(self) -> None:
        """Return shareable tasks to the broker, one for each waiting client that may do one as well."""
        if not self._shareable or not self.is_caught_up:
            return
        waiting = self.scheduler.waiting()
        # The first clients are reserved for the tasks that went back to the broker before.
        del waiting[: len(self._offered)]
        for key in dict.fromkeys(lease.key for lease in self._shareable.values()):
            if not waiting:
                break
            delivery = self._deliveries.get(key)
            required = self.scheduler.required(key)
            if delivery is None or key in self._offered or required is Eligibility.NONE:
                continue
            suitable = (
                (client, eligibility)
                for client, eligibility in waiting
                if eligibility >= required and self.scheduler.may_join(_task_in(delivery), client, required)
            )
            if (taker := next(suitable, None)) is None:
                continue
            waiting.remove(taker)
            self._offered.add(key)
            self._effects.add(ReturnTask(delivery, 0.0))

    def fetch(self) -> None:
        """Fetch tasks for the waiting clients, unless a fetch is under way."""
        if self._fetching or not self.is_caught_up:
            return
        count = self.scheduler.fetch_count()
        if not count and not self._sweep:
            return
        self._fetching = True
        self._sweep = False
        if count:
            # Many kept tasks suggest that many more are in front of the wanted ones, so the fetch grows with them.
            ahead = min(len(self._kept), MAX_FETCH)
            self._effects.add(FetchTasks(max(count, ahead), FETCH_S))
        else:
            self._effects.add(FetchTasks(1, SWEEP_S))

    def lease_fetched(self, deliveries: Sequence[TaskDelivery], now: float) -> None:
        """Lease the fetched tasks to waiting clients.

        Finished tasks are acknowledged. Tasks without a client go back to the broker, or are kept if they are in the
        way of tasks that clients wait for.
        """
        self._fetching = False
        runs = {delivery.stored.event.data.run for delivery in deliveries}
        queues = {run: self.scheduler.ranked_queue(run) for run in runs}
        for delivery in deliveries:
            self._kept.remove(key_of(_task_in(delivery)))
        unassigned = [delivery for delivery in deliveries if not self._assign(delivery, queues, now)]
        if unassigned:
            self._keep_or_return(unassigned, now)
        self._continue()

    def _keep_or_return(self, unassigned: Sequence[TaskDelivery], now: float) -> None:
        """Keep tasks without a client while others are awaited behind them, and return the rest to the broker."""
        # If clients still wait although these tasks are free, the tasks that they can take must be further back.
        needs_later_tasks = self._kept or self.scheduler.fetch_count()
        for delivery in unassigned:
            task = _task_in(delivery)
            # A task of a run whose start is still unread is not kept, because it is unknown who may take it.
            # Nor is a task with ``task.holder``, which names the only device that has the examples, and is unrelated
            # to leases. While that device is absent, the task would block its run's other kept tasks.
            if needs_later_tasks and task.run in self._runs and task.holder is None:
                self._kept.add(key_of(task), delivery, now)
            else:
                # The delay keeps the broker from delivering this task again before the ones that clients wait for.
                self._effects.add(ReturnTask(delivery, RETURN_EVERY_S if needs_later_tasks else 0.0))

    def _assign_kept(self, now: float) -> None:
        queues = {run: self.scheduler.ranked_queue(run) for run in self._kept.runs}
        self._kept.hand_out(lambda delivery: self._assign(delivery, queues, now))

    def _assign(self, delivery: TaskDelivery, queues: Mapping[str, RankedQueue], now: float) -> bool:
        """Lease a task to a waiting client, or acknowledge it if it is over. Return False if it still needs a client.

        ``queues`` contains the waiting clients of each run, in the order in which they get tasks.
        """
        task = _task_in(delivery)
        key = key_of(task)
        self._offered.discard(key)
        holders = self.leases.holders(key)
        if self._runs.why_over(key, delivery.stored.sequence):
            self._deliveries.pop(key, None)
            self._forget_task(key)
            self._effects.add(AckTask(delivery))
            return True
        if not holders:
            # While a run has tasks without a client, its clients must not back up tasks that merely take long.
            self.scheduler.open_task(queues[task.run], now)
        if (choice := self.scheduler.choose(task, queues[task.run])) is not None:
            # If the task has as many leases as allowed, the chosen client replaces one of the slow ones.
            if (older := choice.instead_of) is not None:
                self.returned += 1
                self._end(older, outcome=None)
                self.send(older, TaskRevoked(lease=older.id, reason="the task took too long; other clients do it now"))
            self._grant(delivery, task, choice, now)
        elif holders:
            # The broker delivered the task again after a lost connection, or the second client does not wait any more.
            self._deliveries[key] = delivery
        return choice is not None or bool(holders)

    def _grant(self, delivery: TaskDelivery, task: TaskAssigned, choice: ScheduledTask, now: float) -> None:
        """Create a signed lease, and send the task to the chosen client."""
        client = choice.connection.client
        connection = choice.connection
        record = LeaseRecord(
            task=task,
            client=client,
            token=connection.token,
            sequence=delivery.stored.sequence,
            attempt=delivery.attempt,
            seal=self._sign_lease(client, connection.token, name_of(task, delivery.attempt)),
        )
        lease = self.leases.grant(record, granted_at=now, halvings=self._speeds.halvings(connection.speed))
        lease.has_own_examples = choice.has_own_examples
        self._deadlines.start(lease, now)
        lease.address = connection.address
        self._deliveries[lease.key] = delivery
        self.granted += 1
        # Send small objects along that the client has not got yet, which saves it a download.
        for ref in self._runs.needed(task):
            if connection.claim_push(ref):
                self._effects.add(PushObject(connection, ref))
        self._effects.send(connection, Assignment(lease=lease.id, task=connection.readable(task)))

    # Time

    @property
    def next_tick_at(self) -> float:
        """Time at which ``tick`` must be called at the latest."""
        return min(self._extend_at, self._offer_at, self._deadlines.next_at, self._kept.return_at)

    def tick(self, now: float) -> None:
        """Handle the deadlines that have passed, and report the clients' tasks to the broker as in progress."""
        for lease in self._deadlines.pass_backups(now):
            self._shareable[lease.id] = lease
        for lease in self._deadlines.pass_timeouts(now):
            self._shareable[lease.id] = lease
            # A lease is also overdue if its client is disconnected. Only a real timeout counts as a fault.
            if lease.due_at <= now:
                log.info("client %s exceeded the task's timeout", lease.record.client, extra=lease.about)
                self.reputation.record_timeout(lease.record.client, lease.record.token)
        for lease in self._deadlines.expired(now):
            log.info("client %s did not reconnect in time", lease.record.client, extra=lease.about)
            self.give_back(lease)
        self._assign_kept(now)
        for delivery in self._kept.due(now):
            self._effects.add(ReturnTask(delivery, 0.0))
        if now >= self._extend_at:
            # With three reports in each ``ACK_WAIT_S``, one can be lost without the broker delivering the task again.
            self._extend_at = now + ACK_WAIT_S / 3
            leased = (delivery for key, delivery in self._deliveries.items() if key not in self._offered)
            if in_progress := (*leased, *self._kept):
                self._effects.add(ExtendAckWait(in_progress))
        # A waiting client that becomes idle may take a shareable task, so the pool looks again at that time.
        next_idle_at = self.scheduler.update_idle(now)
        self._deadlines.reschedule()
        self._offer_at = max(next_idle_at, now + SECOND_HOLDER_CHECK_S) if self._shareable else inf
        self._ticked_at = now
        self._offer()
        self.fetch()


def _task_in(delivery: TaskDelivery) -> TaskAssigned:
    task = delivery.stored.event.data
    assert isinstance(task, TaskAssigned)
    return task
