"""Follow runs from their first event to their end, and pass each round to an exporter as soon as it is final."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import re
import time
from collections.abc import Callable, Sequence
from datetime import UTC, datetime, timedelta
from importlib import import_module
from pathlib import Path
from typing import Literal, Protocol, get_args

from fedbus.agents.core.schemas.criterion import CLASS_MEASURES
from fedbus.agents.core.schemas.events import ModelEvaluated, RunFinished, RunStarted, TaskAssigned, UpdateSubmitted
from fedbus.agents.core.schemas.setting_list import flat
from fedbus.agents.core.views.run import RunView
from fedbus.agents.runtime.run_control.run_lookup import end_of, find_run
from fedbus.agents.runtime.start_position import find_start_position, run_boundaries
from fedbus.agents.tools.analysis.report.build import RoundReport, note_details
from fedbus.agents.tools.analysis.report.text import MAX_CLASSES
from fedbus.agents.tools.analysis.tables import classes_table, round_rows, rounds_table
from fedbus.agents.tools.exports.trackers import TrackerUnavailableError
from fedbus.bus.client import Bus
from fedbus.bus.errors import FedbusError, ObjectMissingError
from fedbus.bus.interface import EventBus
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.subjects import events_of, events_of_type

ExportTarget = Literal["csv", "mlflow", "otel", "parquet", "tensorboard", "wandb"]
EXPORT_TARGETS: tuple[ExportTarget, ...] = get_args(ExportTarget)
"""Each is a module of this package with an ``Export`` class."""
Setting = bool | int | float | str
SKIPPED_SETTINGS = "training.augmentation"
"""Group of settings to leave out: the ranges of the random changes to augmented copies."""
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
    """`fedbus export --to` does not support this target. The hint lists all; [exports](exports.md) explains them."""

    code = "export_unknown"


class Exporter(Protocol):
    """Exports one run's metrics to one target. Each ``view`` is the state of the run, computed from its events so far.

    Methods are called in threads, where they may block. If the export is interrupted, ``end`` may be called while
    another method still runs. An exporter replaces or continues what an earlier export of the same run left. Only
    ``otel`` sends everything again.
    """

    hint: str
    """Tells the user how to open the exported run, such as a command or an address."""

    def begin(self, view: RunView) -> None:
        """Open the export. The run has started."""

    def take(self, rounds: Sequence[RoundReport], view: RunView) -> None:
        """Export the next rounds, in order. Their metrics are final. Round 0 is the base model."""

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
    created: Exporter = import_module(f"fedbus.agents.tools.exports.{target}").Export(run, folder)
    return created


def settled(view: RunView) -> list[RoundReport]:
    """Return the rounds before the first one whose metrics can still change. Round 0 is the base model."""
    final, last = [], "evaluated" if view.has.evaluations else "published"
    for row in round_rows(view):
        if row.round and view.finished is None and view.rounds[row.round].phase not in (last, "failed"):
            break
        final.append(row)
    return final


def round_metrics(row: RoundReport, view: RunView) -> dict[str, float]:
    """Return the known metrics of a round by name. The base model has only those of its evaluation.

    In runs that estimate a quantity, the accuracy is called "r2", because R² takes its place. The measures of
    single classes have names such as "recall_by_class/fraud", for up to ``MAX_CLASSES`` classes. Those of real
    users are called "accuracy_by_user/lyon" and "accuracy_alone/lyon".
    """
    columns, (values,) = rounds_table(view, [row])
    wanted = (
        columns.keys() - {"round"} if row.round else {"of_class", *(it.key for it in row.measures())} - {"backdoor"}
    )
    cells = zip(columns, values, strict=True)
    metrics = {name: float(value) for name, value in cells if name in wanted and isinstance(value, int | float)}
    for user in view.real_users.values():
        if answer := user.evaluations.get(row.round):
            for kind, score in (("by_user", answer.score), ("alone", answer.alone)):
                if score and (value := score.metric.of(score)) is not None:
                    metrics[f"{score.metric.key}_{kind}/{user.user}"] = value
    # MLflow rejects a name with @, as in top@5, and one that is not a normalised path.
    metrics = {re.sub(r"/(?=[./]|$)", "_", name.replace("@", "_at_")): value for name, value in metrics.items()}
    classes = classes_table(view, [row.round]).rows
    for at, (_, written, _, *measured) in enumerate(classes if len(classes) <= MAX_CLASSES else ()):
        # Trackers reject many characters. The number keeps names apart that differ only in these.
        plain = re.sub(r"[^\w-]+", "_", written)[:100]
        name = plain if plain == written else f"{plain}.{at}"
        cells = zip(CLASS_MEASURES, measured, strict=True)
        metrics |= {f"{measure}_by_class/{name}": value for measure, value in cells if value is not None}
    return metrics


def time_of(row: RoundReport, view: RunView) -> datetime:
    """Return the time of a round's latest milestone by the broker's clock, so that every export gives the same time."""
    round_view = view.rounds.get(row.round)
    at = round_view and (
        round_view.evaluated_at or round_view.published_at or round_view.ended_at or round_view.started_at
    )
    assert view.started_at is not None
    return at or view.started_at


def settings(view: RunView) -> dict[str, Setting]:
    """Return the run's config with flat names such as ``training.epochs``, without null values and lists.

    The partition and the digests of dataset and artifacts are included, because two runs may differ only in these. So
    are the helpers of a protected run.
    """
    assert view.started is not None
    started = view.started
    sources = {"partition": started.partition, "data": started.dataset.sha256, "artifacts": started.artifacts.sha256}
    if view.has.helpers:
        sources["protection.helper_names"] = " ".join(view.has.helpers)
        sources["training.encoding"] = started.config.encoding
    if view.real_users:
        sources |= {"sites": " ".join(view.real_users), "images_per_user": None, "labelling": None}
    if view.has.visitors:
        sources |= dict.fromkeys(("labelling", *["rounds"] * started.config.is_endless))
    values = flat(started.config.model_dump(mode="json") | sources)
    return {
        name: value
        for name, value in values
        if isinstance(value, Setting) and not name.startswith(f"{SKIPPED_SETTINGS}.")
    }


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
    if (await find_run(bus, run)).config.is_endless and live and not await end_of(bus, run):
        log.warning("%s has no last round, so its export goes on until you stop it", run)
    view, exported, has_begun = RunView(run), 0, False
    try:
        async with bus.follow(events_of(run), live=live) as items:
            async for item in items:
                if isinstance(item, Stored):
                    if view.fold(item) and isinstance(item.event.data, ModelEvaluated):
                        # Without the details, the round lacks only its results by class.
                        with contextlib.suppress(ObjectMissingError):
                            await note_details(bus, view, item.event.data)
                    # The first call waits for ``CaughtUp``, which follows the existing events. No task ends a round.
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
    after, since = (await find_start_position(bus)).after, datetime.now(UTC) - RECENT_PERIOD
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
