"""``fedbus site revoke``: end the invitation of a site."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import Annotated

import typer

from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.bus.schemas.invitations import invited_sites
from fedbus.cli.shared.async_commands import asynchronous
from fedbus.cli.shared.bus_commands import connected
from fedbus.cli.shared.console import console
from fedbus.coordinator.accountability import revoke_tokens


@asynchronous
async def revoke(name: Annotated[str, typer.Argument(help="Name of the site.")]) -> None:
    """Shut a site out within two seconds. A run goes on if its quorum allows, and else waits for a new invitation."""
    async with connected("token", writes=True) as bus:
        records = await bus.tokens.all()
        if name not in invited_sites(records, datetime.now(UTC)):
            raise WrongUsageError(f"there is no site {name!r}", hint="fedbus site list")
        await revoke_tokens(bus, name, records)
    console.print(f"{name} is revoked; to let it in again: fedbus site invite {name}")
