"""Follow runs from their first event to their end, and pass each round to an exporter as soon as it is final."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import time
from collections.abc import Callable
from datetime import UTC, datetime, timedelta

from fedbus.agents.core.schemas.events import RunFinished, RunStarted
from fedbus.agents.core.views.run import RunView
from fedbus.agents.runtime.run_control.run_lookup import find_run
from fedbus.agents.runtime.start_position import find_start_position, run_boundaries
from fedbus.agents.tools.exports.exporter import Exporter, settled
from fedbus.agents.tools.exports.failures import TrackerUnavailableError
from fedbus.bus.client import Bus
from fedbus.bus.errors import FedbusError
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.subjects import events_of, events_of_type

RETRY_S = 5.0
"""Seconds between two calls while a tracker does not answer, and before the first retry of a failed export.

The pause before a retry of an export doubles with each further failure."""
MAX_RETRY_S = 300.0
"""Maximum pause before a retry in seconds, so that exports catch up within minutes once their tracker works."""
UNREACHABLE_S = 60.0
"""Seconds for which a call is retried while the tracker does not answer. A restart of its server should take less."""
RECENT = timedelta(minutes=1)
"""A run that finished at most this long before the exporter started is exported too, if an older run is still open."""
log = logging.getLogger(__name__)


async def export_run(bus: Bus, run: str, exporter: Exporter) -> RunView:
    """Export the run's rounds until the run has finished, and return its final state.

    Rounds that are already final are exported in one call, later ones as they become final. Calls are retried while the
    tracker does not answer.

    Raises:
        RunUnknownError: there is no such run.
        TrackerUnavailableError: the tracker did not answer for ``UNREACHABLE_S`` seconds.
    """
    await find_run(bus, run)
    view, exported, has_begun = RunView(run), 0, False
    try:
        async with bus.follow(events_of(run)) as items:
            async for item in items:
                if isinstance(item, Stored):
                    view.fold(item)
                    # The first call waits for ``CaughtUp``, which follows the existing events.
                    if not has_begun:
                        continue
                if not has_begun:
                    await _retry_while_unreachable(exporter.begin, view)
                    has_begun = True
                if rounds := settled(view)[exported:]:
                    await _retry_while_unreachable(exporter.take, rounds, view)
                    exported += len(rounds)
                if view.finished is not None:
                    break
    except BaseException:
        if has_begun:
            # An error while closing must not replace the error that stopped the export.
            with contextlib.suppress(FedbusError, OSError):
                await asyncio.to_thread(exporter.end, view)
        raise
    await _retry_while_unreachable(exporter.end, view)
    return view


async def _retry_while_unreachable(call: Callable[..., None], *arguments: object) -> None:
    """Call a method of an exporter in a thread, and retry for ``UNREACHABLE_S`` while its tracker does not answer."""
    give_up_at, is_logged = time.monotonic() + UNREACHABLE_S, False
    while True:
        try:
            return await asyncio.to_thread(call, *arguments)
        except TrackerUnavailableError as error:
            if time.monotonic() + RETRY_S > give_up_at:
                raise
            if not is_logged:
                log.warning("%s; retrying for %.0f seconds", error.message, UNREACHABLE_S)
                is_logged = True
        await asyncio.sleep(RETRY_S)


async def export_runs(bus: Bus, exporter_of: Callable[[str], Exporter]) -> None:
    """Export every run that is open or starts later, until cancelled.

    A run that finished within the last minute is exported too, but only if it began after the oldest open run.

    A failed export is retried with the same exporter. It does not delay the exports of other runs.
    """
    after, since = (await find_start_position(bus)).after, datetime.now(UTC) - RECENT
    finished = {
        end.event.data.run async for end in run_boundaries(bus, after=after, types=(RunFinished,)) if end.time < since
    }
    async with asyncio.TaskGroup() as group, bus.follow(events_of_type(RunStarted.TYPE), after=after) as items:
        async for item in items:
            if isinstance(item, Stored) and (run := item.event.data.run) not in finished:
                group.create_task(_export_with_retries(bus, run, exporter_of(run)))


async def _export_with_retries(bus: Bus, run: str, exporter: Exporter) -> None:
    pause = RETRY_S
    while True:
        try:
            await export_run(bus, run, exporter)
            return
        except (FedbusError, OSError) as error:
            hint = f" ({error.hint})" if isinstance(error, FedbusError) and error.hint else ""
            log.warning("%s%s; retrying in %.0f seconds", error, hint, pause, extra={"run": run})
        await asyncio.sleep(pause)
        pause = min(2 * pause, MAX_RETRY_S)
