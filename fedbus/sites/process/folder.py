"""Open and lock a site's folder. Each command does that first, so all other modules find today's format."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator
from pathlib import Path

from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.bus.formats import StoredFormat
from fedbus.bus.process.folder_format import migrate_folder, read_format
from fedbus.bus.process.private import private_file
from fedbus.bus.process.systems import locked_file, open_to_append
from fedbus.sites.records.audit import SENT_LOG
from fedbus.sites.records.study_book import STUDIES

SITE_FOLDER = StoredFormat("the site's folder", 1)


@contextlib.contextmanager
def locked(folder: Path) -> Iterator[None]:
    """Create or migrate the folder, and keep a second site out of it. The lock is that of the log of sent messages.

    Raises:
        LaterFormatError: a later version has written the folder.
        WrongUsageError: a site runs in it, or its records are damaged.
    """
    read_format(folder, SITE_FOLDER)
    path = private_file(folder / SENT_LOG)
    with open(path, "ab", opener=open_to_append), locked_file(path) as is_locked:
        if not is_locked:
            raise WrongUsageError(f"a site is already running in {folder.absolute()}", hint="stop it, or use --out")
        migrate_folder(folder, SITE_FOLDER, _migrate)
        yield


def open_to_join(folder: Path, *, is_preview: bool) -> None:
    """Raise the errors of ``locked`` at once, because reading large data takes minutes. A new folder stays as it is.

    Args:
        is_preview: whether nothing will be sent, so that a site of this version may be running.
    """
    is_current = read_format(folder, SITE_FOLDER) == SITE_FOLDER.number
    is_new = not ((folder / SENT_LOG).is_file() or (folder / STUDIES).is_dir())
    if not (is_new or (is_preview and is_current)):
        with locked(folder):
            pass


def open_for_operator(folder: Path) -> None:
    """Open the folder to read its requests and its audit trail, or to decide. The site may be running.

    These records are the same in all formats. So if the folder cannot be migrated now, the operator can still refuse a
    study, and the site's next start migrates it.

    Raises:
        LaterFormatError: a later version has written the folder.
        WrongUsageError: no site has run in it.
    """
    is_current = read_format(folder, SITE_FOLDER) == SITE_FOLDER.number
    if not (folder / SENT_LOG).is_file():
        hint = 'go to the folder of fedbus site join, or name it with --out; wait until the site says "is connected"'
        raise WrongUsageError(f"no site has run in {folder.absolute()}", hint=hint)
    if not is_current and _is_own(folder / SENT_LOG):
        # A running site would go on writing its own format. The folder may also be damaged or read-only.
        with contextlib.suppress(WrongUsageError, OSError), locked(folder):
            pass


def _is_own(path: Path) -> bool:
    """Return whether this account owns a file. The site could not read what another one writes, as under sudo."""
    return not hasattr(os, "geteuid") or path.stat().st_uid == os.geteuid()


def _migrate(folder: Path) -> None:
    # Imported here, because the operator's commands would start more slowly.
    from fedbus.sites.process.migration import migrate

    migrate(folder)
