"""Choose which of the waiting clients gets a task.

A task has at most two leases (``MOST_HOLDERS``). The state of these leases decides who else may get the task:

1. An *open* task has no lease. Any client with free capacity may get it.
2. While a lease is new, nobody else gets the task.
3. After a while, the lease becomes ``shareable``. An idle client may then do the task too, as a backup (Dean and
   Ghemawat, MapReduce, OSDI 2004).
4. After its timeout, or some seconds without a connection, the lease is also ``overdue``. If all leases are, any client
   with free capacity may get the task again.
5. While the gateway stores a lease's update, the lease is ``committing``, and nobody else gets the task.

Clients queue up through ``request``. The gateway pulls ``fetch_count`` tasks from the broker in one *fetch*, makes a
``ranked_queue`` for each run, and calls ``choose`` for each task.
"""

from __future__ import annotations

import heapq
import itertools
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from enum import IntEnum
from math import inf

from fedbus.agents.core.client_protocol.client_registry import ClientRegistry
from fedbus.agents.core.client_protocol.connections import ClientSession
from fedbus.agents.core.client_protocol.declined_tasks import DeclinedTasks
from fedbus.agents.core.client_protocol.device_speeds import Speeds
from fedbus.agents.core.client_protocol.leases import MOST_HOLDERS, Lease, LeaseTable, TaskKey, key_of
from fedbus.agents.core.client_protocol.messages import MAX_SLOTS, ProtocolError
from fedbus.agents.core.client_protocol.places import PlaceRules
from fedbus.agents.core.client_protocol.reputation import Reputation
from fedbus.agents.core.client_protocol.runs import Runs
from fedbus.agents.core.schemas.events import TaskAssigned

IDLE_S = 0.25
"""Seconds that a client waits until it is idle. The gateway usually needs less to fetch an open task, so that clients
rarely back up a task while open ones arrive."""
MAX_FETCH = 256
"""The gateway fetches tasks from the broker for its waiting clients. Once a fetch requests at least this many, further
clients wait for the next one, which starts as soon as these tasks are assigned."""
Rank = tuple[bool, int, int, int]
"""A client's rank for an open task that no client has declined; the smallest comes first.

Its elements: whether the client is not proven, its number of faults (such as timeouts), its number of leases, and the
slowness of its device.
"""


@dataclass(frozen=True)
class ScheduledTask:
    """The connection of the client that gets a task, and the older lease that it replaces, if any."""

    connection: ClientSession
    instead_of: Lease | None
    has_own_examples: bool


class RankedQueue:
    """Waiting clients, best first, for a run's open tasks in one fetch.

    Ranking every client again for each task would take too long. Instead, ``next`` ranks the first client again and
    moves it back if its rank is worse by then.

    Args:
        waiting: each client's name, its rank and its tickets, lowest first. A ticket is a serial number that a client
            draws for each task that it requests. Among equal ranks, the lowest ticket wins.

    Attributes:
        with_own_examples: the waiting clients that have own examples for the run.
        has_open_task: this fetch has already restarted the clients' time until they are idle. Once is enough.
    """

    def __init__(self, run: str, waiting: Iterable[tuple[str, Rank, Iterable[int]]]) -> None:
        self.run = run
        self.with_own_examples: list[ClientSession] = []
        self.has_open_task = False
        self._tickets: dict[str, deque[int]] = {}
        self._heap: list[tuple[Rank, int, str]] = []
        for client, rank, tickets in waiting:
            self._tickets[client] = deque(tickets)
            self._heap.append((rank, self._tickets[client][0], client))
        heapq.heapify(self._heap)

    def next(self, rank_of: Callable[[str], Rank | None]) -> str | None:
        """Remove and return the best client; ``rank_of`` returns a client's current rank, or None without capacity."""
        while self._heap:
            ranked, ticket, client = heapq.heappop(self._heap)
            rank = rank_of(client)
            if rank is None:
                continue
            if rank > ranked:
                heapq.heappush(self._heap, (rank, ticket, client))
                continue
            tickets = self._tickets[client]
            tickets.popleft()
            if tickets:
                heapq.heappush(self._heap, (rank, tickets[0], client))
            return client
        return None


class Eligibility(IntEnum):
    """Which tasks a client may get, and what a task requires of a client. Each level includes those before it.

    ``ANY``: the task has no lease, or all its leases are overdue. ``IDLE``: its one client takes a while, and an idle
    client may back it up. ``PROVEN``: two clients take a while, and an idle proven client may replace one that is
    overdue or not proven. ``NONE``: no other client may do the task now.
    """

    ANY = 0
    IDLE = 1
    PROVEN = 2
    NONE = 3


