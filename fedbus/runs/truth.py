"""Read the true classes of the users' examples, by which pages mark the labels that a run made wrong on purpose."""

from __future__ import annotations

from fedbus.agents.core.schemas.events import RunStarted
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.bus.errors import ObjectMissingError
from fedbus.bus.interface import EventBus
from fedbus.bus.recording.documents import read_document

MAX_TRUTH_BYTES = 8 << 20
"""Largest object that is read for a page. It has the classes of about two million examples."""
NO_TRUTH = b"{}"


async def read_truth(bus: EventBus, started: RunStarted) -> bytes:
    """Return JSON with the true class indices by user. It names no user unless the run makes labels wrong."""
    labelling = started.config.labelling
    if labelling.provider != "truth" or not labelling.error_rate:
        return NO_TRUTH
    try:
        truth = (await read_document(bus, started.dataset, RunDataset)).truth
        return await bus.objects.get(truth) if truth and truth.size <= MAX_TRUTH_BYTES else NO_TRUTH
    except ObjectMissingError:
        return NO_TRUTH
