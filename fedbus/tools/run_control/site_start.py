"""Adapt a new run to its sites: add the noise that their budgets need, compare them, and say what a fit is about."""

from __future__ import annotations

from fedbus.agents.core.rounds.protection_notices import Notice
from fedbus.bus.client import Bus
from fedbus.bus.interface import EventBus
from fedbus.tools.run_control.resolving import PreparedRun
from fedbus.tools.run_control.site_lookup import SiteDirectory, site_states


async def adapted_to_sites(bus: EventBus, run: PreparedRun) -> tuple[PreparedRun, list[Notice]]:
    """Return the run with the noise that its sites need, and notices on its outcome and on their budgets.

    Raises:
        FedbusError: a site would refuse the run.
    """
    if not run.config.sites:
        return run, []
    # A live start has the broker or a gateway, and both can list the sites.
    assert isinstance(bus, Bus | SiteDirectory)
    states = [state for state in await site_states(bus) if state.site in run.config.sites]
    if run.config.is_study:
        from fedbus.tools.run_control.study_start import adapted_study

        return await adapted_study(run, states, bus.objects)
    if not (run.config.fit or any(state.budget for state in states)):
        return run, []
    # Imported here, because other runs need no solver and no reader of summaries.
    from fedbus.tools.run_control.fit_comparison import compared_fit
    from fedbus.tools.run_control.site_budgets import within_budgets
    from fedbus.tools.run_control.site_outcome import outcome_notices

    run, on_noise = await within_budgets(run, states, bus.objects)
    run, doubts = await compared_fit(run, states, bus.objects) if run.config.table_fit else (run, [])
    return run, [*await outcome_notices(run, states, bus.objects), *on_noise, *doubts]
