"""``fedbus site invite``: let sites take part."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import datetime
from itertools import zip_longest
from typing import Annotated
from urllib.parse import urlsplit

import typer
from pydantic import TypeAdapter, ValidationError

from fedbus.agents.runtime.network import is_loopback
from fedbus.bus.schemas.values import SiteName
from fedbus.cli.server.token import Expires, end_after, public_url
from fedbus.cli.shared.async_commands import asynchronous
from fedbus.cli.shared.bus_commands import connected
from fedbus.cli.shared.console import errors
from fedbus.cli.sites.invitation import install_instructions
from fedbus.coordinator.invitations import check_invitable, invite_sites

_BLOCKS = {(0, 0): " ", (1, 0): "▀", (0, 1): "▄", (1, 1): "█"}
"""The character for two cells above each other, of which 1 is dark. That makes the cells about square."""
# A terminal's theme changes only the colours 0 to 15.
_BLACK = 16
_WHITE = 231


@asynchronous
async def invite(
    names: Annotated[list[str], typer.Argument(metavar="NAME...", help="Names of the sites.")],
    expires: Expires = "",
    photos: Annotated[
        bool, typer.Option("--photos", help="For photos: also print a link and a QR code for a browser.")
    ] = False,
) -> None:
    """Create a token for each site, and print the commands with which it installs fedbus and joins.

    A site that was invited before gets a new token. Its old one is revoked, and its runs go on.
    """
    listed = filter(None, ",".join(names).split(","))
    sites = list(dict.fromkeys(map(_checked_name, listed)))
    url = public_url()
    until = end_after(expires)
    async with connected("token", writes=True) as bus:
        records = await bus.tokens.all()
        check_invitable(sites, records)
        typer.echo(await install_instructions(url, "photos" if photos else "tables"))
        async for invitation in invite_sites(bus, sites, records, until=until):
            typer.echo(f"\n# {invitation.site}{', whose earlier token is now revoked' if invitation.replaces else ''}")
            typer.echo(invitation.join_line(url))
            if photos:
                _print_link(invitation.link(url))
    errors.print()
    for line in _advice(url, until, photos=photos):
        errors.print(line, soft_wrap=True)


def _print_link(link: str) -> None:
    """Print a link and its QR code, as comments of a shell."""
    typer.echo(f"# Or install nothing, and open this link in a browser:\n# {link}")
    for row in _qr_rows(link):
        # Cameras expect dark on light, whatever the terminal's colours are. A file gets no colours.
        typer.echo("# " + typer.style(row, fg=_BLACK, bg=_WHITE))


def _advice(url: str, until: datetime | None, *, photos: bool) -> Iterator[str]:
    """Yield what the coordinator does with the invitations."""
    if photos:
        yield "Send each owner their link, privately. A site with Python needs the first paragraph and its own line."
        yield "A token cannot be shown again. A site sends nothing about its photos before its owner approves."
        yield "The photos need no labels and no schema: fedbus run start --sites all --classes NAME,NAME --start-round"
    else:
        yield "Send each site the first paragraph and its own line, privately. A token cannot be shown again."
        yield "A site sends nothing about its data before its own fedbus site approve."
    if until:
        yield f"From {until:%Y-%m-%d %H:%M} UTC on, each site needs a new invitation."
    if photos and (problem := _problem_of_links(url)):
        yield (
            f"{problem} For other devices, give the server an HTTPS address; see docs/operate/deployment.md. "
            f"Put that in place of {url}, or set FEDBUS_GATEWAY_URL to it and invite again."
        )
    elif not url.startswith("https:"):
        yield "For sites on other machines, set FEDBUS_GATEWAY_URL to your HTTPS address."


def _problem_of_links(url: str) -> str:
    """Return why other devices cannot use links to this address, or an empty text."""
    address = urlsplit(url)
    if is_loopback(address.hostname or ""):
        return "The links work only on this machine."
    if address.scheme != "https":
        return "The links do not work, because a browser needs HTTPS to be a site."
    return ""


def _checked_name(name: str) -> str:
    """Return the name of a site, or raise ``typer.BadParameter``."""
    try:
        return TypeAdapter(SiteName).validate_python(name)
    except ValidationError:
        raise typer.BadParameter(
            "a site name has 1 to 40 letters, digits, '-' and '_', and begins with a letter or digit"
            f"; {name[:50]!r} does not, or has letters beyond a to z"
        ) from None


def _qr_rows(text: str) -> list[str]:
    """Return the lines of a QR code with its margin, for dark characters on a light background."""
    # Imported here, because it loads slowly, and most commands do not need it.
    import segno

    rows = [list(row) for row in segno.make_qr(text).matrix_iter()]
    pairs = zip_longest(rows[::2], rows[1::2], fillvalue=[0] * len(rows))
    return ["".join(_BLOCKS[cells] for cells in zip(upper, lower, strict=True)) for upper, lower in pairs]
