"""Let a command fill the label list of its run, and word the lines about it."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from pathlib import Path

from fedbus.agents.core.schemas.events import RunStarted
from fedbus.bus.interface import EventBus
from fedbus.cli.shared.console import print_notice
from fedbus.data.dataset import DatasetManifest
from fedbus.labels.errors import LabelListError
from fedbus.labels.from_run import list_if_possible
from fedbus.labels.kept_adviser import adviser_of
from fedbus.labels.label_list import LabelList


def remember_originals(folder: Path, prepared: DatasetManifest) -> None:
    """Store the folder of a dataset's photos in its label list. Runs lack this path, because people share them."""
    if prepared.image is None or not folder.is_dir():
        return
    # If the list cannot be written, `listed_labels` reports that.
    with suppress(LabelListError), LabelList.of_folder(prepared.name).opened() as store:
        store.set_folder(folder)


async def listed_labels(bus: EventBus, started: RunStarted) -> list[str]:
    """Write the list if the run has a labeller, and return the lines to print. A failure is only a notice."""
    labels = await list_if_possible(bus, started, print_notice)
    if labels is None:
        return []
    try:
        return await asyncio.to_thread(lines_about, labels)
    except LabelListError as error:
        print_notice(error.with_hint)
        return []


def lines_about(labels: LabelList) -> list[str]:
    """Return the path of the list with the next step, and the command of its page."""
    with labels.opened() as store, store.locked():
        is_complete = adviser_of(store).is_complete(store.corrections())
    advice = "All are by a person. Correct any mistakes" if is_complete else "Check the first twenty"
    return [
        f"{labels.path}: the photos' labels. {advice}, then train again. Edit the file, or open its page:",
        f"  {labels.review_command}",
    ]
