"""Let several processes simulate runs into the same folder, without doing any run twice."""

from __future__ import annotations

from pathlib import Path

from fedbus.bus.process.file_locks import try_lock, unlock_byte
from fedbus.experiments.experiment_run import ExperimentRun
from fedbus.experiments.running.recordings import DIGITS

CLAIMS = ".claims"


class Claims:
    """Locks with which experiments in the same folder share their runs. Use it as a context manager.

    To claim a run, a process locks one byte of an empty file, at the offset that the run's digest gives. Locks may lie
    beyond the end of a file. The system releases the locks of a process when it ends, however it ends.
    """

    def __init__(self, folder: Path) -> None:
        folder.mkdir(parents=True, exist_ok=True)
        self._file = (folder / CLAIMS).open("ab")

    def __enter__(self) -> Claims:
        return self

    def __exit__(self, *_: object) -> None:
        self._file.close()

    def take(self, run: ExperimentRun) -> bool:
        """Claim a run, and return False if another process has it. Without file locks, every claim succeeds."""
        return try_lock(self._file.fileno(), byte=int(run.digest[:DIGITS], 16))

    def release(self, run: ExperimentRun) -> None:
        """Let other processes claim a run."""
        unlock_byte(self._file.fileno(), int(run.digest[:DIGITS], 16))
