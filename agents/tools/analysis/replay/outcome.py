"""The result of a replay, with every difference from the recording, and access to the recorded start and objects."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Literal, get_args

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.rounds.aggregation import MakeModel
from fedbus.agents.core.schemas.events import RunStarted
from fedbus.agents.runtime.deletion.withdrawn_runs import check_not_withdrawn
from fedbus.bus.errors import ObjectCorruptError, ObjectMissingError
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.values import Ref

Role = Literal["labeller", "dispatcher", "gateway", "aggregator", "evaluator", "helper"]
ROLES: tuple[Role, ...] = get_args(Role)
Objects = Mapping[str, bytes]
"""Content of objects by SHA-256."""
EventOrReason = Payload | MakeModel | str | None
"""The event that the rules give in place of a recorded one. If they give none, it is the reason as a text, None, or
``MakeModel`` if the aggregator would make the round's model instead."""


@dataclass(frozen=True)
class Difference:
    """A difference between replay and recording.

    Attributes:
        sequence: sequence of the recorded event.
        role: the agent that published it.
        what: the part of the event that differs, for a message.
        recorded: the recorded value.
        replayed: the value according to the replay.
    """

    sequence: int
    role: Role
    what: str
    recorded: str
    replayed: str

    def __str__(self) -> str:
        return f"event {self.sequence}, {self.role}: {self.what}: recorded {self.recorded}, replayed {self.replayed}"


@dataclass
class Replay:
    """The result of replaying one run.

    Attributes:
        run: the run's name.
        models: SHA-256 of each round's model according to the replay.
        differences: all differences from the recording, in stream order.
        checked: number of replayed events by agent.
        privacy: for a protected run, the ε that follows from its sums and what a replay cannot check, in words.
        first_round: the first round whose objects the run keeps. Of earlier ones, only the events are checked.
    """

    run: str
    models: dict[int, str] = field(default_factory=dict)
    differences: list[Difference] = field(default_factory=list)
    checked: Counter[Role] = field(default_factory=Counter)
    privacy: str = ""
    first_round: int = 1

    @property
    def final_model(self) -> str | None:
        """SHA-256 of the last round's model according to the replay."""
        return self.models[max(self.models)] if self.models else None

    def differ(self, sequence: int, role: Role, what: str, recorded: object, replayed: object) -> None:
        """Add a difference."""
        self.differences.append(Difference(sequence, role, what, _one_line(recorded), _one_line(replayed)))

    def compare(self, sequence: int, role: Role, what: str, recorded: object, replayed: object) -> None:
        """Add a difference if the two values are not equal."""
        if recorded != replayed:
            self.differ(sequence, role, what, recorded, replayed)

    def expect(self, stored: Stored, role: Role, what: str, replayed: object) -> None:
        """Count a replayed event, and add a difference if it is not the recorded one."""
        self.checked[role] += 1
        self.compare(stored.sequence, role, what, stored.event.data, replayed)


def first_start(events: Iterable[Stored]) -> RunStarted | None:
    """Return the ``run.started`` among the events of a run, or None."""
    return next((stored.event.data for stored in events if isinstance(stored.event.data, RunStarted)), None)


def recorded_start(events: Sequence[Stored]) -> RunStarted:
    """Return the ``run.started`` among the events of a recording.

    Raises:
        ObjectMissingError: there is none.
        SiteWithdrawnError: the run cannot be replayed.
    """
    check_not_withdrawn(events)
    if (started := first_start(events)) is None:
        raise ObjectMissingError("the recording has no run.started event")
    return started


def find_object(objects: Objects, ref: Ref) -> bytes:
    """Return the content of a recorded object.

    Raises:
        ObjectMissingError: the recording does not have the object.
    """
    if ref.sha256 not in objects:
        raise ObjectMissingError(f"the recording has no object {ref.sha256}", hint="record again with --include all")
    return objects[ref.sha256]


def parameters_of(objects: Objects, ref: Ref) -> NDArray[np.float32]:
    """Return the trainable parameters float32 [n] of a recorded model.

    Raises:
        ObjectMissingError: the recording does not have the model.
        ObjectCorruptError: the length is not a multiple of a float32's size.
    """
    data = find_object(objects, ref)
    if len(data) % 4:
        raise ObjectCorruptError(f"model {ref.sha256} has {len(data)} bytes, which is not a multiple of 4")
    return np.frombuffer(data, "<f4").astype(np.float32)


def _one_line(value: object) -> str:
    """Format a recorded or replayed value as one line."""
    if isinstance(value, Payload):
        return f"{value.TYPE} {value.model_dump_json(exclude={'run', 'round'})}"
    return "nothing" if value is None else str(value)
