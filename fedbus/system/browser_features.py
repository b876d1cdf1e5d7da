"""Let a headless browser keep the results of frozen layers from one command to the next.

A page keeps them in IndexedDB, within a limit of its own. These databases belong to a profile and an origin, but each
command has a new profile, and its gateway a new port. So the profile gets a link to a folder that lasts, and the
browser opens the gateway as ``ORIGIN``.
"""

from __future__ import annotations

import logging
import os
from pathlib import Path

from fedbus.bus.process.file_locks import try_lock

ORIGIN = "http://localhost"
"""Browsers trust this origin without HTTPS, and every gateway serves its host name."""
log = logging.getLogger(__name__)


class LastingDatabases:
    """A folder for the databases of one browser at a time."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._lock: int | None = None
        self._link: Path | None = None

    def lend(self, link: Path) -> bool:
        """Make ``link`` a link to the folder until `take_back`. Return False if it is in use or cannot be written."""
        try:
            self._folder.mkdir(parents=True, exist_ok=True, mode=0o700)
            self._lock = os.open(self._folder, os.O_RDONLY)
            if try_lock(self._lock) and os.access(self._folder, os.W_OK):
                link.symlink_to(self._folder.absolute(), target_is_directory=True)
                self._link = link
                return True
        except OSError as error:
            log.warning(
                "the browser keeps no results for later runs, because %s cannot be used: %s", self._folder, error
            )
        self.take_back()
        return False

    def take_back(self) -> None:
        """Remove the link, and let the next browser have the folder. Call this when the browser has ended."""
        if self._link is not None:
            self._link.unlink(missing_ok=True)
            self._link = None
        if self._lock is not None:
            os.close(self._lock)
            self._lock = None
