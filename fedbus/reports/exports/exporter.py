"""Feed a run's rounds to an exporter, each as soon as its metrics are final."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import time
from collections.abc import Callable, Sequence
from datetime import UTC, datetime, timedelta
from importlib import import_module
from pathlib import Path
from typing import Literal, Protocol, get_args

from fedbus.agents.core.schemas.events import ModelEvaluated, RunFinished, RunStarted, TaskAssigned, UpdateSubmitted
from fedbus.agents.runtime.start_position import find_start_position, run_boundaries
from fedbus.bus.client import Bus
from fedbus.bus.errors import FedbusError
from fedbus.bus.interface import EventBus
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.subjects import events_of, events_of_type
from fedbus.reports.content import RoundReport
from fedbus.reports.details import note_details_if_kept
from fedbus.reports.exports.trackers import TrackerUnavailableError
from fedbus.reports.tables import round_rows
from fedbus.runs.lookup import end_of, find_run
from fedbus.runs.views.run import RunView

ExportTarget = Literal["csv", "mlflow", "otel", "parquet", "tensorboard", "wandb"]
EXPORT_TARGETS: tuple[ExportTarget, ...] = get_args(ExportTarget)
"""Each is a module of this package with an ``Export`` class."""
RETRY_S = 5.0
"""Seconds between two calls while a tracker does not answer, and before the first retry of a failed export.

The pause before a retry of an export doubles with each further failure."""
MAX_RETRY_S = 300.0
"""Maximum pause before a retry in seconds, so that exports catch up within minutes once their tracker works."""
UNREACHABLE_S = 60.0
"""Seconds for which a call is retried while the tracker does not answer. A restart of its server should take less."""
RECENT_PERIOD = timedelta(minutes=1)
"""A run that finished at most this long before the exporter started is exported too, if an older run is still open."""
log = logging.getLogger(__name__)


class ExportUnknownError(FedbusError):
    """`fedbus export --to` does not support this target. The hint lists all.

    [The guide](../use/results.md#export-to-files-and-trackers) explains them.
    """

    code = "export_unknown"


class Exporter(Protocol):
    """Exports one run's metrics to one target.

    ``begin`` comes first, ``take`` whenever further rounds are final, and ``end`` last. They are called in threads,
    where they may block. If the export is interrupted, ``end`` may be called while another method still runs.
    """

    hint: str
    """Tells the user how to open the exported run, such as a command or an address."""

    def begin(self, view: RunView) -> None:
        """Open the export. The run has started."""

    def take(self, rounds: Sequence[RoundReport], view: RunView) -> None:
        """Export the next rounds, in order. Their metrics are final."""

    def end(self, view: RunView) -> None:
        """Close the export: the run has finished, or the export was interrupted."""


def exporter(target: str, run: str, folder: Path) -> Exporter:
    """Return an exporter of ``run`` to this target. A target that writes files puts them below ``folder``.

    Raises:
        ExportUnknownError: there is no such target.
        PackageMissingError: the target's package is not installed.
    """
    if target not in EXPORT_TARGETS:
        raise ExportUnknownError(f"unknown export target {target!r}", hint=f"choose from {', '.join(EXPORT_TARGETS)}")
    created: Exporter = import_module(f"fedbus.reports.exports.{target}").Export(run, folder)
    return created


def settled(view: RunView) -> list[RoundReport]:
    """Return the rounds before the first one whose metrics can still change."""
    # A run with a website's visitors may have no held-out examples. Its rounds are final once they have a model.
    last_phase = "evaluated" if view.has.evaluations else "published"
    final = []
    for row in round_rows(view):
        may_change = row.round > 0 and view.finished is None and not _is_unscored(view, row.round)
        if may_change and view.rounds[row.round].phase not in (last_phase, "failed"):
            break
        final.append(row)
    return final


def _is_unscored(view: RunView, number: int) -> bool:
    """Return whether all sites have answered that they send no scores of a round. No evaluation follows then."""
    answers = [user.evaluations.get(number) for user in view.real_users.values()]
    return bool(answers) and all(answer and answer.problem for answer in answers)


async def export_run(bus: EventBus, run: str, exporter: Exporter, *, live: bool = True) -> RunView:
    """Export the run's rounds until the run has finished, and return its final state.

    Rounds that are already final are exported in one call, later ones as they become final. Calls are retried while the
    tracker does not answer.

    Args:
        live: whether to wait for further events. A recording gets none, even if its run had not finished.

    Raises:
        RunUnknownError: there is no such run.
        TrackerUnavailableError: the tracker did not answer for ``UNREACHABLE_S`` seconds.
    """
    started = await find_run(bus, run)
    stays_open = started.config.is_endless or started.config.teaches_sites
    if stays_open and live and not await end_of(bus, run):
        log.warning("%s has no last round, so its export goes on until you stop it", run)
    view = RunView(run)
    exported = 0
    has_begun = False
    try:
        async with bus.follow(events_of(run), live=live) as items:
            async for item in items:
                if isinstance(item, Stored):
                    if view.fold(item) and isinstance(item.event.data, ModelEvaluated):
                        # Without the details, the round lacks only its results by class.
                        await note_details_if_kept(bus, view, item.event.data)
                    # Export nothing until the marker ``CaughtUp`` has followed the existing events, so that those take
                    # one call. Also skip the many events of tasks, which never make a round final.
                    if not has_begun or isinstance(item.event.data, TaskAssigned | UpdateSubmitted):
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
    give_up_at = time.monotonic() + UNREACHABLE_S
    is_logged = False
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

    Reading begins at the start of the oldest open run. Runs that began after that and have finished are skipped,
    unless they finished within ``RECENT_PERIOD``.

    A failed export is retried with the same exporter. It does not delay the exports of other runs.
    """
    after = (await find_start_position(bus)).after
    recently = datetime.now(UTC) - RECENT_PERIOD
    ends = run_boundaries(bus, after=after, types=(RunFinished,))
    finished = {end.event.data.run async for end in ends if end.time < recently}
    async with asyncio.TaskGroup() as group, bus.follow(events_of_type(RunStarted.TYPE), after=after) as items:
        async for item in items:
            if isinstance(item, Stored) and item.event.data.run not in finished:
                run = item.event.data.run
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
