"""Convert the origins that an operator writes to the form in which browsers send them."""

from __future__ import annotations

import contextlib
import ipaddress
import re
from urllib.parse import urlsplit

from fedbus.agents.runtime.network import is_loopback

EVERY_ORIGIN = "*"
"""Stands for all origins."""
OPAQUE_ORIGIN = "null"
"""The origin of local files, and of sandboxed frames in any page."""
_DEFAULT_PORTS = {"http": 80, "https": 443}
_NO_PAGES = ("ws", "wss", "file")
"""Schemes that no ``Origin`` header has. Others can be those of browser extensions and apps."""
MAX_ORIGIN = 267
"""Characters of an origin with the longest host name that DNS allows."""
_NAME = re.compile(r"[a-z0-9_-]+(\.[a-z0-9_-]+)*\.?")


def as_origin(text: str) -> str:
    """Return the origin of a page's address, as in the ``Origin`` header.

    An address without a scheme gets ``https``, or ``http`` if it names this machine.

    Raises:
        ValueError: no page can have this address.
    """
    text = text.strip()
    if text in (EVERY_ORIGIN, OPAQUE_ORIGIN):
        return text
    if _is_pattern(text):
        raise ValueError(f"{text!r} is a pattern; list each origin, or write * alone for all")
    with contextlib.suppress(ValueError):
        address = urlsplit(text if "://" in text else f"//{text}")
        hostname = address.hostname or ""
        host = _ascii_host(hostname)
        scheme = address.scheme
        if not scheme:
            scheme = "http" if is_loopback(hostname) else "https"
        # A host named like a scheme comes from a typo in `://`.
        is_typo = host in _DEFAULT_PORTS
        if scheme not in _NO_PAGES and address.username is None and not is_typo:
            port = "" if address.port in (None, _DEFAULT_PORTS.get(scheme)) else f":{address.port}"
            return f"{scheme}://{host}{port}"
    raise _no_page(text)


def page_origin(text: str) -> str:
    """Return the origin of the website for which a token is created. Unlike ``as_origin``, refuse probable typos.

    Raises:
        ValueError: the text is not the address of one website with http or https.
    """
    text = text.strip()
    if text == OPAQUE_ORIGIN or text.startswith(("file:", "/", ".")):
        raise ValueError("a local file has no origin; run `python -m http.server`, and write http://localhost:8000")
    if _is_pattern(text):
        raise ValueError(f"{text!r} is a pattern; name each site, like https://shop.example")
    origin = as_origin(text)
    address = urlsplit(origin)
    host = address.hostname or ""
    is_bare_word = "://" not in text and "." not in host and not is_loopback(host)
    is_file_name = host.endswith((".html", ".htm"))
    if address.scheme not in _DEFAULT_PORTS or is_bare_word or is_file_name or len(origin) > MAX_ORIGIN:
        raise _no_page(text)
    return origin


def _is_pattern(text: str) -> bool:
    """Return whether the host has a wildcard, as in ``*.example.com``."""
    without_scheme = text.split("://", 1)[-1]
    host = without_scheme.partition("/")[0]
    return EVERY_ORIGIN in host


def _no_page(text: str) -> ValueError:
    return ValueError(f"{text!r} is not the address of a web page; write it like https://shop.example")


def _ascii_host(host: str) -> str:
    """Return a host as browsers write it, or raise ``ValueError``."""
    if ":" in host:
        return f"[{ipaddress.IPv6Address(host)}]"
    encoded = host.encode("idna")
    name = encoded.decode()
    if not _NAME.fullmatch(name):
        raise ValueError(host)
    # Unlike browsers, Python replaces a few letters such as ß, which gives the name of another website.
    if name != host and encoded.decode("idna") != host:
        raise ValueError(host)
    return name
