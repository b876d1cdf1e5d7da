"""Find the invited sites, and ask the gateways which of them are connected."""

from __future__ import annotations

import asyncio
import contextlib
from datetime import UTC, datetime
from typing import Any, Protocol, runtime_checkable

from fedbus.agents.core.schemas.events import SITES_EVERY_S, SitesSeen
from fedbus.agents.core.schemas.real_users import SiteState
from fedbus.agents.core.schemas.setting_list import Settings
from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.bus.client import Bus
from fedbus.bus.schemas.tokens import expired_sites, invited_sites

LISTEN_S = 4 * SITES_EVERY_S
"""Seconds after which a site that no gateway reports counts as away."""


@runtime_checkable
class SiteDirectory(Protocol):
    """Knows the sites without the broker, as the gateway does for a researcher."""

    async def site_states(self) -> list[SiteState]:
        """Return all invited sites, sorted by name."""


async def _invitations(bus: Bus | SiteDirectory) -> dict[str, SiteState]:
    """Return the invited sites by name, without waiting for the gateways. So a connected one may count as away."""
    if isinstance(bus, SiteDirectory):
        return {each.site: each for each in await bus.site_states()}
    records, now = await bus.tokens.all(), datetime.now(UTC)
    expired = expired_sites(records, now)
    return {
        site: SiteState(site=site, state="away" if is_valid else "revoked", expired=site in expired)
        for site, is_valid in invited_sites(records, now).items()
    }


async def site_states(bus: Bus | SiteDirectory) -> list[SiteState]:
    """Return all invited sites, sorted by name. This takes up to ``LISTEN_S`` seconds."""
    if isinstance(bus, SiteDirectory):
        return await bus.site_states()
    states = await _invitations(bus)
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(LISTEN_S), bus.subscribe_live(SitesSeen) as reports:
            while away := {site for site, each in states.items() if each.state == "away"}:
                seen = (await anext(reports)).sites
                states |= {it.site: it for it in seen if it.site in away and _is_known(it)}
    return list(states.values())


def _is_known(state: SiteState) -> bool:
    """Return whether a gateway knows more about a site than its invitation."""
    return state != SiteState(site=state.site, state="away")


async def with_invited(bus: Bus | SiteDirectory, settings: Settings) -> dict[str, Any]:
    """Return a run's settings with sorted names as ``sites``, and their number as ``users``. Other runs pass.

    Raises:
        WrongUsageError: a site has no valid invitation.
    """
    if not (given := settings.get("sites")):
        return dict(settings)
    invited = await _invitations(bus)
    valid = [site for site, each in invited.items() if each.state != "revoked"]
    entries = given if isinstance(given, list | tuple | set) else [given]
    names = {name.strip() for entry in entries for name in str(entry).split(",")} - {""}
    sites = sorted(names - {"all"} | set(valid if "all" in names else ()))
    hint = f"choose `sites` among {', '.join(valid)}, or " * bool(valid) + "invite one: fedbus site invite NAME"
    for site in (site for site in sites if site not in valid):
        if site.endswith(".json") or "/" in site:
            hint = "`sites` takes names; the file of an edge site belongs to `sources.sites`"
        if site in invited and invited[site].expired:
            raise WrongUsageError(f"the invitation of the site {site!r} has expired", hint=hint)
        raise WrongUsageError(f"the site {site!r} is {'revoked' if site in invited else 'not invited'}", hint=hint)
    if not sites:
        raise WrongUsageError("the run has no site", hint=hint)
    return {"users": len(sites), **settings, "sites": sites}
