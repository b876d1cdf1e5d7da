"""The states of simulated users, which a live run keeps in the object store."""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Sequence

from fedbus.agents.core.schemas.events import TaskAssigned
from fedbus.bus.memory.objects import MemoryObjects
from fedbus.bus.objects.refs import DEFAULT_TYPE, reference_to
from fedbus.bus.schemas.values import Ref


class KeptStates:
    """Keeps the newest state of each user in memory.

    Args:
        objects: gets all states if ``keeps_all``, for a recording that has them. Otherwise, it gets the last ones.
        first: the states in ``objects`` with which the users of a forked run begin.
    """

    def __init__(self, objects: MemoryObjects, first: Collection[Ref] = (), *, keeps_all: bool) -> None:
        self._objects, self._keeps_all = objects, keeps_all
        self._states = {ref.sha256: objects.read(ref) for ref in first}
        """States by SHA-256."""

    def add(self, state: bytes | None) -> Ref | None:
        """Keep a new state, if there is one, and return its reference."""
        if state is None:
            return None
        digest = hashlib.sha256(state).hexdigest()
        self._states[digest] = state
        if self._keeps_all:
            self._objects.contents[digest] = state
        return reference_to(digest, len(state), DEFAULT_TYPE)

    def begin(self, tasks: Sequence[TaskAssigned], newest: Collection[Ref]) -> dict[str, bytes]:
        """Return the states by user with which the tasks of a round begin, and forget all that are not ``newest``."""
        self._states = {ref.sha256: self._states[ref.sha256] for ref in newest}
        return {task.user: self._states[task.state.sha256] for task in tasks if task.state is not None}

    def end(self, newest: Collection[Ref]) -> None:
        """Add the newest states to the run's objects, because personal models are a result of the run."""
        for ref in newest:
            self._objects.contents[ref.sha256] = self._states[ref.sha256]
