"""Serve the review page of a site's label list while the site runs, and log where it is."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import sys
from collections.abc import Collection
from pathlib import Path
from urllib.parse import urlsplit

from fedbus.bus.errors import FedbusError
from fedbus.data.wording import number_of

POLL_S = 0.5
RETRY_S = 3.0
_MOST_ADVISED = 20
"""The log advises no more labels than these, nor more than the site has photos."""
log = logging.getLogger(__name__)


def list_file(site_folder: Path) -> Path:
    """Return the CSV file of the site's label list. The underscore keeps its folder apart from those of runs."""
    return site_folder.absolute() / "_labels" / "photos.csv"


async def serve_review(site_folder: Path, ended: Collection[str] = ()) -> None:
    """Serve the page as soon as the list has photos, until cancelled. The site goes on if that fails.

    Args:
        ended: the runs that were over when the site started.
    """
    file = list_file(site_folder)
    while not file.with_suffix(".sqlite").is_file():  # noqa: ASYNC110
        await asyncio.sleep(POLL_S)
    logged = ""
    while True:
        try:
            await _serve(file, ended)
        except (FedbusError, OSError, ImportError) as error:
            reason = error.with_hint if isinstance(error, FedbusError) else str(error)
            if reason != logged:
                log.warning("this site does not serve the review page for now: %s", reason)
            logged = reason
        await asyncio.sleep(RETRY_S)


async def _serve(file: Path, ended: Collection[str]) -> None:
    # Sites without photos lack the packages for these.
    from fedbus.labels.label_list import LabelList
    from fedbus.labels.server import review_page

    labels = LabelList(file)

    def listed_after(earlier: str) -> tuple[str, int] | None:
        """Return the listed run and the number of its training photos, if it is another run."""
        if not labels.store_path.is_file():
            return None
        with labels.opened() as store:
            run = store.run().name
            return None if run in ("", earlier) else (run, len(store.entries()))

    async def run_after(earlier: str) -> tuple[str, int]:
        while True:
            # A list that is locked for long must not end the page. Its other errors reach the page and the learner.
            with contextlib.suppress(FedbusError):
                if listed := await asyncio.to_thread(listed_after, earlier):
                    return listed
            await asyncio.sleep(POLL_S)

    run, photos = await run_after("")
    async with review_page(labels) as address:
        port = urlsplit(address).port
        # Other accounts can read the journal, and the address lets them see the photos.
        place = f"the address that this command prints: {labels.review_command}" if _logs_to_journal() else address
        while True:
            if run in ended:
                log.info("%s: is over; for a later run, you can label photos at %s", run, place)
            else:
                some = "ten to twenty photos" if photos >= _MOST_ADVISED else f"up to {number_of(photos, 'photos')}"
                log.info("%s: label %s, which the next round uses, at %s", run, some, place)
            log.info("%s: or label them in a spreadsheet: %s", run, file)
            log.info("to open the page on another computer, run there: ssh -L %s:127.0.0.1:%s THIS_MACHINE", port, port)
            run, photos = await run_after(run)


def _logs_to_journal() -> bool:
    """Return whether systemd's journal gets the log. A terminal may only have inherited the variable."""
    stream = os.environ.get("JOURNAL_STREAM")
    if not stream:
        return False
    status = os.fstat(sys.stderr.fileno())
    return stream == f"{status.st_dev}:{status.st_ino}"
