"""``fedbus site invite``: let sites take part."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import Annotated

import typer
from pydantic import TypeAdapter, ValidationError

from fedbus.agents.core.schemas.site_limits import MAX_SITES
from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.bus.schemas.invitations import invited_sites
from fedbus.bus.schemas.tokens import new_token
from fedbus.bus.schemas.values import SiteName
from fedbus.tools.cli.server.token import Expires, end_after, public_url
from fedbus.tools.cli.shared.async_commands import asynchronous
from fedbus.tools.cli.shared.bus_commands import connected
from fedbus.tools.cli.shared.console import errors
from fedbus.tools.cli.sites.invitation import install_instructions
from fedbus.tools.run_control.accountability import revoke_tokens, store_token


@asynchronous
async def invite(
    names: Annotated[list[str], typer.Argument(metavar="NAME...", help="Names of the sites.")],
    expires: Expires = "",
    photos: Annotated[bool, typer.Option("--photos", help="Print how to install fedbus for photos.")] = False,
) -> None:
    """Create a token for each site, and print the commands with which it installs fedbus and joins.

    A site that was invited before gets a new token. Its old one is revoked, and its runs go on.
    """
    listed = filter(None, ",".join(names).split(","))
    sites = list(dict.fromkeys(map(_checked_name, listed)))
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
        typer.echo(await install_instructions(url, "photos" if photos else "tables"))
        for site in sites:
            token, record = new_token("site", site=site, expires=until)
            # Store the new token before revoking the old ones. If the site had no valid token for a moment, a round
            # could go on without it. ``records`` was read before, so it does not contain the new token.
            await store_token(bus, record)
            await revoke_tokens(bus, site, records)
            typer.echo(f"\n# {site}{', whose earlier token is now revoked' if invited.get(site) else ''}")
            typer.echo(f"fedbus site join {url} --token {token} --data FILE")
    errors.print()
    errors.print(
        "Send each site the first paragraph and its own line, privately. A token cannot be shown again.",
        soft_wrap=True,
    )
    errors.print("A site sends nothing about its data before its own fedbus site approve.", soft_wrap=True)
    if photos:
        start = "fedbus run start --sites all --classes NAME,NAME --start-round"
        errors.print(f"The photos need no labels and no schema: {start}", soft_wrap=True)
    if until:
        errors.print(f"From {until:%Y-%m-%d %H:%M} UTC on, each site needs a new invitation.", soft_wrap=True)
    if not url.startswith("https:"):
        errors.print("For sites on other machines, set FEDBUS_GATEWAY_URL to your HTTPS address.", soft_wrap=True)


def _checked_name(name: str) -> str:
    """Return the name of a site, or raise ``typer.BadParameter``."""
    try:
        return TypeAdapter(SiteName).validate_python(name)
    except ValidationError:
        raise typer.BadParameter(
            "a site name has 1 to 40 letters, digits, '-' and '_', and begins with a letter or digit"
            f"; {name[:50]!r} does not, or has letters beyond a to z"
        ) from None
