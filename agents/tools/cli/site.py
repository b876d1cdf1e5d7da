"""``fedbus site``: the group of commands for sites, with those by which the coordinator decides who may take part.

A site is an institution that keeps its data and trains on them. The *coordinator* runs the server. An *invitation* is a
token for one site. Commands of other modules are registered between these, in the order of the help.
"""

from __future__ import annotations

from datetime import UTC, datetime
from typing import Annotated

import typer

from fedbus.agents.core.schemas.real_users import MAX_SITES
from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.agents.runtime.run_control.accountability import revoke_token, store_token
from fedbus.agents.runtime.run_control.site_lookup import site_states
from fedbus.agents.tools.analysis.terminal_tables import plain_table
from fedbus.agents.tools.cli import edge_site
from fedbus.agents.tools.cli.async_commands import asynchronous
from fedbus.agents.tools.cli.bus_commands import connected, reached, warn_of_restore
from fedbus.agents.tools.cli.console import console, errors
from fedbus.agents.tools.cli.deletion import withdraw
from fedbus.agents.tools.cli.site_audit import audit
from fedbus.agents.tools.cli.site_join import join
from fedbus.agents.tools.cli.site_schema import schema
from fedbus.agents.tools.cli.site_studies import approve, refuse, studies
from fedbus.agents.tools.cli.token import Expires, end_after, public_url
from fedbus.agents.tools.cli.token_options import for_researchers
from fedbus.bus.client import Bus
from fedbus.bus.schemas.invitations import invited_sites
from fedbus.bus.schemas.tokens import TokenRecord, new_token

app = typer.Typer(help="Train at sites, such as hospitals, which keep their data.", no_args_is_help=True)


@app.command()
@asynchronous
async def invite(
    names: Annotated[list[str], typer.Argument(metavar="NAME...", help="Names of the sites.")], expires: Expires = ""
) -> None:
    """Create a token for each site, and print the command with which it joins.

    A site that was invited before gets a new token. Its old one is revoked, and its runs go on.
    """
    listed = filter(None, ",".join(names).split(","))
    sites = list(dict.fromkeys(map(edge_site.checked_name, listed)))
    if "all" in sites:
        raise typer.BadParameter("no site can be named all, because --sites all means every site")
    url = public_url()
    until = end_after(expires)
    async with connected("token", writes=True) as bus:
        records = await bus.tokens.all()
        invited = invited_sites(records, datetime.now(UTC))
        with_valid_token = {site for site, is_valid in invited.items() if is_valid}
        if len(with_valid_token.union(sites)) > MAX_SITES:
            raise WrongUsageError(f"a coordinator has at most {MAX_SITES} sites", hint="fedbus site revoke NAME")
        for site in sites:
            token, record = new_token("site", site=site, expires=until)
            # Store the new token before revoking the old ones. If the site had no valid token for a moment, a round
            # could go on without it. ``records`` was read before, so it does not contain the new token.
            await store_token(bus, record)
            await _revoke(bus, site, records)
            typer.echo(f"# {site}{', whose earlier token is now revoked' if invited.get(site) else ''}")
            typer.echo(f"fedbus site join {url} --token {token} --data FILE --ask")
    errors.print("Send each site its line privately. A token cannot be shown again.", soft_wrap=True)
    errors.print("With --ask, a site approves each study first.", soft_wrap=True)
    if until:
        errors.print(f"From {until:%Y-%m-%d %H:%M} UTC on, each site needs a new invitation.", soft_wrap=True)
    if not url.startswith("https:"):
        errors.print("Sites on other machines need your HTTPS address in it (FEDBUS_GATEWAY_URL).", soft_wrap=True)


app.command()(join)
app.command()(studies)
app.command()(approve)
app.command()(refuse)
app.command()(schema)


@app.command("list")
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


@app.command()
@asynchronous
async def revoke(name: Annotated[str, typer.Argument(help="Name of the site.")]) -> None:
    """Shut a site out within two seconds. A run goes on if its quorum allows, and else waits for a new invitation."""
    async with connected("token", writes=True) as bus:
        records = await bus.tokens.all()
        if name not in invited_sites(records, datetime.now(UTC)):
            raise WrongUsageError(f"there is no site {name!r}", hint="fedbus site list")
        await _revoke(bus, name, records)
    console.print(f"{name} is revoked; to let it in again: fedbus site invite {name}")


async def _revoke(bus: Bus, site: str, records: list[TokenRecord]) -> None:
    """Revoke the site's tokens among ``records``. Callers read these once, because each record takes a request."""
    for record in records:
        if record.site == site and record.revoked is None:
            await revoke_token(bus, record.id)


app.command()(withdraw)
app.command()(audit)

# Edge sites are the older way to take part, in which each site runs a broker of its own.
for _command in (edge_site.prepare, edge_site.up):
    app.command(rich_help_panel="Edge sites, which join replaces")(_command)
