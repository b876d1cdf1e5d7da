"""Offer the objects of a recording as an object store for a replay."""

from __future__ import annotations

from fedbus.bus.errors import ObjectCorruptError
from fedbus.bus.memory.objects import MemoryObjects
from fedbus.bus.schemas.values import Ref
from fedbus.replays.recorded import Objects, find_object


class RecordedStore(MemoryObjects):
    """The objects of a recording, with errors that name the recording."""

    def __init__(self, objects: Objects) -> None:
        super().__init__()
        self._recorded = objects

    def read(self, ref: Ref) -> bytes:
        """Return the content of an object, or raise ObjectMissingError."""
        return find_object(self._recorded, ref)

    async def expect(self, ref: Ref) -> None:
        """Raise ObjectCorruptError if an object has another size than its reference states."""
        if (size := len(self.read(ref))) != ref.size:
            raise ObjectCorruptError(f"model {ref.sha256} has {size} bytes, but {ref.size} according to the plan")
