"""Read and write large model arrays through memory-mapped files, so that they do not fill the memory."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from uuid import uuid4

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.encodings import Buffer
from fedbus.agents.core.rounds.server_update import NewArray, in_memory
from fedbus.agents.core.schemas.events import RoundPlanned
from fedbus.bus.interface import Objects
from fedbus.bus.objects.reader import SMALL
from fedbus.bus.process.files import temporary_folder
from fedbus.bus.schemas.values import Ref


@contextlib.asynccontextmanager
async def local_parents(objects: Objects, plan: RoundPlanned) -> AsyncIterator[tuple[Buffer, Buffer | None]]:
    """Yield the bytes of a round's base model, and of the state that its aggregation strategy keeps, if any."""
    async with objects.local(plan.base_model) as base_model:
        if plan.server_state is None:
            yield base_model, None
            return
        async with objects.local(plan.server_state) as server_state:
            yield base_model, server_state


@contextlib.contextmanager
def new_arrays() -> Iterator[NewArray]:
    """Yield a function that creates a float32 array of zeros, to be stored with ``put_array``.

    Arrays above 4 MiB are memory-mapped files, which are deleted at the end of the block.
    """
    with contextlib.ExitStack() as stack:
        folders: list[Path] = []

        def new(count: int) -> NDArray[np.float32]:
            if 4 * count <= SMALL:
                return in_memory(count)
            if not folders:
                folders.append(stack.enter_context(temporary_folder("model")))
            return np.memmap(folders[0] / uuid4().hex, "<f4", "w+", shape=(count,))

        yield new


async def put_array(objects: Objects, values: NDArray[np.float32], media_type: str) -> Ref:
    """Store an array from ``new_arrays`` as an object, and return its reference."""
    if not isinstance(values, np.memmap):
        return await objects.put(values.data, media_type=media_type)
    assert values.filename is not None
    # No flush is needed: reading the file returns what was written to its mapping.
    return await objects.put_file(Path(values.filename), media_type)
