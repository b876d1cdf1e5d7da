"""Take the screenshots of README and docs from runs with a fixed seed: ``make screenshots``.

This script starts fedbus in a temporary folder, opens the dashboard in Chromium, and writes each view to docs/pictures
as a PNG with 256 colours. ``make screenshots ARGS="NAME …"`` takes only the screenshots with these names.
``ARGS=runs/NAME/report.html`` takes the picture of corrected photos from a report of ``make scenario``,
``ARGS=labels/NAME.csv`` that of the review page from its labels, and ``ARGS=GroceryStoreDataset`` that of an owner's
page from a clone of that repository.
"""

from __future__ import annotations

import asyncio
import sys
from functools import partial
from pathlib import Path

from playwright.async_api import expect

from docs.screenshots.dashboard import NAMES, dashboard
from docs.screenshots.other_pages import element, lesson, owner
from docs.screenshots.results import LEAKS, corrected, leak, review
from docs.screenshots.studies import fit, sites, study

SEPARATE = {
    **{name: partial(leak, name) for name in LEAKS},
    **{take.__name__: take for take in (element, lesson, sites, fit, study)},
}
"""The screenshots that each start what they need."""
OF_FILES = {".html": corrected, ".csv": review}


async def main(names: list[str]) -> None:
    """Take the screenshots with these names, or all."""
    expect.set_options(timeout=120_000)
    if names and (take_file := OF_FILES.get(Path(names[0]).suffix)):
        await take_file(Path(names[0]))
        return
    if names and Path(names[0], "dataset").is_dir():
        await owner(Path(names[0]))
        return
    known = [*SEPARATE, *NAMES]
    chosen = set(names or known)
    if unknown := chosen.difference(known):
        raise SystemExit(f"there is no screenshot {min(unknown)}; choose from {', '.join(known)}")
    for name, take in SEPARATE.items():
        if name in chosen:
            await take()
    if chosen.intersection(NAMES):
        await dashboard(chosen)


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1:]))
