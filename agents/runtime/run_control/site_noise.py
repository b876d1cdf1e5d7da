"""Find out whether a new run needs noise for differential privacy, because it asks for that or a site has a budget.

Every live start calls this. Only if the run needs noise does it load ``site_budgets.py``, which chooses how much.
"""

from __future__ import annotations

from fedbus.agents.core.rounds.protection_notices import Notice
from fedbus.agents.runtime.run_control.resolving import PreparedRun
from fedbus.agents.runtime.run_control.site_lookup import SiteDirectory, site_states
from fedbus.bus.client import Bus
from fedbus.bus.interface import EventBus


async def with_needed_noise(bus: EventBus, run: PreparedRun) -> tuple[PreparedRun, list[Notice]]:
    """Return a run with the noise that its sites need, and what that costs. Raise FedbusError if one would refuse."""
    if not run.config.sites:
        return run, []
    assert isinstance(bus, Bus | SiteDirectory)
    states = [state for state in await site_states(bus) if state.site in run.config.sites]
    if not (run.config.row_epsilon or any(state.budget for state in states)):
        return run, []
    # Imported here, because other runs need no solver and no reader of summaries.
    from fedbus.agents.runtime.run_control.site_budgets import within_budgets

    return await within_budgets(run, states, bus.objects)
