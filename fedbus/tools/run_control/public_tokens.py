"""Keep a public token and a run that one visitor can ruin apart, whichever of them comes first.

Anybody can copy the token from a website. Pages on ``localhost`` are exempt, so that people can try any run.
"""

from __future__ import annotations

from datetime import UTC, datetime
from urllib.parse import urlsplit

from fedbus.agents.core.schemas.events import RunStarted
from fedbus.agents.runtime.network import is_loopback
from fedbus.bus.client import Bus
from fedbus.bus.errors import FedbusError
from fedbus.bus.interface import EventBus
from fedbus.bus.schemas.subjects import filter_of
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
    start = await bus.find(filter_of(RunStarted, run=record.run))
    started = start.event.data if start else None
    if isinstance(started, RunStarted) and (defence := missing_defence(started)):
        raise UndefendedRunError(
            f"one visitor of {origin} could ruin the model of {started.run}",
            hint=f"start a run {defence}, or try this one on a page at http://localhost:8000",
        )


async def check_new_run(bus: EventBus, started: RunStarted) -> None:
    """Raise UndefendedRunError if a run has no defence, and a public token names it already."""
    # A token for one run never opens a run at sites, and other buses have no tokens.
    if started.config.sites or not isinstance(bus, Bus):
        return
    defence = missing_defence(started)
    if not defence:
        return
    for record in await bus.tokens.all():
        if record.run == started.run and (origin := _public_origin(record)):
            raise UndefendedRunError(
                f"the token {record.id} opens {started.run} to {origin}, where one visitor could ruin its model",
                hint=f"start it {defence}, or under another name, or after: fedbus token revoke {record.id}",
            )


def missing_defence(started: RunStarted) -> str:
    """Return what a run needs before a public token may train it, as in "with …", or an empty text."""
    # Imported here, because it needs numpy, which loads slowly.
    from fedbus.agents.core.rounds.defences import is_defended

    config = started.config
    if not config.population.shares_model:
        if config.protection is not None:
            return "without secure aggregation, whose sums one client can spoil"
        # A fixed limit of the norm does not count, because it can be of any size.
        is_robust = is_defended(config.model_copy(update={"max_update_norm": None})) and not config.sends_sums
        return "" if is_robust else "with --clip-to-median 1.5 or a robust strategy"
    # With a test set, pages get no model that is clearly worse.
    if config.has_held_out:
        return ""
    # Trusted examples judge single answers, which masks hide.
    if config.has_class_sums and config.protection is None:
        has_trusted = started.head is not None and started.head.trusted > 0
        return "" if has_trusted else "with a few right examples of each class (--trusted) or a test set (--held-out)"
    return "with a test set (--held-out)"


def _public_origin(record: TokenRecord) -> str | None:
    """Return an origin on another machine whose pages can train with this token, if there is one."""
    if record.role != "train" or record.ended(datetime.now(UTC)):
        return None
    for origin in record.origins:
        if not is_loopback(urlsplit(origin).hostname or ""):
            return origin
    return None
