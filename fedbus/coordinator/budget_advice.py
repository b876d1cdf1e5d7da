"""Say how much of their privacy budgets the sites have for a further run.

A site *reserves* a run's whole cost when it joins, and frees the part that it has not spent when the run ends. The ε
that it states as ``left`` excludes these reservations.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence

from fedbus.agents.core.privacy.row_budget import cost_of, epsilon_affordable
from fedbus.agents.core.schemas.events import UserJoined
from fedbus.agents.core.schemas.fits import MIN_ROW_EPSILON
from fedbus.agents.core.schemas.real_users import SiteState
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.bus.interface import EventBus
from fedbus.runs.lookup import events_so_far, open_runs
from fedbus.statistics.fits.noisy_schedule import SHARES


def suggested_epsilon(states: Sequence[SiteState], *, studies: int = 1, freed: float = 0.0) -> float | None:
    """Return the ε for a printed start command, or None if these sites have too little left.

    People paste such a command, so it leaves enough for one further study of the same size.

    Args:
        states: the run's sites, of which at least one has a budget.
        studies: the number of commands that are printed together.
        freed: the cost that cancelling a run frees first.
    """
    left = min(state.budget.left for state in states if state.budget)
    # Not their sum, because a site states its reservation only after a moment.
    free = max(freed, cost_of(left) if left else 0.0)
    epsilon = epsilon_affordable(free / (studies + 1))
    return epsilon if epsilon >= MIN_ROW_EPSILON else None


def unspent_cost(config: RunConfig, rounds: int) -> float:
    """Return the cost that a site still reserves for a run, after it has answered this many rounds."""
    if config.row_epsilon is None or config.table_fit is None:
        return 0.0
    later_stages = SHARES[config.table_fit].stages[rounds:]
    return cost_of(config.row_epsilon) * sum(stage.share for stage in later_stages)


async def reserving_runs(bus: EventBus, sites: Collection[str]) -> list[str]:
    """Return the open runs with noise in which any of these sites takes part, oldest first."""
    noisy = [run for run, started in (await open_runs(bus)).items() if started.config.row_epsilon]
    return [run for run in noisy if await _has_any_of(bus, run, sites)]


async def _has_any_of(bus: EventBus, run: str, sites: Collection[str]) -> bool:
    answers = [stored.event.data for stored in await events_so_far(bus, run, UserJoined)]
    latest = {data.user: data for data in answers if isinstance(data, UserJoined)}
    return any(latest[site].problem is None for site in sites if site in latest)
