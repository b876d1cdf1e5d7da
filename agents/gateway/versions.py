"""Refuse the sites, helpers, clients and commands of another version, and tell them what to do.

They apply the rules that protect their data and their results themselves, so the gateway cannot make up for other ones.
The token is checked first, because it identifies a site or a helper.
"""

from __future__ import annotations

import logging
import sys
from urllib.parse import quote

from fedbus.agents.core.client_protocol.grants import AccessRefusedError, Grant
from fedbus.agents.core.schemas.protocol_version import PROTOCOL_VERSION, OtherVersion
from fedbus.agents.gateway.site_wheel import OfferedWheel
from fedbus.agents.runtime.network import keeps_secrets
from fedbus.bus.process.logs import escaped
from fedbus.bus.process.site_packages import SITE_DISTRIBUTION

UNSTATED = 0
"""Stands for the version of a program that states none."""
MAX_LOGGED = 1_000
"""Most names of refused programs to remember, so that each is logged once."""
_PYTHON = f"Python {sys.version_info.major}.{sys.version_info.minor}"
log = logging.getLogger(__name__)


class VersionCheck:
    """The check of one gateway process.

    Attributes:
        wheel: what sites and helpers install.
        refused_sites: the sites that were refused, and have not connected since.
    """

    def __init__(self) -> None:
        self.wheel = OfferedWheel()
        self.refused_sites: dict[str, OtherVersion] = {}
        self._logged: set[tuple[str, OtherVersion]] = set()

    async def check(self, stated: int, grant: Grant, host: str, *, client: str = "", helper: str = "") -> None:
        """Raise AccessRefusedError unless a program has the gateway's version.

        Args:
            host: the header ``Host`` of its request.
            client: the name in its ``hello``, if it has sent one.
            helper: the name in the path of its request, if that is a helper's.
        """
        if stated == PROTOCOL_VERSION:
            return
        other: OtherVersion = "older" if stated < PROTOCOL_VERSION else "newer"
        party, name = _party_of(grant, client, helper)
        if grant.site:
            self.refused_sites[grant.site] = other
        self._log_once(f"the {party} {name}", other)
        if other == "newer":
            message = f"this {party} has a newer fedbus than its gateway: the coordinator must upgrade"
        else:
            message = f"this {party} must upgrade fedbus. {await self._how_to_upgrade(party, host)}"
        # Helpers that state no version repeat a request for ever, unless the refusal is about their token.
        if party == "helper" and stated == UNSTATED:
            raise AccessRefusedError("role", message)
        raise AccessRefusedError("version", message)

    def _log_once(self, who: str, other: OtherVersion) -> None:
        if (who, other) in self._logged or len(self._logged) >= MAX_LOGGED:
            return
        self._logged.add((who, other))
        remedy = "it must upgrade fedbus" if other == "older" else "upgrade this gateway"
        log.warning("refused %s for its version: %s", escaped(who), remedy)

    async def _how_to_upgrade(self, party: str, host: str) -> str:
        """Return the command. Sites and helpers show only the first 400 characters of a refusal."""
        if party in ("client", "command"):
            reload = "Reload a web page. Otherwise run" if party == "client" else "Run"
            return (
                f"{reload} `pip install .` with {_PYTHON} in a checkout of the coordinator's version, which has "
                f"protocol {PROTOCOL_VERSION}: see docs/operate/upgrading.md"
            )
        line = await self._pip_line(host, "[tables]" if party == "site" else "")
        return (
            f"Its token and its folder stay valid. In a new environment with {_PYTHON}, run {line}: "
            "see docs/sites/join.md#upgrade"
        )

    async def _pip_line(self, host: str, extra: str) -> str:
        try:
            wheel = await self.wheel.packed()
        except OSError as error:
            # The files of a checkout can change while its gateway runs, and a refusal must not end that.
            log.warning("cannot pack the wheel for sites: %s", error)
            return "the pip line of a new invitation"
        # A proxy may have ended the TLS. Sites and helpers use plain HTTP only on the gateway's machine.
        scheme = "http" if keeps_secrets(f"http://{host}") else "https"
        address = f"{scheme}://{quote(host, safe=':[]')}"
        return f'`pip install "{SITE_DISTRIBUTION}{extra} @ {address}/{wheel.name}"`'


def _party_of(grant: Grant, client: str, helper: str) -> tuple[str, str]:
    """Return the kind of a program, and its name for the log."""
    if grant.site:
        return "site", grant.site
    if name := grant.helper or helper:
        return "helper", name
    return ("client", client) if client else ("command", f"of {grant.researcher or grant.name}")
