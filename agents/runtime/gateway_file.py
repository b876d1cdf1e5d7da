"""Decide whether a gateway writes its address into this folder, where commands and clients look for it."""

from __future__ import annotations

import os
import socket
from pathlib import Path
from urllib.parse import urlsplit

from fedbus.agents.runtime.connection import DEFAULT_STORE, GATEWAY_FILE, read_connection
from fedbus.bus.broker.settings import BusSettings

CONNECT_S = 2.0
"""Seconds to wait until a gateway accepts a connection."""


def gateway_file(broker: BusSettings) -> Path | None:
    """Return the file for the address of a new gateway, if ``broker`` is this folder's and has no running gateway."""
    instance = read_connection()
    if instance is None or not instance.has_broker(broker) or not os.access(DEFAULT_STORE, os.W_OK):
        return None
    file = DEFAULT_STORE / GATEWAY_FILE
    if file.exists() and is_listening(instance.gateway_url):
        return None
    return file


def is_listening(url: str) -> bool:
    """Return whether a program accepts connections at the host and port of an HTTP or HTTPS address."""
    try:
        parts = urlsplit(url)
        port = parts.port or (443 if parts.scheme == "https" else 80)
        socket.create_connection((parts.hostname or "", port), timeout=CONNECT_S).close()
    except OSError, ValueError:
        return False
    return True
