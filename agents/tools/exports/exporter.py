"""The interface of an exporter, and the metrics and settings of a run that several exporters share."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from datetime import datetime
from importlib import import_module
from pathlib import Path
from typing import Literal, Protocol, get_args

from fedbus.agents.core.views.metric import R2
from fedbus.agents.core.views.run import RunView
from fedbus.agents.tools.analysis.tables import RoundRow, round_rows
from fedbus.bus.errors import FedbusError

ExportTarget = Literal["csv", "mlflow", "otel", "parquet", "tensorboard", "wandb"]
EXPORT_TARGETS: tuple[ExportTarget, ...] = get_args(ExportTarget)
"""Each is a module of this package with an ``Export`` class."""
Setting = bool | int | float | str
SKIPPED = "training.augmentation"
"""Group of settings to leave out: the ranges of the random changes to augmented copies."""


class ExportUnknownError(FedbusError):
    """No export target has this name."""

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

    def take(self, rounds: Sequence[RoundRow], view: RunView) -> None:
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


def settled(view: RunView) -> list[RoundRow]:
    """Return the rounds before the first one whose metrics can still change. Round 0 is the base model."""
    final = []
    for row in round_rows(view):
        if row.round and view.finished is None and view.rounds[row.round].phase not in ("evaluated", "failed"):
            break
        final.append(row)
    return final


def round_metrics(row: RoundRow) -> dict[str, float]:
    """Return the known metrics of a round by name. The base model has only those of its evaluation.

    In runs that estimate a quantity, the accuracy is called "r2", because R² takes its place.
    """
    known = {name: value for name, value in row._asdict().items() if isinstance(value, int | float)}
    if row.mean_absolute_error is not None:
        known[R2.key] = known.pop("accuracy")
    wanted = known.keys() - {"round"} if row.round else {"accuracy", R2.key, "loss", "mean_absolute_error"}
    return {name: float(value) for name, value in known.items() if name in wanted}


def time_of(row: RoundRow, view: RunView) -> datetime:
    """Return the time of a round's latest milestone by the broker's clock, so that every export gives the same time."""
    round_view = view.rounds.get(row.round)
    at = round_view and (
        round_view.evaluated_at or round_view.published_at or round_view.ended_at or round_view.started_at
    )
    assert view.started_at is not None
    return at or view.started_at


def settings(view: RunView) -> dict[str, Setting]:
    """Return the run's config with flat names such as ``training.epochs``, without null values and lists.

    The partition and the digests of dataset and artifacts are included, because two runs may differ only in these.
    """
    assert view.started is not None
    started = view.started
    sources = {"partition": started.partition, "data": started.dataset.sha256, "artifacts": started.artifacts.sha256}
    return dict(_flat(started.config.model_dump(mode="json") | sources, ""))


def _flat(content: Mapping[str, object], prefix: str) -> Iterator[tuple[str, Setting]]:
    for name, value in content.items():
        if isinstance(value, Mapping) and prefix + name != SKIPPED:
            yield from _flat(value, f"{prefix}{name}.")
        elif isinstance(value, Setting):
            yield prefix + name, value
