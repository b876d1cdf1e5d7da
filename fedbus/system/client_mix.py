"""Parse the value of ``--clients``, such as ``browser:2`` or ``browser:1,native:1``."""

from __future__ import annotations

import re
from dataclasses import dataclass

from fedbus.bus.errors import FedbusError

MAX_CLIENTS = 256
"""Maximum number of clients that one option can start. Each is a process on this machine, so more would only slow each
other down."""


class ClientMixError(FedbusError):
    """Use `browser:2`, `native:2`, `browser:1,native:1` or `none`, with up to 256 clients."""

    code = "clients_invalid"


@dataclass(frozen=True)
class ClientMix:
    """Numbers of browser and native clients to start on this machine."""

    browser: int = 0
    native: int = 0

    def __str__(self) -> str:
        parts = [f"{kind}:{count}" for kind, count in (("browser", self.browser), ("native", self.native)) if count]
        return ",".join(parts) or "none"


def parse_clients(text: str) -> ClientMix:
    """Parse ``browser:N``, ``native:N``, both with a comma between them, or ``none``.

    Raises:
        ClientMixError: the text is malformed, or the total is not between 1 and ``MAX_CLIENTS``.
    """
    counts = {"browser": 0, "native": 0}
    if text == "none":
        return ClientMix()
    for part in text.split(","):
        match = re.fullmatch(r"(browser|native):(\d{1,4})", part.strip())
        if match is None:
            raise ClientMixError(f"{part!r} is not browser:N or native:N (separate both with a comma)")
        counts[match[1]] += int(match[2])
    if not 0 < sum(counts.values()) <= MAX_CLIENTS:
        raise ClientMixError(f"the number of clients must be 1 to {MAX_CLIENTS}, not {sum(counts.values())}")
    return ClientMix(**counts)
