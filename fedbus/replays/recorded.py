"""Look up what a replay needs in a recording, with errors that say what the recording lacks."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

from fedbus.agents.core.schemas.events import RunStarted
from fedbus.bus.errors import ObjectCorruptError, ObjectMissingError
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.values import Ref
from fedbus.coordinator.deletion.withdrawn_runs import check_not_withdrawn

Objects = Mapping[str, bytes]
"""Content of objects by SHA-256."""


def first_start(events: Iterable[Stored]) -> RunStarted | None:
    """Return the ``run.started`` among the events of a run, or None."""
    return next((stored.event.data for stored in events if isinstance(stored.event.data, RunStarted)), None)


def recorded_start(events: Sequence[Stored]) -> RunStarted:
    """Return the ``run.started`` among the events of a recording.

    Raises:
        ObjectMissingError: there is none.
        SiteWithdrawnError: a site has withdrawn its data, which has erased the updates that a replay needs.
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


def find_model(objects: Objects, ref: Ref) -> bytes:
    """Return the bytes of a recorded model.

    Raises:
        ObjectMissingError: the recording does not have the model.
        ObjectCorruptError: the length is not a multiple of 4, as that of every model is.
    """
    data = find_object(objects, ref)
    if len(data) % 4:
        raise ObjectCorruptError(f"model {ref.sha256} has {len(data)} bytes, which is not a multiple of 4")
    return data
