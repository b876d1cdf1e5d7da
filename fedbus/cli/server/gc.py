"""``fedbus gc``: free the space of stored objects, such as models and updates, that no run needs any longer."""

from __future__ import annotations

import contextlib
from typing import Annotated

import typer

from fedbus.agents.runtime.retention import Retention
from fedbus.bus.objects.store import FRESH_S
from fedbus.bus.schemas.payload import GC
from fedbus.cli.shared.async_commands import asynchronous
from fedbus.cli.shared.bus_commands import connected
from fedbus.cli.shared.console import console


@asynchronous
async def gc(
    # A writer first stores an object, and then publishes the event that refers to it. In between, only its low age
    # protects the object. Storing the same bytes again resets that age only if it exceeds FRESH_S, so an object can be
    # FRESH_S seconds old right after a write. This minimum leaves the writer another FRESH_S seconds for the event.
    older_than: Annotated[
        float, typer.Option("--older-than", min=2 * FRESH_S, help="Delete only objects older than this many seconds.")
    ] = 3_600,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Only print what would be deleted.")] = False,
) -> None:
    """Delete old objects that no event refers to, and the remains of interrupted uploads.

    Of a run without a last round, also delete the updates and most models of old rounds.
    """
    async with connected("gc", writes=not dry_run, role=GC) as bus:
        interrupted = await bus.objects.collect_orphans(older_than, dry_run=dry_run)
        objects = size = 0
        # ``Retention`` also releases the old rounds of endless runs, although events still refer to their objects.
        expired = bus.delete_expired_objects(older_than, dry_run=dry_run, rule=Retention())
        async with contextlib.aclosing(expired) as refs:
            async for ref in refs:
                objects += 1
                size += ref.size
                if dry_run:
                    console.print(f"{ref.sha256}  {ref.size:>12,}  {ref.media_type}", soft_wrap=True)
        would = "would be deleted" if dry_run else "deleted"
        console.print(f"{objects} objects of {size:,} bytes and {interrupted} interrupted uploads {would}")
