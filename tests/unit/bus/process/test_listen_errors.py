"""The error names the port only if the port is the problem, and otherwise the host."""

from __future__ import annotations

import errno
import os
import socket

import pytest

from fedbus.bus.errors import HostUnusableError, PortTakenError, listen_error


@pytest.mark.parametrize(
    ("error", "kind"),
    [
        (socket.gaierror(socket.EAI_NONAME, "Name or service not known"), HostUnusableError),
        (OSError(errno.EADDRNOTAVAIL, os.strerror(errno.EADDRNOTAVAIL)), HostUnusableError),
        (OSError(errno.EADDRINUSE, os.strerror(errno.EADDRINUSE)), PortTakenError),
        (OSError(errno.EACCES, os.strerror(errno.EACCES)), PortTakenError),
    ],
)
def test_the_hint_fits_the_cause(error: OSError, kind: type[Exception]) -> None:
    result = listen_error("some.name", 80, error, hint="choose another port")
    assert type(result) is kind
    assert "some.name" in result.message
    assert ("port" in result.hint) == (kind is PortTakenError)
