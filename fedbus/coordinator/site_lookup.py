"""Look up the invited sites: whether they are connected, and which of them a run's setting ``sites`` names.

An invitation is a token, which can expire or be revoked. Gateways report their connected sites every few seconds.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import UTC, datetime
from typing import Protocol, runtime_checkable

from fedbus.agents.core.schemas import fields
from fedbus.agents.core.schemas.draft import Draft
from fedbus.agents.core.schemas.events import SITES_EVERY_S, SitesSeen
from fedbus.agents.core.schemas.real_users import SiteState
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.bus.client import Bus
from fedbus.bus.interface import EventBus, Objects
from fedbus.bus.schemas.invitations import expired_sites, invited_sites
from fedbus.data.wording import listed

LISTEN_S = 4 * SITES_EVERY_S
"""Seconds after which a site that no gateway reports counts as away."""
_SHOWN_SITES = 20


@runtime_checkable
class SiteDirectory(Protocol):
    """A source of the sites' states that needs no broker, such as a researcher's connection to the gateway."""

    async def site_states(self) -> list[SiteState]:
        """Return all invited sites, sorted by name."""


async def _invitations(bus: Bus | SiteDirectory) -> dict[str, SiteState]:
    """Return the invited sites by name, without waiting for the gateways' reports.

    So a connected site may have the state "away". The state "revoked" also covers an expired invitation.
    """
    if isinstance(bus, SiteDirectory):
        return {state.site: state for state in await bus.site_states()}
    records = await bus.tokens.all()
    now = datetime.now(UTC)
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
            while away := _away_sites(states):
                report = await anext(reports)
                for state in report.sites:
                    if state.site in away and _is_informative(state):
                        states[state.site] = state
    return list(states.values())


async def sent_summaries(states: Iterable[SiteState], objects: Objects) -> dict[str, bytes]:
    """Return the JSON of each site's summary, unless its operator has declined to send the present one."""
    offering = [state for state in states if state.withheld != "declined"]
    return {state.site: await objects.get(state.summary) for state in offering if state.summary}


def awaited_approvals(states: Sequence[SiteState]) -> Iterator[str]:
    """Yield which sites wait for their operators' approval, and what these have to type."""
    valid = [state for state in states if state.state != "revoked"]
    for_summary = [state.site for state in valid if state.withheld == "undecided"]
    for_runs = [state.site for state in valid if state.undecided]
    if for_summary:
        sites = listed(for_summary, _SHOWN_SITES)
        yield f"the summary awaits approval at {sites}; the command there: fedbus site approve @summary"
    if for_runs:
        sites = listed(for_runs, _SHOWN_SITES)
        yield f"runs await approval at {sites}; the commands there: fedbus site studies, and fedbus site approve NAME"


def without_summaries(states: Sequence[SiteState]) -> Iterator[str]:
    """Yield what it means that connected sites offer no summary, and how to start a run if one of them has none."""
    connected = [state for state in states if state.state == "connected"]
    silent = [state for state in connected if not (state.summary or state.withheld)]
    sites = [state.site for state in silent]
    if sites:
        names = listed(sites, _SHOWN_SITES)
        yield f"no summary comes from {names}, as is usual with unlabelled photos, or with own code that reads the data"
    if any(not (state.joined or state.undecided) for state in silent):
        chosen = "all" if len(sites) == sum(state.state != "revoked" for state in states) else ",".join(sites)
        yield f"unlabelled photos need no schema: fedbus run start --sites {chosen} --classes NAME,NAME --start-round"


def _away_sites(states: Mapping[str, SiteState]) -> set[str]:
    return {site for site, state in states.items() if state.state == "away"}


def _is_informative(state: SiteState) -> bool:
    """Return whether a gateway's report contains more than the bare state "away", which is assumed anyway."""
    return state != SiteState(site=state.site, state="away")


async def with_invited(bus: Bus | SiteDirectory, draft: Draft) -> Draft:
    """Resolve the ``sites`` in a run's draft settings to sorted names. Return a draft without sites unchanged.

    Raises:
        WrongUsageError: a site has no valid invitation.
    """
    if not draft.is_on(fields.SITES):
        return draft
    return with_sites(draft, await invited_names(bus, draft.written(fields.SITES)))


def with_sites(draft: Draft, sites: tuple[str, ...]) -> Draft:
    """Return a run's settings with the final names of its sites, each of which is one user."""
    return draft.with_defaults(fields.USERS.to(len(sites))).changed(fields.SITES.to(sites))


async def invited_names(bus: Bus | SiteDirectory, written: object) -> tuple[str, ...]:
    """Return the sorted names of the sites that a requester has chosen.

    Args:
        written: a text or a list of texts. Each is ``all``, or names with commas between them.

    Raises:
        WrongUsageError: a site has no valid invitation, or there is no site.
    """
    invited = await _invitations(bus)
    valid = [site for site, state in invited.items() if state.state != "revoked"]
    entries = written if isinstance(written, list | tuple | set) else [written]
    names = {name.strip() for entry in entries for name in str(entry).split(",")} - {""}
    if "all" in names:
        names.remove("all")
        names.update(valid)

    hint = "invite one: fedbus site invite NAME"
    if valid:
        hint = f"choose `sites` among {', '.join(valid)}, or {hint}"
    if not names:
        raise WrongUsageError("the run has no site", hint=hint)
    if refused := names.difference(valid):
        site = min(refused)
        raise WrongUsageError(_why_refused(site, invited.get(site)), hint=hint)
    return tuple(sorted(names))


def _why_refused(site: str, invitation: SiteState | None) -> str:
    if invitation is None:
        return f"the site {site!r} is not invited"
    if invitation.expired:
        return f"the invitation of the site {site!r} has expired"
    return f"the site {site!r} is revoked"


async def summaries_for_plan(bus: EventBus, sites: Sequence[str], earlier: RunConfig | None = None) -> dict[str, bytes]:
    """Return the summaries that these sites have sent. Raise WrongUsageError if one has a privacy budget."""
    assert isinstance(bus, Bus | SiteDirectory)
    states = [state for state in await site_states(bus) if state.site in sites]
    _refuse_budgets(states, earlier)
    return await sent_summaries(states, bus.objects)


def _refuse_budgets(states: Sequence[SiteState], earlier: RunConfig | None) -> None:
    with_budget = [state.site for state in states if state.budget]
    others = [state.site for state in states if not state.budget]
    if with_budget:
        hint = "fit one model with differential privacy: `sources.model=linear` with `sources.like=schema.json`"
        if earlier:
            hint = f"without --from, {hint}"
        if others and earlier and earlier.share_min_count:
            hint += (
                f", or start another plan with `sites={','.join(others)}` `sources.plan=FILE`. Do not repeat this one "
                "with fewer sites: with its shared minimum, the difference would show the small cells of those left out"
            )
        elif others:
            hint += f"; or leave these sites out: `sites={','.join(others)}`"
        names = listed(with_budget, _SHOWN_SITES)
        raise WrongUsageError(f"an analysis plan is exact, so the privacy budget of {names} forbids it", hint=hint)
