"""Keep other accounts of the machine out of a site's records, including those that an earlier version has written.

The hidden folders are private from their creation on. That leaves the log, and the folder of each run, whose report has
the site's own table of patients.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable
from pathlib import Path

from fedbus.bus.process.systems import make_private

log = logging.getLogger(__name__)
_ONLY_OWNER = 0o600
_RESULTS = ("model", "report")
"""A folder with one of these is a run's, and not the operator's own folder of the same name."""


def protect_log(path: Path) -> None:
    """Make the log readable only by this account."""
    if _protect(path):
        # ``make_private`` has also set the right to execute, which only folders need.
        path.chmod(_ONLY_OWNER)


def protect_results(folders: Iterable[Path]) -> None:
    """Make those of these folders of runs private that have results."""
    for folder in folders:
        if any((folder / name).is_dir() for name in _RESULTS):
            _protect(folder)


def _protect(path: Path) -> bool:
    """Return whether that has worked. A site still runs on a file system without permissions."""
    try:
        make_private(path)
    except OSError as error:
        log.warning("other accounts may be able to read %s (%s); restrict its permissions", path, error.strerror)
        return False
    return True
