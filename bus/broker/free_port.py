"""Check that a port is free before a child process listens on it, so that the operator gets a clear error at once."""

from __future__ import annotations

import socket

from fedbus.bus.errors import listen_error


def check_port_free(host: str, port: int, *, hint: str) -> None:
    """Check that a server could listen on ``port`` now.

    Raises:
        PortTakenError: the port is in use, or this process may not use it. ``hint`` explains how to choose another.
        HostUnusableError: ``host`` is not an address of this machine.
    """
    with socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET) as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind((host, port))
        except OSError as error:
            raise listen_error(host, port, error, hint=hint) from None
