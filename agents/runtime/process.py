"""Run an agent process: configure logging, connect to the broker, publish heartbeats, and stop on a signal.

An agent waits for its broker, and reads address and login again for each attempt. So processes can start in any order.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import functools
import logging
import os
import secrets
import sys
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from datetime import UTC, datetime
from typing import NoReturn

from fedbus.agents.core.schemas.events import Heartbeat
from fedbus.agents.runtime.connection import BrokerDiscovery
from fedbus.agents.runtime.crash_points import check_crash_points
from fedbus.agents.runtime.environment_checks import warn_of_misspelled, wrong_setting
from fedbus.agents.runtime.heartbeats import CRASHED, FAILING, OWN, STORAGE, heartbeat_values
from fedbus.agents.runtime.metric_values import collect_sources
from fedbus.agents.runtime.settings import MetricsSettings, ProcessSettings
from fedbus.agents.runtime.storage import storage_problem
from fedbus.bus.broker.settings import BusSettings
from fedbus.bus.client import Bus
from fedbus.bus.errors import BrokerUnavailableError, FedbusError
from fedbus.bus.manual import with_local_pages
from fedbus.bus.process.garbage import keep_freed_memory
from fedbus.bus.process.logs import configure
from fedbus.bus.process.tasks import EXIT_TIMEOUT_S, background, set_by_signals
from fedbus.bus.process.temporary_folders import remove_left_behind
from fedbus.bus.process.throttled_log import ThrottledLog
from fedbus.bus.schemas.values import MAX_SHORT_TEXT

Body = Callable[[Bus, asyncio.Event], Awaitable[None]]
"""The work of an agent. It gets the bus, and an event that is set when the agent has to stop."""
HEARTBEAT_S = 2.0
"""Seconds between two heartbeats of an agent."""
STOP_GRACE_S = 1.0
"""Seconds that an agent has to finish its work after a signal.

It is less than ``EXIT_TIMEOUT_S``, after which the process exits even if something hangs.
"""
ATTEMPT_S = 2.0
"""Seconds for one attempt to connect. It is short, because each attempt reads changed settings again."""
PAUSE_S = 0.5
"""Seconds between two such attempts. Without a pause, a wrong login would flood the broker, which refuses it."""
log = logging.getLogger(__name__)


@functools.cache
def own_id() -> str:
    """Return the id of this process in heartbeats. The process id alone is not unique across containers."""
    return f"{os.getpid()}-{secrets.token_hex(3)}"


def main(role: str, body: Body) -> None:
    """Check the command line of one of fedbus's agents, and run it with ``run_process``."""
    # There are no arguments. Without a parser, ``--help`` would start the agent.
    argparse.ArgumentParser(
        prog=f"python -m fedbus.agents.{role}",
        description=f"Run the {role} until Ctrl-C.",
        epilog=with_local_pages("Its settings come from the environment: see docs/reference/settings.md."),
        # The default would wrap the line within the path.
        formatter_class=argparse.RawDescriptionHelpFormatter,
    ).parse_args()
    run_process(role, body)


def run_process(role: str, body: Body, *, own: str = "") -> None:
    """Run an agent until SIGTERM or SIGINT. After an expected error, log one line and exit with 1.

    The broker's address comes from the environment or from ``.fedbus/connection.json`` in the current folder.
    ``run_agent`` describes the arguments.
    """
    # Logging is configured twice, so that an error in the settings for logging can be logged too.
    configure(role)
    try:
        configure(role, json=ProcessSettings().log_json)
        warn_of_misspelled(log.warning)
        check_crash_points()
        remove_left_behind()
        keep_freed_memory()
        load_settings = BrokerDiscovery(role).load_settings
        asyncio.run(run_agent(role, body, load_settings=load_settings, gone_s=EXIT_TIMEOUT_S, own=own))
    except FedbusError as error:
        _fail(error)
    except ValueError as error:
        # pydantic reports an invalid environment variable as a ValueError. Any other one keeps its traceback.
        if (wrong := wrong_setting(error)) is None:
            raise
        _fail(wrong)


def _fail(error: FedbusError) -> NoReturn:
    log.error("%s [%s] %s", error.message, error.code, error.hint)
    sys.exit(1)