class TaskScheduler:
    """Chooses a client for each task."""

    def __init__(
        self,
        clients: ClientRegistry,
        leases: LeaseTable,
        reputation: Reputation,
        declined: DeclinedTasks,
        speeds: Speeds,
        runs: Runs,
    ) -> None:
        self._runs = runs
        self.place_rules = PlaceRules(runs, leases)
        self._clients = clients
        self._leases = leases
        self._reputation = reputation
        self._declined = declined
        self._speeds = speeds
        self._queue: dict[int, str] = {}
        """The client of each ticket in the queue, in order. A client has one ticket for each task that it waits for."""
        self._tickets: dict[str, deque[int]] = {}
        """The same tickets by client, lowest first."""
        self._numbers = itertools.count()
        self._since: dict[str, float] = {}
        """When each waiting client began to wait, or when the gateway last got an open task that it takes."""
        self._idle: set[str] = set()

    def __len__(self) -> int:
        """Return how many tasks the clients wait for."""
        return len(self._queue)

    # The queue

    def request(self, client: str, now: float, tasks: int = 1) -> None:
        """Queue the client for this many more tasks.

        Raises:
            ProtocolError: ``too_many`` if the client would have and wait for more than ``MAX_SLOTS`` tasks together.
        """
        if len(self._leases.of_client(client)) + self.waits_for(client) + tasks > MAX_SLOTS:
            raise ProtocolError("too_many", f"a client holds or waits for at most {MAX_SLOTS} tasks")
        tickets = [next(self._numbers) for _ in range(tasks)]
        self._queue.update(dict.fromkeys(tickets, client))
        self._tickets.setdefault(client, deque()).extend(tickets)
        self._since.setdefault(client, now)

    def waits_for(self, client: str) -> int:
        """Return how many tasks this client waits for."""
        return len(self._tickets.get(client, ()))

    def forget(self, client: str) -> bool:
        """Remove the client from the queue; return False if it was not there."""
        self._idle.discard(client)
        for ticket in self._tickets.pop(client, ()):
            del self._queue[ticket]
        return self._since.pop(client, None) is not None

    def waiting(self) -> list[tuple[str, Eligibility]]:
        """Return the waiting clients with free capacity in order, once for each task that they wait for."""
        eligibility = {client: self._eligibility(client) for client in self._since if self._has_capacity(client)}
        return [(client, eligibility[client]) for client in self._queue.values() if client in eligibility]

    def fetch_count(self) -> int:
        """Return how many tasks the waiting clients may get now. After ``MAX_FETCH``, no further client is counted.

        Three limits apply to each client: the tasks that it has asked for, its own free capacity, and that of its
        token. All clients with one token share its capacity.
        """
        count = 0
        free_of_token = dict[str, int]()
        for client, tickets in self._tickets.items():
            connection = self._clients.get(client)
            if not connection or self._runs.has_nothing_for(connection):
                continue
            if connection.is_visitor and not self.place_rules.has_any_for(connection):
                continue
            token = connection.token
            if token not in free_of_token:
                free_of_token[token] = self._reputation.token_capacity(token) - self._leases.count_of_token(token)
            if free_of_token[token] > 0 and self._has_capacity(client):
                free = self._reputation.client_capacity(client) - len(self._leases.of_client(client))
                taken = min(free_of_token[token], free, len(tickets))
                free_of_token[token] -= taken
                count += taken
                if count >= MAX_FETCH:
                    break
        return count

    def update_idle(self, now: float) -> float:
        """Mark the clients that have waited long enough as idle; return when the next client will be idle."""
        next_at = inf
        for client, since in self._since.items():
            if client not in self._idle:
                idle_at = since + IDLE_S
                if idle_at <= now:
                    self._idle.add(client)
                else:
                    next_at = min(next_at, idle_at)
        return next_at

    def open_task(self, queue: RankedQueue, now: float) -> None:
        """Restart the time until the run's clients are idle, so that they begin no backup while open tasks arrive.

        The gateway calls this before ``choose`` for each task without a lease.
        """
        if not queue.has_open_task:
            queue.has_open_task = True
            self._idle = {client for client in self._idle if not self._takes(client, queue.run)}
            self._since |= {client: now for client in self._since if self._takes(client, queue.run)}

    def is_awaited(self, run: str) -> bool:
        """Return whether a waiting client takes the run's tasks."""
        return any(self._takes(client, run) for client in self._tickets)

    # The rules

    def _has_capacity(self, client: str) -> bool:
        """Return whether the client may get one more task.

        The numbers of leases of the client and of its token are limited. A client gets no task while one of its leases
        is overdue. A client that is not proven gets none while an idle client may back up one of its tasks.
        """
        connection = self._clients.get(client)
        held = self._leases.of_client(client)
        if connection is None or len(held) >= self._reputation.client_capacity(client):
            return False
        for lease in held:
            if lease.overdue:
                return False
            if lease.shareable and not self._is_proven(client):
                return False
        return self._leases.count_of_token(connection.token) < self._reputation.token_capacity(connection.token)

    def _is_site(self, client: str) -> bool:
        connection = self._clients.get(client)
        return connection is not None and bool(connection.site)

    def _takes(self, client: str, run: str) -> bool:
        """Return False if the client's token is for another run, it has refused the run, or cannot mask as needed."""
        connection = self._clients.get(client)
        return connection is not None and self._runs.admits(connection, run)

    def _eligibility(self, client: str) -> Eligibility:
        """Return which tasks a client may get. A client that is slow with a task of its own backs up no other."""
        takes_long = any(lease.shareable and not lease.committing for lease in self._leases.of_client(client))
        if client not in self._idle or takes_long:
            return Eligibility.ANY
        return Eligibility.PROVEN if self._is_proven(client) else Eligibility.IDLE

    def required(self, key: TaskKey) -> Eligibility:
        """Return what the task requires of a client that does not have it yet."""
        holders = self._leases.holders(key)
        if any(lease.committing or not lease.shareable for lease in holders):
            # An update is being stored, or a client began so recently that a backup would waste work.
            return Eligibility.NONE
        if all(lease.overdue for lease in holders):
            # Nobody has the task, or no result is expected from those who have it.
            return Eligibility.ANY
        if len(holders) < MOST_HOLDERS:
            # One client is slow, and there is room for a backup.
            return Eligibility.IDLE
        # Two clients are slow. A third one can only take the place of one of them.
        return Eligibility.PROVEN if self._replaceable(holders) is not None else Eligibility.NONE

    def _takes_task(self, client: str, task: TaskAssigned) -> bool:
        """Return whether the run admits the client, and the client has or can download the examples for the task."""
        connection = self._clients.get(client)
        if connection is None or not self._takes(client, task.run):
            return False
        # ``task.holder`` is unrelated to the holders of leases. If the examples stay with their user, it names the only
        # token that may get the task.
        if connection.is_visitor:
            # A visitor brings its own examples.
            return task.holder in (None, connection.token) and self.place_rules.allows(connection, task.run, task.round)
        if task.holder:
            return task.holder == connection.token
        # Any client but a site can download a shard.
        return connection.site is None and task.shard is not None

    def may_join(self, task: TaskAssigned, client: str, required: Eligibility) -> bool:
        """Return False if the client has the task, does not take it, or would back up a task that it declined."""
        key = key_of(task)
        holders = self._leases.holders(key)
        if not self._takes_task(client, task) or any(lease.record.client == client for lease in holders):
            return False
        return required is Eligibility.ANY or not self._declined.by(key, client)

    def ranked_queue(self, run: str) -> RankedQueue:
        """Rank the waiting clients for a run's open tasks in one fetch."""
        # A site gets only the tasks that name it.
        others = (client for client in self._tickets if not self._is_site(client))
        ranks = {client: self._rank(client) for client in others if self._takes(client, run)}
        waiting = ((client, rank, self._tickets[client]) for client, rank in ranks.items() if rank is not None)
        queue = RankedQueue(run, waiting)
        sessions = filter(None, map(self._clients.get, ranks))
        queue.with_own_examples = [session for session in sessions if session.own_examples_in == run]
        return queue

    def _rank(self, client: str) -> Rank | None:
        """Return the client's current rank, or None if it is gone, does not wait, or has no free capacity."""
        connection = self._clients.get(client)
        if connection is None or client not in self._since or not self._has_capacity(client):
            return None
        faults = self._reputation.faults(client, connection.token)
        # Speeds count only in factors of two below the usual one, so that similar devices have the same rank.
        slowness = self._speeds.halvings(connection.speed)
        return not self._is_proven(client), faults, len(self._leases.of_client(client)), slowness

    def choose(self, task: TaskAssigned, queue: RankedQueue) -> ScheduledTask | None:
        """Remove the best client for the task from the queue and return it; None if no client may get the task.

        The order is: has not declined the task, has own examples that the round still lacks, is proven, has another
        token than the task's other clients, fewer faults, fewer leases, faster device. Among equals, the client that
        has waited longest comes first.

        Args:
            queue: the result of ``ranked_queue`` for this run and fetch.
        """
        key = key_of(task)
        holders = self._leases.holders(key)
        # The order of ``queue`` is valid only for an open task that any client can do and that none has declined.
        needs_own_ranking = holders or self._declined.client_count(key) or task.holder or task.shard is None
        if needs_own_ranking:
            client = self._choose_for(task, holders)
        else:
            client = self._with_unused_examples(task, queue) or queue.next(self._rank)
        if client is None:
            return None
        connection = self._clients.get(client)
        if connection is None:
            return None
        tickets = self._tickets[client]
        del self._queue[tickets.popleft()]
        if not tickets:
            del self._tickets[client], self._since[client]
        has_own_examples = _has_unused_examples(connection, task)
        if has_own_examples:
            connection.own_round = task.round
        replaced = self._replaceable(holders) if len(holders) == MOST_HOLDERS else None
        return ScheduledTask(connection, replaced, has_own_examples)

    def _with_unused_examples(self, task: TaskAssigned, queue: RankedQueue) -> str | None:
        """Return a client whose own examples the task's round lacks. Faster clients would leave no task for it."""
        for connection in queue.with_own_examples:
            if _has_unused_examples(connection, task) and self._rank(connection.client) is not None:
                return connection.client
        return None

    def _choose_for(self, task: TaskAssigned, holders: Sequence[Lease]) -> str | None:
        """Return the best client for a task that other clients have, that some have declined, or that names a token."""
        best_client = None
        best_rank: tuple[int, ...] | None = None
        key = key_of(task)
        required = self.required(key)
        # ``waiting`` repeats a client for each of its tickets, and ``fromkeys`` keeps only the first.
        for client, eligibility in dict.fromkeys(self.waiting()):
            if eligibility < required or not self.may_join(task, client, required):
                continue
            connection = self._clients.get(client)
            general_rank = self._rank(client)
            if connection is None or general_rank is None:
                continue
            shares_token = any(lease.record.token == connection.token for lease in holders)
            is_unproven, faults, leases, slowness = general_rank
            # Visitors are served in the order of their requests. Otherwise proven ones would crowd out newcomers.
            drawbacks = () if connection.is_visitor else (is_unproven, shares_token, faults, leases, slowness)
            rank = (self._declined.by(key, client), *drawbacks)
            if best_rank is None or rank < best_rank:
                best_rank = rank
                best_client = client
            if not any(rank):
                # No later client can be better than one without any drawback.
                break
        return best_client

    def able(self, task: TaskAssigned, timeout_s: float, now: float) -> set[str]:
        """Return the clients that can probably do the task: they work on tasks in time, or wait and may get one.

        The gateway abandons a task only after all these clients have declined it. Clients that take tasks and do
        nothing must not keep it open forever. So ``timeout_s`` seconds after the task was declined for
        the fifth time (``declined_tasks.MIN_DECLINES``), only clients with an accepted update in the last ``timeout_s``
        seconds count.
        """
        only_active = self._declined.enough_for_s(key_of(task), now) >= timeout_s
        able = set()
        for client, _ in self._clients:
            held = self._leases.of_client(client)
            in_time = all(lease.committing or not lease.overdue for lease in held)
            if not in_time or not self._takes_task(client, task):
                continue
            if not (held or (client in self._since and self._has_capacity(client))):
                continue
            if not only_active or now - self._reputation.last_accepted_at(client) < timeout_s:
                able.add(client)
        return able

    def _is_proven(self, client: str) -> bool:
        return self._reputation.last_accepted_at(client) > -inf

    def _replaceable(self, holders: Sequence[Lease]) -> Lease | None:
        """Return the oldest lease that is overdue or whose client is not proven."""
        for lease in holders:
            if lease.overdue or not self._is_proven(lease.record.client):
                return lease
        return None


def _has_unused_examples(connection: ClientSession, task: TaskAssigned) -> bool:
    """Return whether a client has own examples for the task's run, and has had no task in its round."""
    return connection.own_examples_in == task.run and connection.own_round < task.round
