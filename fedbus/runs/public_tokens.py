"""Keep a token for a public website and a run that one visitor can ruin apart, whichever of them comes first."""

from __future__ import annotations

from datetime import UTC, datetime

from fedbus.agents.core.schemas.events import RunStarted
from fedbus.agents.runtime.public_runs import is_public, missing_defence
from fedbus.bus.client import Bus
from fedbus.bus.errors import FedbusError
from fedbus.bus.interface import EventBus, find_data
from fedbus.bus.schemas.tokens import TokenRecord


class UndefendedRunError(FedbusError):
    """A token for a public website would let one visitor ruin the run's model.

    Start the run with [a defence](../browsers/publish.md#hostile-visitors). A token for `localhost` needs none.
    """

    code = "run_undefended"


async def check_new_token(bus: Bus, record: TokenRecord) -> None:
    """Raise UndefendedRunError if a token is public, and its run has started without a defence."""
    origin = _public_origin(record)
    if origin is None or record.run is None:
        return
    started = await find_data(bus, RunStarted, run=record.run)
    if started and (defence := await missing_defence(bus, started)):
        raise UndefendedRunError(
            f"one visitor of {origin} could ruin the model of {started.run}",
            hint=f"under a new name, start a run {_anew(started, defence)}; or try this one on a page at "
            "http://localhost:8000",
        )


async def check_new_run(bus: EventBus, started: RunStarted) -> None:
    """Raise UndefendedRunError if a run has no defence, and a public token names it already."""
    # A token for one run never opens a run at sites, and other buses have no tokens.
    if started.config.sites or not isinstance(bus, Bus):
        return
    for record in await bus.tokens.all():
        origin = _public_origin(record) if record.run == started.run else None
        if origin and (defence := await missing_defence(bus, started)):
            raise UndefendedRunError(
                f"the token {record.id} opens {started.run} to {origin}, where one visitor could ruin its model",
                hint=f"start it {_anew(started, defence)}, or under another name, or after: fedbus token revoke "
                f"{record.id}",
            )


def _anew(started: RunStarted, defence: str) -> str:
    """Say how to start the run. With visitors, ``--from`` cannot add the files of a defence."""
    if not started.config.visitors:
        return defence
    return f"{defence}, without --from and so without the labels of earlier visitors"


def _public_origin(record: TokenRecord) -> str | None:
    """Return an origin on another machine whose pages can train with this token, if there is one."""
    if record.role != "train" or record.ended(datetime.now(UTC)):
        return None
    return next(filter(is_public, record.origins), None)
