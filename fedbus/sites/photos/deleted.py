"""Erase the thumbnails of photos that their owner has deleted, also while no run is open.

Features, sides, groups and labels stay. So a photo that comes back is decoded once more, and counts as it did before.
"""

from __future__ import annotations

import asyncio
import logging
import threading
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple
from weakref import WeakKeyDictionary

from fedbus.bus.errors import FedbusError
from fedbus.data.wording import number_of
from fedbus.sites.examples.data_files import data_errors_as_problems
from fedbus.sites.learner import SiteSetup
from fedbus.sites.photos.record import RECORD, Record, opened_record
from fedbus.sites.photos.review_page import list_file

POLL_S = 1.0
GRACE_S = 60.0
"""Seconds without a change before anything is erased. A folder may be moved or unmounted only for a moment."""
log = logging.getLogger(__name__)


class Collected(NamedTuple):
    """The ids of the photos that a run has last found. It may ask for their thumbnails at any time."""

    site_folder: Path
    photos: frozenset[str]


COLLECTED = WeakKeyDictionary[object, Collected]()
"""What each open run has last found, keyed by its collector."""
COLLECTING = threading.Lock()
"""Held while photos are collected or erased. So a second run waits for the first run's pass, and reuses it."""


async def keep_erasing(setup: SiteSetup, site_folder: Path, changes: Callable[[], int]) -> None:
    """Erase thumbnails after each change of the data, until cancelled. ``changes`` counts these."""
    seen = None
    due_at = None
    while True:
        if (state := (changes(), _in_open_runs(site_folder))) != seen:
            seen = state
            due_at = time.monotonic() + GRACE_S
        if due_at is not None and time.monotonic() >= due_at:
            try:
                if await asyncio.to_thread(erase_deleted, setup, site_folder):
                    due_at = None
            except (FedbusError, OSError, ImportError) as error:
                log.warning("the site keeps the thumbnails of deleted photos for now: %s", error)
                due_at = None
        await asyncio.sleep(POLL_S)


def erase_deleted(setup: SiteSetup, site_folder: Path) -> bool:
    """Erase the thumbnails of absent photos in the record and the label list. Return False during a pass.

    Raises FedbusError if the data cannot be listed, as when their folder is missing.
    """
    if not (site_folder / RECORD).is_file():
        return True
    # Sites without photos lack the packages for this.
    from fedbus.labels.label_list import LabelList

    if not COLLECTING.acquire(blocking=False):
        return False
    try:
        with opened_record(site_folder) as record:
            collected = _in_open_runs(site_folder)
            present = frozenset[str]().union(*collected) if collected else _in_files(setup, site_folder, record)
            erased = record.erase_thumbnails(but=present)
        labels = LabelList(list_file(site_folder))
        if labels.store_path.is_file():
            with labels.opened() as store:
                store.erase_thumbnails(but=present)
    finally:
        COLLECTING.release()
    if erased:
        log.info("has erased the thumbnails of %s; their labels stay", number_of(erased, "removed photos"))
    return True


def _in_open_runs(site_folder: Path) -> list[frozenset[str]]:
    # A copy, because the thread of a run may add itself meanwhile.
    collectors = [reference() for reference in COLLECTED.keyrefs()]
    found = filter(None, map(COLLECTED.get, filter(None, collectors)))
    return [each.photos for each in found if each.site_folder == site_folder.absolute()]


def _in_files(setup: SiteSetup, site_folder: Path, record: Record) -> set[str]:
    """Return the photos whose files still have their names. This reads none of them."""
    from fedbus.data.sites.photo_files import PhotoListing

    listing = PhotoListing((), setup.without, setup.mapping, log.debug, site_folder)
    with ExitStack() as stack, data_errors_as_problems():
        names = {file.source.name for file in listing.of(setup.data, setup.held_out, stack).files}
    photos = record.photos_by_content()
    return {photos[file.content] for name, file in record.files().items() if name in names}
