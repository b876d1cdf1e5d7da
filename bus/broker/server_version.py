"""The versions of nats-server that fedbus works with."""

from __future__ import annotations

import re

from fedbus.bus.errors import ServerTooOldError

OLDEST = (2, 10, 0)
"""The oldest version that completes a run."""
RELIABLE = (2, 12, 5)
"""The oldest version that passes ``tests/broker/bus``. Servers before 2.12 lack atomic batches, and those before 2.11
batched direct get. Earlier releases of 2.12 can stall if objects or consumers are deleted while they are in use."""
UPGRADE = f"upgrade it to {'.'.join(map(str, RELIABLE))} or later, or use the bundled one: `fedbus broker`"


def check_server_version(text: str, place: str) -> str:
    """Check the version in a server's greeting or in ``nats-server --version``. Return a warning, or an empty text.

    Args:
        place: address or path of the server, for the message.

    Raises:
        ServerTooOldError: the version is older than ``OLDEST``. A text without a version is accepted.
    """
    found = re.search(r"(\d+)\.(\d+)\.(\d+)", text)
    if found is None or (version := tuple(map(int, found.groups()))) >= RELIABLE:
        return ""
    if version < OLDEST:
        raise ServerTooOldError(
            f"nats-server {found[0]} at {place} is too old, fedbus needs {OLDEST[0]}.{OLDEST[1]}", hint=UPGRADE
        )
    return f"nats-server {found[0]} at {place} completes runs, but agents can stall with it after a fault"
