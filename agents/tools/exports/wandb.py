"""Export a run to Weights & Biases: online with an API key, otherwise to files that ``wandb sync`` uploads later.

The environment variable ``WANDB_MODE`` overrides this choice.
"""

from __future__ import annotations

import json
import os
import re
import shlex
import shutil
import struct
from collections.abc import Iterator, Mapping, Sequence
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Any, BinaryIO

from fedbus.agents.core.views.run import RunView
from fedbus.agents.tools.analysis.report.content import RoundReport
from fedbus.agents.tools.exports.tracked_values import round_metrics, settings
from fedbus.agents.tools.exports.trackers import ExportOccupiedError, causes_of, errors_of
from fedbus.bus.process.installation import import_package

PROJECT = "fedbus"
START_TIME_KEY = "fedbus.started"
"""Key of the run's start time in the W&B config. It distinguishes runs of the same name."""
EXTRA = "fedbus[wandb]"
BLOCK, FILE_HEADER, FRAGMENT_HEADER = 32 * 1024, 7, 7
"""Sizes in bytes in LevelDB's log format, which wandb uses. A record is split into fragments at the end of a block."""
FULL, LAST = 1, 4
"""Types of the fragments that complete a record."""
IDENTITY_FILE = "fedbus.json"
"""File in the folder of an offline export, with the part of the config that identifies the run. W&B ignores it."""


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
        config = settings(view) | {START_TIME_KEY: view.started_at.isoformat()}
        if self._mode == "offline":
            self._remove_earlier(config)
        with self._errors():
            if self._mode == "online":
                self._check_online(config)
            self._tracked = self._wandb.init(
                project=PROJECT,
                id=self._run,
                name=self._run,
                dir=str(self._folder),
                config=config,
                mode=self._mode,
                resume="allow" if self._mode == "online" else None,
                # By default, wandb returns the run that this process has open already. Two exports would then mix.
                reinit="create_new",
                # Do not record this process's console, load and source code, which have nothing to do with the run.
                settings=self._wandb.Settings(
                    silent=True, console="off", x_disable_stats=True, disable_git=True, save_code=False
                ),
            )
        if self._mode == "offline":
            folder = Path(self._tracked.dir).parent
            # wandb's own file has the start time too, but may still be incomplete after wandb has closed the run.
            (folder / IDENTITY_FILE).write_text(json.dumps({START_TIME_KEY: config[START_TIME_KEY]}))
            self.hint = f"wandb sync {shlex.quote(os.path.relpath(folder))}"

    def take(self, rounds: Sequence[RoundReport], view: RunView) -> None:
        """Log each round as a step, unless an earlier export did."""
        with self._errors():
            for row in rounds:
                if row.round >= self._tracked.step:
                    self._tracked.log(round_metrics(row, view), step=row.round)

    def end(self, view: RunView) -> None:
        """Close the run in W&B, marked as failed if the run failed."""
        with self._errors():
            self._tracked.finish(exit_code=int(view.finished is not None and view.finished.status == "failed"))

    def _remove_earlier(self, config: Mapping[str, Any]) -> None:
        folder = Path(self._wandb.Settings(root_dir=str(self._folder)).wandb_dir)
        for old, its_config in list(_earlier_folders(folder, self._run)):
            if _same_run(config, its_config):
                shutil.rmtree(old)

    def _check_online(self, config: Mapping[str, Any]) -> None:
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
        if not _same_run(config, existing.config):
            raise ExportOccupiedError(
                f"the project {PROJECT} on W&B has another run with the id {self._run}",
                hint="delete or move that run, or set WANDB_ENTITY to another team",
            )

    def _errors(self) -> AbstractContextManager[None]:
        hint = "check WANDB_API_KEY, or set WANDB_MODE=offline and upload the run later with wandb sync"
        return errors_of("W&B", hint, unreachable=(TimeoutError,))


def _same_run(config: Mapping[str, Any], existing: Mapping[str, Any]) -> bool:
    """Return whether an export of the run with ``config`` wrote the ``existing`` config."""
    if START_TIME_KEY in existing:
        return bool(existing[START_TIME_KEY] == config[START_TIME_KEY])
    # Earlier versions wrote no start time. Then all settings that both configs have must agree, and the existing config
    # must have the two digests that only fedbus writes.
    same = all(existing[name] == value for name, value in config.items() if name in existing)
    return same and {"artifacts", "data"} <= existing.keys()


def _earlier_folders(folder: Path, run: str) -> Iterator[tuple[Path, Mapping[str, Any]]]:
    """Yield each offline folder of the W&B run with this id, with the content of its mark or else its whole config.

    wandb names such a folder ``offline-run-YYYYMMDD_HHMMSS-ID``, and appends a number if that folder exists. Folders
    without a readable config are skipped.
    """
    name = re.compile(rf"offline-run-\d{{8}}_\d{{6}}-{re.escape(run)}(?:-\d+)?")
    for path in folder.glob("offline-run-*"):
        if name.fullmatch(path.name) and path.is_dir() and not path.is_symlink():
            try:
                config = json.loads((path / IDENTITY_FILE).read_text())
            except (OSError, ValueError):
                # Earlier versions wrote no mark.
                config = _config(path / f"run-{run}.wandb")
            if isinstance(config, dict) and config:
                yield path, config


def _config(file: Path) -> dict[str, Any]:
    record = import_package("wandb.proto.wandb_internal_pb2", EXTRA).Record
    damaged = import_package("google.protobuf.message", EXTRA).DecodeError
    try:
        with file.open("rb") as stream:
            for content in _records(stream):
                message = record.FromString(content)
                if message.HasField("run"):
                    items = message.run.config.update
                    return {item.key or ".".join(item.nested_key): json.loads(item.value_json) for item in items}
    except (OSError, ValueError, damaged):
        pass
    return {}


def _records(stream: BinaryIO) -> Iterator[bytes]:
    """Yield the records of a log, joined from their fragments."""
    position, record = FILE_HEADER, b""
    stream.seek(position)
    while True:
        # The rest of a block that is too short for a header is padding.
        if (left := BLOCK - position % BLOCK) < FRAGMENT_HEADER:
            position += left
            stream.seek(position)
        header = stream.read(FRAGMENT_HEADER)
        if len(header) < FRAGMENT_HEADER:
            return
        size, kind = struct.unpack_from("<HB", header, 4)
        record += stream.read(size)
        position += FRAGMENT_HEADER + size
        if kind in (FULL, LAST):
            yield record
            record = b""
