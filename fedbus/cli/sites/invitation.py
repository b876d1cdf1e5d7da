"""Write the part of an invitation that tells a site how to install the coordinator's version of fedbus."""

from __future__ import annotations

import asyncio
import os

import httpx2

from fedbus.agents.client.settings import ClientSettings
from fedbus.agents.core.client_protocol.site_wheel_info import SITE_WHEEL_PATH, SiteWheelInfo
from fedbus.agents.gateway.site_wheel import pack_site_wheel
from fedbus.agents.runtime.address import Address
from fedbus.agents.runtime.connection import read_connection
from fedbus.agents.runtime.gateway_connection import GatewayConnection, http_client
from fedbus.bus.errors import FedbusError
from fedbus.cli.shared.console import errors
from fedbus.coordinator.invitations import install_line, quoted_address

REPLY_S = 10.0
"""Seconds to wait for the gateway, which may have to pack the wheel first."""
_BEFORE_INSTALLING = """\
# You need Python 3.14. Create an environment in a new folder, and activate it in each terminal:
#   Linux, macOS:            python3.14 -m venv .venv && . .venv/bin/activate
#   Windows PowerShell:      py -3.14 -m venv .venv; $env:Path = "$PWD\\.venv\\Scripts;$env:Path"
#   Windows Command Prompt:  py -3.14 -m venv .venv && .venv\\Scripts\\activate"""
_ABOUT_EXTRA = {
    "tables": """\
# Install fedbus. Keep [tables] for CSV or Excel, or write [spss-stata-sas], [parquet], [photos] or [texts].
# Leave it out if only your own code can read your data.""",
    "photos": "# Install fedbus with all that it needs for photos.",
}
_ABOUT_TRUST = "# This program comes from the coordinator, and can read your data."
_CHECK_OF_RELEASE = "# To check that it is unchanged, compare its sha256 with SHA256SUMS from the publisher of fedbus."
_NO_RELEASE = "# It is not a release of fedbus, so you cannot compare its sha256 with a published one."
_AFTER_INSTALLING = """\
# Then run your line with your file or folder in place of FILE, and leave it running. After a stop, run it again.
# For reboots, upgrades and networks without PyPI, read {address}/docs/sites/join.md"""


async def install_instructions(url: str, extra: str = "tables") -> str:
    """Return the lines with which a site installs fedbus from the gateway at this public address."""
    wheel = await _offered_wheel()
    if wheel is None:
        wheel = pack_site_wheel().info
        errors.print(
            "No gateway has confirmed the line that installs fedbus. It works once the gateway runs this version.",
            soft_wrap=True,
        )
    # Only builds between releases have a plus in their version.
    check = _NO_RELEASE if "+" in wheel.file else _CHECK_OF_RELEASE
    after = _AFTER_INSTALLING.format(address=quoted_address(url))
    before = [_BEFORE_INSTALLING, _ABOUT_EXTRA[extra], _ABOUT_TRUST, check]
    return "\n".join([*before, install_line(url, wheel, extra), after])


async def _offered_wheel() -> SiteWheelInfo | None:
    """Ask the gateway, whose version can differ from this command's. Return None if it names no wheel."""
    url = _nearest_gateway()
    if not url:
        return None
    try:
        async with asyncio.timeout(REPLY_S), http_client(Address(url, authority=ClientSettings().ca)) as http:
            return SiteWheelInfo.model_validate_json(await GatewayConnection(http).get(SITE_WHEEL_PATH, {}))
    except FedbusError, TimeoutError, ValueError, httpx2.InvalidURL:
        return None


def _nearest_gateway() -> str | None:
    """Return the gateway's address. Prefer that of ``fedbus up`` in this folder, because its proxy may not run yet."""
    stored = read_connection()
    if stored and os.environ.get("NATS_URL") in (None, stored.nats_url):
        return stored.gateway_url
    return os.environ.get("FEDBUS_GATEWAY_URL")
