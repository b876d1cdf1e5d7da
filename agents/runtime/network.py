"""Tell this machine's network addresses from those of others."""

from __future__ import annotations

import contextlib
import ipaddress
import os
import socket
from urllib.parse import urlsplit

from fedbus.agents.runtime.settings import ProcessSettings, variable

_LOCAL_HOST = variable(ProcessSettings, "local_host")


def is_loopback(host: str) -> bool:
    """Return True for ``localhost``, its subdomains, and every loopback address."""
    host = host.rstrip(".")
    if host == "localhost" or host.endswith(".localhost"):
        return True
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return False


def network_addresses(listens_on: str) -> list[str]:
    """Return the hosts for URLs at which other devices may reach a server that listens on this address.

    The address of the default route comes first. A laptop that only provides a hotspot has no such route.
    """
    if is_loopback(listens_on):
        return []
    if listens_on not in ("0.0.0.0", "::"):
        return [f"[{listens_on}]" if ":" in listens_on else listens_on]
    # Import it here, because all commands import this module.
    import psutil

    active = {name for name, state in psutil.net_if_stats().items() if state.isup}
    found = []
    for interface, entries in psutil.net_if_addrs().items():
        if interface in active:
            found += [entry.address for entry in entries if entry.family == socket.AF_INET]
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe, contextlib.suppress(OSError):
        # Connecting a UDP socket sends nothing, but chooses the local address. 192.0.2.1 is reserved for documentation.
        probe.connect(("192.0.2.1", 9))
        found.insert(0, probe.getsockname()[0])
    return [address for address in dict.fromkeys(found) if not is_loopback(address)]


def has_valid_host(url: str) -> bool:
    """Return whether a URL has a host, and either a valid port or none."""
    try:
        parts = urlsplit(url)
        # Reading ``port`` raises ValueError if the port is not a number or is out of range.
        return bool(parts.hostname) and parts.port != 0
    except ValueError:
        return False


def is_this_machine(url: str) -> bool:
    """Return True if the URL's host is a loopback address or name, or the one in ``FEDBUS_LOCAL_HOST``."""
    host = urlsplit(url).hostname
    return host is not None and (is_loopback(host) or host == os.environ.get(_LOCAL_HOST))


def note_own_gateway(url: str) -> None:
    """Tell this process and its children that a gateway runs on this machine, even at one of its network addresses."""
    if not keeps_secrets(url):
        os.environ[_LOCAL_HOST] = urlsplit(url).hostname or ""


def keeps_secrets(url: str) -> bool:
    """Return whether a token may be sent to this address: it is valid, and uses HTTPS or stays on this machine."""
    if not has_valid_host(url):
        return False
    scheme = urlsplit(url).scheme
    return scheme == "https" or (scheme == "http" and is_this_machine(url))
