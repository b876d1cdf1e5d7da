"""Read the coordinator's audit trail from the broker, and put it into words for ``fedbus site audit``."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Iterator
from datetime import UTC
from itertools import groupby

import typer

from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.bus.process.logs import escaped
from fedbus.bus.schemas.audit import Action, AuditEntry
from fedbus.cli.shared.bus_commands import connected, warn_of_restore
from fedbus.cli.shared.console import print_notice
from fedbus.coordinator.accountability import Trail, TrailIncompleteError, read_audit_trail

_SENTENCES: dict[Action, str] = {
    "invited": "{by} invited {detail} (token {token})",
    "revoked": "{by} revoked the token {token} of {detail}",
    "started": "{by} started the run {run} at {sites}",
    "cancelled": "{by} cancelled the run {run}",
    "withdrew": "{by} withdrew the site {sites}",
    "deleted": "{by} deleted the run {run}",
    "undid": "{by} {detail} in the run {run}",
    "read": "{reader} read the {detail} of {sites}{in_run}",
    "refused": "the gateway refused {detail} with the token {token} of {sites}",
}
"""The sentence for each action. ``by`` is who acted, ``token`` a token's id, and ``detail`` the action's object."""


def print_trail(site: str) -> None:
    """Print the lines about one site, or about all sites if ``site`` is empty, and then what the trail lacks.

    Raises:
        TrailIncompleteError: the broker has lost entries.
    """
    trail = asyncio.run(_read())
    entries = [entry for entry in trail.entries if not site or site in entry.sites]
    for line in _lines(entries):
        typer.echo(escaped(line))
    for limit in trail.limits:
        print_notice(f"The audit trail is not complete: {limit}.")
    if trail.losses:
        raise TrailIncompleteError(
            f"the audit trail is not complete: {'; '.join(trail.losses)}",
            hint="find out who can reach the broker's store or has the operator's password, and look at your backups",
        )
    if site and not entries:
        raise WrongUsageError(f"there has never been a site {site!r}", hint="fedbus site list")
    if not entries:
        typer.echo("nothing has happened yet")


async def _read() -> Trail:
    # Without `writes`, a missing trail is not replaced by an empty one.
    async with connected("cli") as bus:
        await warn_of_restore(bus)
        return await read_audit_trail(bus)


def _lines(entries: Iterable[AuditEntry]) -> Iterator[str]:
    """Yield a line for each entry. If a token reads the same item of several sites in one second, they share a line."""
    for _, group in groupby(entries, _line_key):
        first, *others = group
        sites = sorted({site for entry in (first, *others) for site in entry.sites})
        yield f"{first.time.astimezone(UTC):%Y-%m-%d %H:%M:%S} UTC  {_sentence(first, sites)}"


def _line_key(entry: AuditEntry) -> object:
    """Return a key that consecutive entries share if they belong on one line. Only reads can share it."""
    if entry.action != "read":
        return entry.id
    return entry.token, entry.run, entry.detail, entry.time.replace(microsecond=0)


def _sentence(entry: AuditEntry, sites: list[str]) -> str:
    # Add the token's id to the reader's name, unless there is no token or the name already contains it.
    names_token = entry.token is None or entry.token in entry.by
    return _SENTENCES[entry.action].format(
        by=entry.by or "somebody",
        reader=entry.by if names_token else f"{entry.by} (token {entry.token})",
        detail=entry.detail,
        token=entry.token,
        run=entry.run,
        in_run=f" in the run {entry.run}" if entry.run else "",
        sites=", ".join(sites),
    )
