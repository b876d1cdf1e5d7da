"""``fedbus site list``: show the invited sites."""

from __future__ import annotations

import typer

from fedbus.cli.shared.async_commands import asynchronous
from fedbus.cli.shared.bus_commands import reached, warn_of_restore
from fedbus.cli.shared.console import console
from fedbus.cli.shared.token_options import for_researchers
from fedbus.coordinator.site_lookup import awaited_approvals, site_states, without_summaries
from fedbus.result_tables.terminal import plain_table


@for_researchers
@asynchronous
async def list_sites() -> None:
    """List the invited sites, and show which of them are connected."""
    async with reached("cli") as bus:
        await warn_of_restore(bus)
        states = await site_states(bus)
    table = plain_table(("site", "state", "summary of its data", "studies", "privacy budget"))
    for state in states:
        table.add_row(
            state.site, state.state_in_words, state.summary_in_words, state.studies_in_words, state.budget_in_words
        )
    console.print(table if states else "no sites; invite some with: fedbus site invite NAME...")
    for line in (*awaited_approvals(states), *without_summaries(states)):
        typer.echo(line)
