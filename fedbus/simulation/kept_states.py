"""Limit the memory of a simulation, by keeping only the newest state of each user."""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Sequence

from fedbus.agents.core.schemas.events import TaskAssigned
from fedbus.bus.interface import DEFAULT_TYPE, reference_to
from fedbus.bus.memory.objects import MemoryObjects
from fedbus.bus.schemas.values import Ref


class KeptStates:
    """Keeps the newest state of each user in memory.

    The simulation calls ``begin`` before each round, ``add`` for each update, and ``end`` after the run. Their argument
    ``newest`` refers to the current state of every user who has one.

    Args:
        objects: gets all states if ``keeps_all``, for a recording that has them. Otherwise, it gets the last ones.
        first: the states in ``objects`` with which the users begin, if the run continues an earlier one.
    """

    def __init__(self, objects: MemoryObjects, first: Collection[Ref] = (), *, keeps_all: bool) -> None:
        self._objects = objects
        self._keeps_all = keeps_all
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

    def read(self, state: Ref) -> bytes:
        """Return the content of a user's newest state."""
        return self._states[state.sha256]

    def end(self, newest: Collection[Ref]) -> None:
        """Add the newest states to the run's objects, because personal models are a result of the run."""
        for ref in newest:
            self._objects.contents[ref.sha256] = self._states[ref.sha256]
