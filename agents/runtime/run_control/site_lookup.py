"""Find the invited sites, and ask the gateways which of them are connected."""

from __future__ import annotations

import asyncio
import contextlib
from datetime import UTC, datetime

from fedbus.agents.core.schemas.events import SITES_EVERY_S, SitesSeen
from fedbus.agents.core.schemas.real_users import SiteState
from fedbus.bus.client import Bus
from fedbus.bus.schemas.tokens import invited_sites

LISTEN_S = 4 * SITES_EVERY_S
"""Seconds after which a site that no gateway reports counts as away."""


async def site_states(bus: Bus) -> list[SiteState]:
    """Return all invited sites, sorted by name. This takes up to ``LISTEN_S`` seconds."""
    invited = invited_sites(await bus.tokens.all(), datetime.now(UTC))
    states = {site: SiteState(site=site, state="away" if is_valid else "revoked") for site, is_valid in invited.items()}
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(LISTEN_S), bus.subscribe_live(SitesSeen) as reports:
            while away := {site for site, each in states.items() if each.state == "away"}:
                seen = (await anext(reports)).sites
                states |= {it.site: it for it in seen if it.site in away and (it.summary or it.state == "connected")}
    return list(states.values())