async def run_agent(
    role: str,
    body: Body,
    *,
    load_settings: Callable[[], BusSettings] = BusSettings,
    gone_s: float | None = None,
    own: str = "",
) -> None:
    """Connect to the broker and run ``body`` until it returns or a signal arrives. Publish heartbeats meanwhile.

    With ``FEDBUS_METRICS_PORT``, serve the agent's metrics, too, even before the broker is available.

    A signal sets the event that ``body`` got. ``body`` is cancelled if it does not return within ``STOP_GRACE_S``. An
    agent that still waits for its broker stops at once.

    Args:
        role: role of the agent at the broker.
        body: the agent's work. It gets the bus, and the event that asks it to stop.
        load_settings: returns the broker's address and login. It is called for each attempt to connect.
        gone_s: seconds after the signal at which the process exits even if something hangs.
        own: the name of a user's own agent, by which the status of runs calls it.

    Raises:
        PortTakenError: another program listens on ``FEDBUS_METRICS_PORT``.
        HostUnusableError: ``FEDBUS_METRICS_HOST`` is not an address of this machine.
    """
    stop = asyncio.Event()
    connected = asyncio.Event()

    async def serve() -> None:
        async with (
            _serve_metrics(role) as set_bus,
            connect_with_retry(load_settings, name=role, warn=log.warning) as bus,
        ):
            connected.set()
            log.info("connected; ready")
            async with sending_heartbeats(bus, role, own=own):
                set_bus(bus)
                await body(bus, stop)

    with set_by_signals(stop, gone_s=gone_s):
        serving = asyncio.create_task(serve())
        stopping = asyncio.create_task(stop.wait())
        try:
            await asyncio.wait({serving, stopping}, return_when=asyncio.FIRST_COMPLETED)
            if not serving.done() and connected.is_set():
                await asyncio.wait({serving}, timeout=STOP_GRACE_S)
            serving.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await serving
        finally:
            stopping.cancel()
            serving.cancel()
            await asyncio.gather(serving, stopping, return_exceptions=True)
    log.info("stopped")


@contextlib.asynccontextmanager
async def _serve_metrics(role: str) -> AsyncIterator[Callable[[Bus], None]]:
    """Serve the agent's metrics if a port is set. Yield a function that takes the bus once it is connected."""
    settings = MetricsSettings()
    if settings.port is None:
        yield lambda _: None
        return
    # Imported here, because most agents need no web server.
    from fedbus.agents.runtime.metrics import telemetry

    async with telemetry(role, settings, collect_sources()) as metrics:
        yield lambda bus: setattr(metrics, "bus", bus)


@contextlib.asynccontextmanager
async def sending_heartbeats(bus: Bus, role: str, *, own: str = "") -> AsyncIterator[None]:
    """Publish this process's status every ``HEARTBEAT_S`` seconds, and a last one if an error ends the block."""
    process = own_id()
    started = time.monotonic()

    async def send(**further: str) -> None:
        state = {**_state_of(bus, own), **further}
        uptime_s = time.monotonic() - started
        await bus.publish_live(Heartbeat(role=role, id=process, time=datetime.now(UTC), uptime_s=uptime_s, state=state))

    async def keep_sending() -> None:
        while True:
            await send()
            await asyncio.sleep(HEARTBEAT_S)

    try:
        async with background(keep_sending()):
            yield
    except Exception as error:
        # Otherwise, an agent that is restarted after each crash would look healthy.
        reason = f"{type(error).__name__}: {error}"
        await send(**{CRASHED: reason[:MAX_SHORT_TEXT]})
        raise


def _state_of(bus: Bus, own: str) -> dict[str, int | float | str]:
    statistics = bus.statistics()
    state: dict[str, int | float | str] = {"published": statistics.published, "losses": statistics.losses}
    state |= heartbeat_values()
    for consumer in bus.consumers:
        for run, reason in consumer.failures.by_run().items():
            state[f"{FAILING} {run}"] = reason[:MAX_SHORT_TEXT]
    if problem := storage_problem(bus):
        state[STORAGE] = problem
    if own:
        state[OWN] = own
    return state


@contextlib.asynccontextmanager
async def connect_with_retry(
    load_settings: Callable[[], BusSettings], *, name: str, warn: Callable[[str], object]
) -> AsyncIterator[Bus]:
    """Yield a connected bus, as ``Bus.connect`` does.

    Retry while the broker is away or refuses the login, because an operator can correct both while this process waits.

    Args:
        load_settings: returns the broker's address and login. It is called again for each attempt to connect or
            reconnect.
        name: name of this process at the broker.
        warn: logs a line with the reason for waiting: a new reason at once, a known one every ten seconds.
    """
    reminder = ThrottledLog(warn)
    async with contextlib.AsyncExitStack() as stack:
        while True:
            try:
                bus = await stack.enter_async_context(Bus.connect(load_settings, name=name, wait_s=ATTEMPT_S))
                break
            except BrokerUnavailableError as error:
                reminder.waits(f"{error.with_hint}; trying again")
            await asyncio.sleep(PAUSE_S)
        yield bus
