"""Find the result of a fit among the events of its run."""

from __future__ import annotations

from collections.abc import Iterable

from fedbus.agents.core.schemas.events import ModelPublished
from fedbus.agents.core.schemas.fits import FitResult
from fedbus.bus.interface import Objects
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.values import Ref


def result_in(events: Iterable[Stored]) -> Ref | None:
    """Return the reference to a fit's result, which the event of its last model has. Return None without one."""
    for stored in events:
        data = stored.event.data
        if isinstance(data, ModelPublished) and data.fit and data.fit.result:
            return data.fit.result
    return None


async def read_result(objects: Objects, events: Iterable[Stored]) -> FitResult | None:
    """Return the result of a fit that has converged, and None for any other run."""
    ref = result_in(events)
    return None if ref is None else FitResult.model_validate_json(await objects.get(ref))
