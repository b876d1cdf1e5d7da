"""Export a run to Weights & Biases: online with an API key, otherwise to files that ``wandb sync`` uploads later.

The environment variable ``WANDB_MODE`` overrides this choice.
"""

from __future__ import annotations

import json
import os
import re
import shlex
import shutil
from collections.abc import Sequence
from contextlib import AbstractContextManager
from pathlib import Path

from fedbus.bus.process.installation import import_package
from fedbus.bus.process.usage_reports import command_without_reports
from fedbus.reports.content import RoundReport
from fedbus.reports.exports.tracked_values import round_metrics, settings
from fedbus.reports.exports.trackers import ExportOccupiedError, causes_of, errors_of
from fedbus.runs.views.run import RunView

EXTRA = "fedbus[wandb]"
PROJECT = "fedbus"
START_TIME_KEY = "fedbus.started"
"""Key of the run's start time in the W&B config. It distinguishes runs of the same name."""
IDENTITY_FILE = "fedbus.json"
"""File with the start time, by which a later export recognises the folder of an offline export. W&B ignores it."""


class Export:
    """Exports to a run of the W&B project ``fedbus``.

    An offline export replaces the files of an earlier one. An online export continues the run of an earlier one.
    """

    def __init__(self, run: str, folder: Path) -> None:
        self._run = run
        self._folder = folder
        self._wandb = import_package("wandb", EXTRA)
        self._mode = os.environ.get("WANDB_MODE") or ("online" if os.environ.get("WANDB_API_KEY") else "offline")
        self.hint = f"project {PROJECT}"

    def begin(self, view: RunView) -> None:
        """Open the run with its config.

        Raises:
            ExportOccupiedError: the project has another run with this id.
            TrackerRefusedError: W&B rejects the key or the run.
            TrackerUnavailableError: W&B cannot be reached.
        """
        self._folder.mkdir(parents=True, exist_ok=True)
        assert view.started_at is not None
        started = view.started_at.isoformat()
        identity = json.dumps({START_TIME_KEY: started}).encode()
        if self._mode == "offline":
            self._remove_earlier(identity)
        with self._errors():
            if self._mode == "online":
                self._check_online(started)
            self._tracked = self._wandb.init(
                project=PROJECT,
                id=self._run,
                name=self._run,
                dir=str(self._folder),
                config=settings(view) | {START_TIME_KEY: started},
                mode=self._mode,
                resume="allow" if self._mode == "online" else None,
                # By default, wandb returns the run that this process has open already. Two exports would then mix.
                reinit="create_new",
                # Do not record this process's console, machine, packages and code, which say nothing about the run.
                settings=self._wandb.Settings(
                    silent=True,
                    console="off",
                    x_disable_stats=True,
                    x_disable_meta=True,
                    x_save_requirements=False,
                    disable_git=True,
                    save_code=False,
                ),
            )
        if self._mode == "offline":
            folder = Path(self._tracked.dir).parent
            (folder / IDENTITY_FILE).write_bytes(identity)
            upload = f"wandb sync {shlex.quote(os.path.relpath(folder))}"
            self.hint = command_without_reports("WANDB_ERROR_REPORTING", upload)

    def take(self, rounds: Sequence[RoundReport], view: RunView) -> None:
        """Log each round as a step, unless an earlier export did."""
        with self._errors():
            for row in rounds:
                if row.round >= self._tracked.step:
                    self._tracked.log(round_metrics(row, view), step=row.round)

    def end(self, view: RunView) -> None:
        """Close the run in W&B, marked as failed if the run failed."""
        has_failed = view.finished is not None and view.finished.status == "failed"
        with self._errors():
            self._tracked.finish(exit_code=1 if has_failed else 0)

    def _remove_earlier(self, identity: bytes) -> None:
        """Delete the offline folders of earlier exports of this run. Keep those of other runs with the same name."""
        folder = Path(self._wandb.Settings(root_dir=str(self._folder)).wandb_dir)
        # wandb appends a number if the folder exists.
        name = re.compile(rf"offline-run-\d{{8}}_\d{{6}}-{re.escape(self._run)}(?:-\d+)?")
        for file in sorted(folder.glob(f"*/{IDENTITY_FILE}")):
            if name.fullmatch(file.parent.name) and not file.parent.is_symlink() and file.read_bytes() == identity:
                shutil.rmtree(file.parent)

    def _check_online(self, started: str) -> None:
        """Raise an error if W&B has a run with this id that is not an export of this run.

        Otherwise, ``wandb.init`` would continue that run. The request also checks the key and the connection.
        ``wandb.init`` reports such errors only after 90 seconds.
        """
        missing = import_package("wandb.apis.public.runs", EXTRA).RunNotFoundError
        try:
            existing = self._wandb.Api().run(f"{PROJECT}/{self._run}")
        except Exception as error:
            # wandb wraps the specific error in a general one.
            if any(isinstance(cause, missing) for cause in causes_of(error)):
                return
            raise
        if existing.config.get(START_TIME_KEY) != started:
            raise ExportOccupiedError(
                f"the project {PROJECT} on W&B has another run with the id {self._run}",
                hint="delete or move that run, or set WANDB_ENTITY to another team",
            )

    def _errors(self) -> AbstractContextManager[None]:
        """Return a context that turns the errors of wandb into those of fedbus."""
        hint = "check WANDB_API_KEY, or set WANDB_MODE=offline and upload the run later with wandb sync"
        return errors_of("W&B", hint, unreachable=(TimeoutError,))
