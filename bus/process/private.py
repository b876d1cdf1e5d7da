"""Keep the machine's other accounts out of what fedbus stores for itself, whatever the umask is.

Both functions also restrict what exists already. They only warn if that fails, because some file systems have no
permissions. Results that people pass on, such as reports and models, follow the umask instead.
"""

from __future__ import annotations

import contextlib
import logging
import os
import stat
from pathlib import Path

from fedbus.bus.process.systems import create_file, create_private_folder, make_private

log = logging.getLogger(__name__)


def private_folder(path: Path) -> Path:
    """Create a folder if it is missing, restrict it to this account, and return it.

    A folder that others need too, such as ``/tmp`` or the working directory, stays as it is.
    """
    create_private_folder(path)
    if not _is_shared(path):
        _restrict(path)
    return path


def private_file(path: Path) -> Path:
    """Create an empty file if it is missing, restrict it to this account, and return it.

    This is for a file in a folder that a person has chosen, which keeps its permissions.
    """
    path.parent.mkdir(parents=True, exist_ok=True)
    with contextlib.suppress(FileExistsError):
        os.close(create_file(path, 0o600))
    if path.is_file():
        _restrict(path)
    return path


def _is_shared(folder: Path) -> bool:
    is_for_everybody = bool(folder.stat().st_mode & stat.S_ISVTX)
    with contextlib.suppress(FileNotFoundError):
        return is_for_everybody or Path.cwd().is_relative_to(folder.resolve())
    return is_for_everybody


def _restrict(path: Path) -> None:
    try:
        make_private(path)
    except OSError as error:
        log.warning("other accounts may be able to read %s (%s); restrict its permissions", path, error.strerror)
