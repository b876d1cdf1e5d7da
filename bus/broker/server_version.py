"""The oldest nats-server that fedbus works with."""

from __future__ import annotations

import re

from fedbus.bus.errors import ServerTooOldError

OLDEST = (2, 12, 5)
"""Servers before 2.12 lack atomic batches, and those before 2.11 batched direct get. Earlier releases of 2.12 fail
tests in ``tests/broker/bus`` that delete objects or consumers while they are in use."""


def check_server_version(text: str, place: str) -> None:
    """Check the version in a server's greeting, or in the output of ``nats-server --version``.

    Args:
        place: address or path of the server, for the message.

    Raises:
        ServerTooOldError: the version is older than ``OLDEST``. A text without a version is accepted.
    """
    version = re.search(r"(\d+)\.(\d+)\.(\d+)", text)
    if version and tuple(map(int, version.groups())) < OLDEST:
        raise ServerTooOldError(
            f"nats-server {version[0]} at {place} is too old, fedbus needs {'.'.join(map(str, OLDEST))} or later",
            hint="upgrade it, or use the one that comes with fedbus: `fedbus broker`",
        )
