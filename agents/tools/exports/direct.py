"""Let tracker libraries bypass the proxies of the environment when they connect to this machine."""

from __future__ import annotations

import os
from urllib.parse import urlsplit

from fedbus.agents.runtime.machine import is_this_machine


def connect_directly(url: str) -> None:
    """If the URL is on this machine, add its host to ``no_proxy`` in the environment of this process.

    The libraries open their own connections and have no argument for this. Other hosts keep their proxy.
    """
    if not is_this_machine(url):
        return
    host = urlsplit(url).hostname or ""
    # Without a value in `no_proxy`, the libraries read `NO_PROXY`. So copy its hosts.
    bypassed = os.environ.get("no_proxy") or os.environ.get("NO_PROXY") or ""
    if host not in bypassed.split(","):
        os.environ["no_proxy"] = f"{bypassed},{host}".lstrip(",")
