"""Give native clients a cache folder if the account that runs them has no writable one."""

from __future__ import annotations

import os
from pathlib import Path


def cache_environment(store: Path) -> dict[str, str]:
    """Return ``XDG_CACHE_HOME`` with a folder in ``store``, or no variable if this account has a writable cache folder.

    The home of a service account often does not exist or belongs to root.
    """
    # `Path.expanduser` raises an error if the account has no home.
    cache = Path(os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache"))
    # Before Python 3.14, `Path.exists` raises an error if this account may not enter a parent folder.
    nearest = next((folder for folder in (cache, *cache.parents) if os.path.exists(folder)), cache)
    if cache.is_absolute() and os.access(nearest, os.W_OK | os.X_OK):
        return {}
    return {"XDG_CACHE_HOME": str((store / "cache").absolute())}
