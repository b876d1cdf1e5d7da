"""Keep the files of a headless browser in its own profile, apart from the files of the user's own Chromium."""

from __future__ import annotations

import atexit
import contextlib
import functools
import os
from pathlib import Path

from fedbus.bus.process.files import temporary_folder

_SOCKET = "org.chromium.Chromium.XXXXXX/SingletonSocket"
"""Path below ``TMPDIR`` of Chromium's socket. The socket's folder remains when Chromium is stopped."""
_SOCKET_PATH_BYTES = 107
"""Maximum length of a socket's path on Linux, in bytes."""


def browser_environment(profile: Path) -> dict[str, str]:
    """Return environment variables that make Chromium write crash reports, caches and temporary files to ``profile``.

    With ``--user-data-dir`` alone, Chromium writes crash reports and caches into the home folder. Chromium also
    creates a socket in ``TMPDIR``, and Linux limits the length of its path. So a profile with a long path gets a
    shorter ``TMPDIR``, which this process deletes when it ends. If even that is too long, ``TMPDIR`` stays unchanged.
    """
    folders = {"XDG_CONFIG_HOME": str(profile / "config"), "XDG_CACHE_HOME": str(profile / "cache")}
    folder = profile if _holds_socket(profile) else _folder_of_this_process()
    return folders | {"TMPDIR": str(folder)} if _holds_socket(folder) else folders


def _holds_socket(folder: Path) -> bool:
    return len(os.fsencode(folder / _SOCKET)) <= _SOCKET_PATH_BYTES


@functools.cache
def _folder_of_this_process() -> Path:
    stack = contextlib.ExitStack()
    atexit.register(stack.close)
    return stack.enter_context(temporary_folder("tabs"))
