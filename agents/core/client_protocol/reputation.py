"""Count the faults of clients and of their access tokens, and limit how many tasks they may hold."""

from __future__ import annotations

from collections import OrderedDict
from math import inf

from fedbus.agents.core.client_protocol.messages import MAX_SLOTS

MAX_REPUTATIONS = 4096
"""Maximum number of clients, and of tokens, whose faults are remembered. The entry with the oldest change is forgotten
first."""
FIRST_SLOTS = 8
"""Maximum number of tasks for a client that is not proven. If it does nothing, only these tasks wait for it."""
FAULTS_PER_HALVING = 4
"""Faults that halve a token's capacity. One fault halves a client's, but a token's faults come from many clients."""


class Reputation:
    """Counts faults by client and by token, because a client can choose a new name at any time.

    A fault is a task that the client could not do, an exceeded timeout or an invalid update. Each accepted update
    removes one.

    Args:
        max_token_tasks: capacity of a token without faults.
    """

    def __init__(self, max_token_tasks: int) -> None:
        self._max_token_tasks = max_token_tasks
        self._clients: OrderedDict[str, int] = OrderedDict()
        self._tokens: OrderedDict[str, int] = OrderedDict()
        self._accepted_at: OrderedDict[str, float] = OrderedDict()
        """The proven clients, each with the time of its latest accepted update."""

    def record_fault(self, client: str, token: str) -> None:
        """Count a fault of the client and of its token."""
        _change(self._clients, client, 1)
        _change(self._tokens, token, 1)

    def record_timeout(self, client: str, token: str) -> None:
        """Count a fault, and treat the client as unproven until another of its updates is accepted."""
        self.record_fault(client, token)
        self._accepted_at.pop(client, None)

    def credit(self, client: str, token: str, done_at: float) -> None:
        """Mark the client as proven and remove a fault, for an accepted update whose upload ended at ``done_at``."""
        self._accepted_at.pop(client, None)
        self._accepted_at[client] = done_at
        while len(self._accepted_at) > MAX_REPUTATIONS:
            self._accepted_at.popitem(last=False)
        _change(self._clients, client, -1)
        _change(self._tokens, token, -1)

    def last_accepted_at(self, client: str) -> float:
        """Return when the client's latest accepted update was uploaded; negative infinity for an unproven client."""
        return self._accepted_at.get(client, -inf)

    def faults(self, client: str, token: str) -> int:
        """Return the sum of the client's and the token's faults."""
        return self._clients.get(client, 0) + self._tokens.get(token, 0)

    def client_capacity(self, client: str) -> int:
        """Return how many tasks the client may have at the same time.

        That is ``MAX_SLOTS``, the limit for any client, or ``FIRST_SLOTS`` for an unproven client. Each of its faults
        halves the result, down to one.
        """
        slots = MAX_SLOTS if client in self._accepted_at else FIRST_SLOTS
        halvings = self._clients.get(client, 0)
        return max(1, slots >> halvings)

    def token_capacity(self, token: str) -> int:
        """Return how many tasks the token's clients may have together.

        That is ``max_token_tasks``, halved for every ``FAULTS_PER_HALVING`` faults. Faults do not reduce it below
        ``FIRST_SLOTS``.
        """
        halvings = self._tokens.get(token, 0) // FAULTS_PER_HALVING
        return max(min(FIRST_SLOTS, self._max_token_tasks), self._max_token_tasks >> halvings)


def _change(faults: OrderedDict[str, int], name: str, by: int) -> None:
    """Add ``by`` to a count and make it the newest entry. Drop it at 0, and drop the oldest entries over the limit."""
    count = faults.pop(name, 0) + by
    if count > 0:
        faults[name] = count
    while len(faults) > MAX_REPUTATIONS:
        faults.popitem(last=False)
