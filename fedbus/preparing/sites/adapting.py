"""Adapt a new run to its sites: add the noise that their budgets need, compare them, and say what a fit is about."""

from __future__ import annotations

import asyncio
from datetime import UTC, datetime

from fedbus.agents.core.rounds.protection_notices import Notice
from fedbus.agents.core.schemas.events import RunFinished
from fedbus.agents.core.schemas.real_users import SiteState
from fedbus.bus.client import Bus
from fedbus.bus.interface import EventBus
from fedbus.bus.schemas.subjects import filter_of
from fedbus.coordinator.site_lookup import SiteDirectory, site_states
from fedbus.requests.resolving import PreparedRun

_FREEING_S = 3.0
"""Seconds after a run's end within which a connected site states the budget that this has freed."""


async def adapted_to_sites(bus: EventBus, run: PreparedRun) -> tuple[PreparedRun, list[Notice]]:
    """Return the run with the noise that its sites need, and notices on its outcome and on their budgets.

    Raises:
        FedbusError: a site would refuse the run.
    """
    if not run.config.sites:
        return run, []
    # A live start has the broker or a gateway, and both can list the sites.
    assert isinstance(bus, Bus | SiteDirectory)
    states = await _states_for(bus, run)
    if run.config.is_study:
        from fedbus.preparing.statistics.study_start import adapted_study

        return await adapted_study(run, states, bus.objects)
    if not (run.config.fit or any(state.budget for state in states)):
        return run, []
    # Imported here, because other runs need no solver and no reader of summaries.
    from fedbus.preparing.statistics.fit_comparison import compared_fit
    from fedbus.preparing.statistics.site_budgets import short_of_budget, within_budgets
    from fedbus.preparing.statistics.site_outcome import outcome_notices

    if short_of_budget(run, states) and (wait_s := await _seconds_until_freed(bus)):
        await asyncio.sleep(wait_s)
        states = await _states_for(bus, run)
    run, on_noise = await within_budgets(run, states, bus)
    run, doubts = await compared_fit(run, states, bus.objects) if run.config.table_fit else (run, [])
    return run, [*await outcome_notices(run, states, bus.objects), *on_noise, *doubts]


async def _states_for(bus: Bus | SiteDirectory, run: PreparedRun) -> list[SiteState]:
    return [state for state in await site_states(bus) if state.site in run.config.sites]


async def _seconds_until_freed(bus: EventBus) -> float:
    """Return how long the sites may still state the reservation for a run that has just ended."""
    ended = await bus.newest(filter_of(RunFinished))
    if ended is None:
        return 0.0
    age_s = (datetime.now(UTC) - ended.time).total_seconds()
    # The server's clock can be ahead.
    return max(0.0, _FREEING_S - max(0.0, age_s))
