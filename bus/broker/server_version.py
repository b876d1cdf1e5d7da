"""Check that the version of a nats-server is new enough for the bus."""

from __future__ import annotations

import re

from fedbus.bus.errors import ServerTooOldError

OLDEST_VERSION = (2, 10, 0)
"""The oldest version that completes a run."""
RELIABLE_VERSION = (2, 12, 5)
"""The oldest version that passes ``tests/broker/bus``. Servers before 2.12 lack atomic batches, and those before 2.11
batched direct get. Earlier releases of 2.12 can stall if objects or consumers are deleted while they are in use."""
UPGRADE_HINT = f"upgrade it to {'.'.join(map(str, RELIABLE_VERSION))} or later, or use the bundled one: `fedbus broker`"


def check_server_version(text: str, address: str) -> str:
    """Check the version in a server's greeting or in ``nats-server --version``. Return a warning, or an empty text.

    Args:
        address: address or path of the server, for the message.

    Raises:
        ServerTooOldError: the version is older than ``OLDEST_VERSION``. A text without a version is accepted.
    """
    found = re.search(r"(\d+)\.(\d+)\.(\d+)", text)
    if found is None:
        return ""
    version = tuple(map(int, found.groups()))
    if version >= RELIABLE_VERSION:
        return ""
    if version < OLDEST_VERSION:
        raise ServerTooOldError(
            f"nats-server {found[0]} at {address} is too old, fedbus needs {OLDEST_VERSION[0]}.{OLDEST_VERSION[1]}",
            hint=UPGRADE_HINT,
        )
    return f"nats-server {found[0]} at {address} completes runs, but agents can stall with it after a fault"
