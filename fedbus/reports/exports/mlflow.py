"""Export a run to the MLflow server or database in ``MLFLOW_TRACKING_URI``, or else to ``mlflow.db`` in the folder."""

from __future__ import annotations

import logging
import os
import shlex
import threading
from collections.abc import Sequence
from contextlib import AbstractContextManager
from datetime import datetime
from itertools import batched
from pathlib import Path
from typing import Any

from fedbus.bus.process.files import write_atomically
from fedbus.bus.process.installation import import_package
from fedbus.bus.process.logs import without_login
from fedbus.bus.process.temporary_folders import work_folder
from fedbus.bus.process.usage_reports import command_without_reports
from fedbus.reports.content import RoundReport
from fedbus.reports.exports.tracked_values import round_metrics, settings, time_of
from fedbus.reports.exports.trackers import TrackerRefusedError, connect_directly, errors_of
from fedbus.runs.views.run import RunView

EXTRA = "fedbus[mlflow]"
EXPERIMENT = "fedbus"
TAG = "fedbus.run"
"""The tag of an MLflow run that has the name of the fedbus run."""
STATES = {"completed": "FINISHED", "failed": "FAILED", "cancelled": "KILLED"}
_opening = threading.Lock()
"""Held while a run is opened. Otherwise, two exports could create the database's tables and the experiment at once."""
log = logging.getLogger(__name__)


class Export:
    """Exports to a run of the MLflow experiment ``fedbus``. A later export of the same run continues it."""

    def __init__(self, run: str, folder: Path) -> None:
        self._run = run
        self._folder = folder.absolute()
        # Turn off MLflow's own retries, which take up to four minutes and log nothing. An unreachable server raises
        # ``TrackerUnavailableError`` instead, after which the caller can retry.
        os.environ.setdefault("MLFLOW_HTTP_REQUEST_MAX_RETRIES", "0")
        self._entities = import_package("mlflow.entities", EXTRA)
        self._client = import_package("mlflow.tracking", EXTRA).MlflowClient
        self._limits = import_package("mlflow.utils.validation", EXTRA)
        self._requests = import_package("requests.exceptions", EXTRA)
        # MLflow needs this for a database. Importing it here gives an error that names the extra to install.
        import_package("sqlalchemy", EXTRA)
        self._database = self._folder / "mlflow.db"
        self._uri = os.environ.get("MLFLOW_TRACKING_URI") or _uri_of(self._database)
        self._shown = without_login(self._uri)
        is_server = self._shown.startswith("http")
        viewer = f"mlflow ui --backend-store-uri {shlex.quote(self._shown)}"
        self.hint = self._shown if is_server else command_without_reports("MLFLOW_DISABLE_TELEMETRY", viewer)

    def begin(self, view: RunView) -> None:
        """Find or create the run in MLflow, and log the config as its parameters.

        Raises:
            TrackerRefusedError: MLflow rejects a request, or its experiment was deleted.
            TrackerUnavailableError: the server cannot be reached.
        """
        self._folder.mkdir(parents=True, exist_ok=True)
        connect_directly(self._uri)
        with _opening, self._errors():
            if self._uri == _uri_of(self._database) and not self._database.exists():
                self._create_database()
            self._api = self._client(tracking_uri=self._uri)
            tracked = self._open(self._experiment(), view)
            self._id = tracked.info.run_id
            # Find the rounds that an earlier export has logged. Every round has the metric `updates_accepted`, and the
            # base model has `loss`.
            self._logged = {
                metric.step
                for name in ("loss", "updates_accepted")
                if name in tracked.data.metrics
                for metric in self._api.get_metric_history(self._id, name)
            }
            self._log_params(
                {name: str(value) for name, value in settings(view).items() if name not in tracked.data.params}
            )

    def take(self, rounds: Sequence[RoundReport], view: RunView) -> None:
        """Log each round as a step, unless an earlier export did."""
        with self._errors():
            for row in rounds:
                if row.round not in self._logged:
                    timestamp = _milliseconds(time_of(row, view))
                    metrics = [
                        self._entities.Metric(name, value, timestamp, row.round)
                        for name, value in round_metrics(row, view).items()
                    ]
                    self._api.log_batch(self._id, metrics=metrics)
                    self._logged.add(row.round)

    def end(self, view: RunView) -> None:
        """Set the run's final status. An interrupted export leaves the run open in MLflow."""
        if view.finished is not None:
            with self._errors():
                self._api.set_terminated(self._id, STATES[view.finished.status], _milliseconds(view.last_at))

    def _create_database(self) -> None:
        """Let the database appear with all its tables. MLflow cannot complete one whose creation was interrupted."""
        with work_folder(self._folder) as work:
            empty = work / self._database.name
            self._client(tracking_uri=_uri_of(empty)).get_experiment_by_name(EXPERIMENT)
            # Another export may have been faster.
            if not self._database.exists():
                write_atomically(self._database, empty.read_bytes())

    def _experiment(self) -> str:
        """Return the id of the experiment, and create it if it is missing."""
        experiment = self._api.get_experiment_by_name(EXPERIMENT)
        if experiment is None:
            return str(self._api.create_experiment(EXPERIMENT))
        if experiment.lifecycle_stage == "deleted":
            raise TrackerRefusedError(
                f"the experiment {EXPERIMENT} was deleted in MLflow at {self._shown}",
                hint="restore it, or set MLFLOW_TRACKING_URI to another server or database",
            )
        return str(experiment.experiment_id)

    def _open(self, experiment: str, view: RunView) -> Any:
        """Return the run that an earlier export created, or a new one.

        One MLflow server may have runs of the same name from several brokers. The start time distinguishes them.
        """
        started = _milliseconds(view.started_at)
        filters = f"tags.`{TAG}` = '{self._run}' and attributes.start_time = {started}"
        existing = self._api.search_runs([experiment], filters)
        return existing[0] if existing else self._api.create_run(experiment, started, {TAG: self._run}, self._run)

    def _log_params(self, params: dict[str, str]) -> None:
        """Log parameters in batches of the size that MLflow allows, and cut values that exceed its limit."""
        max_length = self._limits.MAX_PARAM_VAL_LENGTH
        too_long = [name for name, value in params.items() if len(value) > max_length]
        if too_long:
            log.warning(
                "MLflow allows %d characters per parameter; truncated: %s",
                max_length,
                ", ".join(too_long),
                extra={"run": self._run},
            )
        entries = [self._entities.Param(name, value[:max_length]) for name, value in params.items()]
        for batch in batched(entries, self._limits.MAX_PARAMS_TAGS_PER_BATCH, strict=False):
            self._api.log_batch(self._id, params=list(batch))

    def _errors(self) -> AbstractContextManager[None]:
        """Return a context that turns MLflow's errors into TrackerUnavailableError or TrackerRefusedError."""
        unreachable = (self._requests.ConnectionError, self._requests.Timeout, self._requests.RetryError)
        hint = "check that MLFLOW_TRACKING_URI is a server (http://…) or a database (sqlite:///…)"
        return errors_of(f"MLflow at {self._shown}", hint, unreachable)


def _uri_of(database: Path) -> str:
    return f"sqlite:///{database}"


def _milliseconds(time: datetime | None) -> int:
    assert time is not None
    return round(time.timestamp() * 1000)
