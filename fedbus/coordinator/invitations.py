"""Invite sites, for the command line and the dashboard: create their tokens, and write how a site uses its token."""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from urllib.parse import quote

from fedbus.agents.core.client_protocol.site_wheel_info import SiteWheelInfo
from fedbus.agents.core.schemas.site_limits import MAX_SITES
from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.bus.client import Bus
from fedbus.bus.process.site_packages import SITE_DISTRIBUTION
from fedbus.bus.schemas.invitations import invited_sites
from fedbus.bus.schemas.tokens import TokenRecord, new_token
from fedbus.coordinator.accountability import revoke_tokens, store_token


@dataclass(frozen=True)
class SiteInvitation:
    """The new token of a site. ``replaces`` is true if the site had a valid token, which is now revoked."""

    site: str
    token: str = field(repr=False)
    replaces: bool

    def link(self, url: str) -> str:
        """Return the page for an owner with only a browser. Browsers send a fragment to no server."""
        return f"{url}/site.html#token={self.token}"

    def join_line(self, url: str, data: str = "FILE") -> str:
        """Return the command for a site that runs Python."""
        return f"fedbus site join {url} --token {self.token} --data {data}"


def check_invitable(sites: Sequence[str], records: Sequence[TokenRecord]) -> None:
    """Raise WrongUsageError if a name is reserved, or if the sites would be too many. ``records`` are all tokens."""
    if "all" in sites:
        raise WrongUsageError("no site can be named all, because --sites all means every site")
    invited = invited_sites(records, datetime.now(UTC))
    with_valid_token = {site for site, is_valid in invited.items() if is_valid}
    if len(with_valid_token.union(sites)) > MAX_SITES:
        raise WrongUsageError(f"a coordinator has at most {MAX_SITES} sites", hint="fedbus site revoke NAME")


async def invite_sites(
    bus: Bus, sites: Sequence[str], records: list[TokenRecord], *, until: datetime | None = None, by: str = ""
) -> AsyncIterator[SiteInvitation]:
    """Yield a new token for each site that has passed ``check_invitable``, and revoke its earlier ones.

    Args:
        records: all tokens. Callers read them once, because each record takes a request.
        until: when the tokens expire. Default: never.
        by: who invites, for the audit trail. Default: the local user.
    """
    invited = invited_sites(records, datetime.now(UTC))
    for site in sites:
        token, record = new_token("site", site=site, expires=until)
        # Store the new token before revoking the old ones. If the site had no valid token for a moment, a round
        # could go on without it. ``records`` was read before, so it does not contain the new token.
        await store_token(bus, record, by)
        await revoke_tokens(bus, site, records, by)
        yield SiteInvitation(site, token, replaces=invited.get(site, False))


def quoted_address(url: str) -> str:
    """Return an address without the characters that a shell would interpret."""
    return quote(url, safe=":/@[]%")


def install_line(url: str, wheel: SiteWheelInfo, extra: str = "tables") -> str:
    """Return the command for pip. Its double quotes work in the shells of Linux, macOS and Windows."""
    address = quoted_address(url)
    # Python compiles the modules that a site uses. Compiling all others would only cost time and space.
    return f'pip install --no-compile "{SITE_DISTRIBUTION}[{extra}] @ {address}/{wheel.file}#sha256={wheel.sha256}"'
