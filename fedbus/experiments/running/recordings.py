"""Manage the folder with the recordings of an experiment's runs, which is also the cache of their results."""

from __future__ import annotations

import re
from pathlib import Path

from fedbus.bus.errors import MalformedRecordingError
from fedbus.bus.process.file_locks import try_lock, unlock_byte
from fedbus.experiments.experiment_run import ExperimentRun
from fedbus.experiments.scores.reading import read_scores
from fedbus.experiments.scores.run_scores import RunScores
from fedbus.experiments.scores.user_scores import users_file

RUNS = "runs"
"""Folder with the recordings, in that of a sweep or a comparison."""
EXPERIMENTS = Path("runs")
"""Default folder for the results of commands."""
CLAIMS = ".claims"
ENDING = ".jsonl.gz"
DIGITS = 12
"""Hexadecimal digits of the digest in a file's name. With 48 bits, a collision among 10,000 runs is very unlikely."""
MAX_NAME = 64
"""Characters of a run's name, which is also the name of its file."""


class RunRecordings:
    """The recordings in one folder.

    A file's name begins with the run's label, such as its method, at the time of the simulation. Only the digest at
    its end counts, so a run is found again under another label.

    Args:
        folder: gets the new recordings.
        others: folders with recordings of earlier experiments, which are found too.
    """

    def __init__(self, folder: Path, *others: Path) -> None:
        self.folder = folder
        self._by_digest: dict[str, Path] = {}
        for candidate in (*others, folder):
            for path in _by_age(candidate):
                digest = path.name.removesuffix(ENDING)[-DIGITS:]
                self._by_digest[digest] = path

    def find(self, run: ExperimentRun) -> Path | None:
        """Return the recording of this run, or None."""
        path = self._by_digest.get(run.digest[:DIGITS], self.path_of(run))
        # If users hold back examples to measure their own accuracy, the results are in a file beside the recording.
        is_complete = not run.config.held_back or users_file(path).is_file()
        return path if is_complete and path.is_file() else None

    def scores(self, run: ExperimentRun) -> RunScores | None:
        """Return the scores of this run, or None if it has no recording or a damaged one."""
        path = self.find(run)
        try:
            return None if path is None else read_scores(path)
        except MalformedRecordingError:
            return None

    def path_of(self, run: ExperimentRun) -> Path:
        """Return the file for a new recording of this run."""
        return self.folder / f"{run_name(run)}{ENDING}"

    def add(self, run: ExperimentRun) -> None:
        """Use the newest recording of this run from now on, which this process or another one has written."""
        if paths := _by_age(self.folder, run.digest[:DIGITS]):
            self._by_digest[run.digest[:DIGITS]] = paths[-1]


def _by_age(folder: Path, digest: str = "") -> list[Path]:
    """Return the recordings in a folder, the newest last.

    If the label of a run has changed, it can have an earlier, damaged recording beside the new one.
    """
    paths = [path for path in folder.glob(f"*{digest}{ENDING}") if path.is_file()]
    return sorted(paths, key=lambda path: (path.stat().st_mtime_ns, path))


def run_name(run: ExperimentRun) -> str:
    """Return a valid name for the run, which ends in its digest."""
    text = re.sub(r"[^a-z0-9]+", "-", run.name.lower()).strip("-")
    label = text[: MAX_NAME - DIGITS - 1].rstrip("-") or "run"
    return f"{label}-{run.digest[:DIGITS]}"


class Claims:
    """Locks that keep experiments in the same folder from simulating a run twice. Use it as a context manager.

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
