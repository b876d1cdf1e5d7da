"""How the gateway reads the origins that an operator lists."""

from __future__ import annotations

import re

import pytest

from fedbus.agents.gateway.origins import as_origin, page_origin
from fedbus.agents.gateway.settings import GatewaySettings


@pytest.mark.parametrize(
    ("written", "origin"),
    [
        ("https://shop.example/", "https://shop.example"),
        (" HTTPS://Shop.Example:443/a/*.html?b=http://c#d", "https://shop.example"),
        ("http://shop.example:80", "http://shop.example"),
        ("http://shop.example:443", "http://shop.example:443"),
        ("shop.example/cart", "https://shop.example"),
        ("localhost:5173", "http://localhost:5173"),
        ("[0:0:0:0:0:0:0:1]:8000", "http://[::1]:8000"),
        ("https://Bücher.example", "https://xn--bcher-kva.example"),
        ("https://xn--strae-oqa.example", "https://xn--strae-oqa.example"),
        ("chrome-extension://abcdef", "chrome-extension://abcdef"),
        ("null", "null"),
        ("*", "*"),
    ],
)
def test_an_address_becomes_the_origin_that_browsers_send(written: str, origin: str) -> None:
    assert as_origin(written) == origin


@pytest.mark.parametrize(
    "written",
    [
        "https://*.example",
        "https://",
        "https:/shop.example",
        "https//shop.example",
        "https://shop.example:port",
        "https://a.example https://b.example",
        "https://me@shop.example",
        "https://straße.example",
        "wss://shop.example",
        "file:///index.html",
        "/index.html",
        "http://[",
    ],
)
def test_other_entries_are_refused(written: str) -> None:
    with pytest.raises(ValueError, match=re.escape(f"{written!r} is ")):
        GatewaySettings(origins=["https://good.example", written])


@pytest.mark.parametrize(
    "typo",
    ["", "*", "*.a.example", "null", "file:///a.html", "index.html", "8000", "htps://a.example", "https//a.example"],
)
def test_a_token_names_no_pattern_file_or_typo(typo: str) -> None:
    with pytest.raises(ValueError, match=r"https://shop\.example|http://localhost:8000"):
        page_origin(typo)
