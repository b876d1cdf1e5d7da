"""``fedbus run cancel``: end an open run."""

from __future__ import annotations

from typing import Annotated

import typer

from fedbus.cli.shared.async_commands import asynchronous
from fedbus.cli.shared.bus_commands import reached
from fedbus.cli.shared.console import console
from fedbus.cli.shared.shared_options import RunArgument
from fedbus.cli.shared.token_options import for_researchers


@for_researchers
@asynchronous
async def run_cancel(
    run: RunArgument,
    reason: Annotated[str, typer.Option("--reason", help="Reason, shown with the cancelled run.")] = "",
) -> None:
    """Cancel a run. Agents and clients stop working on it. Its events and models are kept."""
    # Import it here, because it takes long and the other commands do not need it.
    from fedbus.runs.steering import cancel_run

    async with reached("cli", writes=True) as bus:
        ended = await cancel_run(bus, run, reason)
    if ended.status == "cancelled":
        console.print(f"{run} is cancelled")
    else:
        console.print(f"{run} has already ended: {ended.status}")
        raise typer.Exit(1)
