"""Choose the proxy for an address, by one rule for HTTP and WebSocket.

Left to themselves, the libraries disagree: httpx2 ignores the exceptions in the settings of Windows and macOS, and
websockets ignores ``all_proxy``. A client could then join its gateway but download nothing, or the reverse.
"""

from __future__ import annotations

import urllib.request
from importlib.util import find_spec
from urllib.parse import urlsplit

from fedbus.agents.runtime.network import has_valid_host, is_this_machine
from fedbus.bus.errors import FedbusError

_HTTP_SCHEMES = {"ws": "http", "wss": "https"}
_PORTS = {"http": 80, "https": 443}
_SOCKS_SCHEMES = ("socks5", "socks5h")
_SET_PROXY = "set https_proxy or http_proxy to http://HOST:PORT, or add the gateway's host to no_proxy"


class ProxyUnusableError(FedbusError):
    """fedbus cannot use the proxy that the environment or the system names.

    [Set another one, or an exception](../sites/join.md#proxies).
    """

    code = "proxy_unusable"


def proxy_for(url: str) -> str | None:
    """Return the URL of the proxy for this address, or None for a direct connection.

    Raises:
        ProxyUnusableError: the proxy's address is of no supported kind.
    """
    scheme = urlsplit(url).scheme
    proxies = urllib.request.getproxies()
    proxy = proxies.get(scheme) or proxies.get(_HTTP_SCHEMES.get(scheme, scheme)) or proxies.get("all")
    if not proxy or bypasses_proxy(url):
        return None
    if "://" not in proxy:
        proxy = f"http://{proxy}"
    _check_proxy(proxy, socks_module="python_socks" if scheme in _HTTP_SCHEMES else "socksio")
    return proxy


def bypasses_proxy(url: str) -> bool:
    """Return whether an address is on this machine, in ``no_proxy``, or among the exceptions of the system."""
    if is_this_machine(url):
        return True
    parts = urlsplit(url)
    scheme = _HTTP_SCHEMES.get(parts.scheme, parts.scheme)
    host_and_port = f"{parts.hostname}:{parts.port or _PORTS.get(scheme)}"
    # httpx2 understands these entries of no_proxy, and urllib does not.
    further_forms = {"*", f"{scheme}://{parts.hostname}", f"{scheme}://{host_and_port}"}
    entries = urllib.request.getproxies().get("no", "").split(",")
    if any(entry.strip() in further_forms for entry in entries):
        return True
    return bool(urllib.request.proxy_bypass(host_and_port))


def _check_proxy(proxy: str, socks_module: str) -> None:
    # No message quotes the address, which can contain a password.
    if not has_valid_host(proxy):
        raise ProxyUnusableError("the proxy's address has no valid host and port", hint=_SET_PROXY)
    parts = urlsplit(proxy)
    if parts.path.strip("/"):
        raise ProxyUnusableError("the proxy's address names a file, but fedbus reads no PAC files", hint=_SET_PROXY)
    if parts.scheme not in (*_PORTS, *_SOCKS_SCHEMES):
        raise ProxyUnusableError("the proxy's address must begin with http, https or socks5", hint=_SET_PROXY)
    if parts.scheme in _SOCKS_SCHEMES and find_spec(socks_module) is None:
        raise ProxyUnusableError("a SOCKS proxy needs further packages", hint="pip install socksio python-socks")
