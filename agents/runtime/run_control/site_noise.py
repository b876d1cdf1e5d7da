"""Find out whether the sites of a new run must add noise for differential privacy.

They must if the run sets ``row_epsilon``, an ε for each row, or if one of them has a privacy budget of its own. Every
live start calls this. Only if the run needs noise does it load ``site_budgets.py``, which chooses how much.
"""

from __future__ import annotations

from fedbus.agents.core.rounds.protection_notices import Notice
from fedbus.agents.runtime.run_control.resolving import PreparedRun
from fedbus.agents.runtime.run_control.site_lookup import SiteDirectory, site_states
from fedbus.bus.client import Bus
from fedbus.bus.interface import EventBus


async def with_needed_noise(bus: EventBus, run: PreparedRun) -> tuple[PreparedRun, list[Notice]]:
    """Return the run with the noise that its sites need, and notices on what it costs of their budgets.

    Raises:
        FedbusError: a site would refuse the run.
    """
    if not run.config.sites:
        return run, []
    # A live start has the broker or a gateway, and both can list the sites.
    assert isinstance(bus, Bus | SiteDirectory)
    states = [state for state in await site_states(bus) if state.site in run.config.sites]
    if not (run.config.row_epsilon or any(state.budget for state in states)):
        return run, []
    # Imported here, because other runs need no solver and no reader of summaries.
    from fedbus.agents.runtime.run_control.site_budgets import within_budgets

    return await within_budgets(run, states, bus.objects)
