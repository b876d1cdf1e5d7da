"""Keep the state of a sweep as a file in its folder.

The dashboard shows this file live, and ``fedbus compare`` and ``fedbus plot`` find the finished runs in it.
"""

from __future__ import annotations

import math
import time
from pathlib import Path
from typing import Any, Literal

from pydantic import Field, ValidationError

from fedbus.bus.process.outputs import Output
from fedbus.bus.schemas.problems import describe_error
from fedbus.bus.schemas.values import Frozen
from fedbus.experiments.experiment_run import ExperimentRun
from fedbus.experiments.running.progress import ExperimentProgress
from fedbus.experiments.running.recordings import RunRecordings
from fedbus.experiments.scores.measures import BASIC_MEASURES, FINAL, RunMeasure
from fedbus.experiments.scores.run_scores import RunScores
from fedbus.experiments.sweeps.grid import SweepGrid
from fedbus.experiments.sweeps.results import SweepResults
from fedbus.experiments.sweeps.results_text import cell_text
from fedbus.requests.parsing import RunFileError

_STATES = Output("state of a sweep", signature=r'\{"version":')
STATE = "sweep.json"
"""Name of the file in the folder of a sweep."""
WRITE_S = 1.0
"""Seconds between two states on disk. The dashboard asks for them as often."""


class RunState(Frozen):
    """One run of a sweep. The scores are known when it is done."""

    seed: int
    state: Literal["waiting", "running", "done", "failed"]
    round: int = 0
    score: float | None = Field(default=None, description="accuracy or R² of the latest model")
    # The next five fields must be named like the keys of BASIC_MEASURES, from which `_run_state` fills them.
    final: float | None = None
    best: float | None = None
    loss: float | None = None
    late: float | None = None
    users: float | None = Field(default=None, description="mean accuracy of the users, if it was measured")
    recording: str = Field(default="", description="path of the recording, from the folder of the sweep")
    problem: str = ""


class EntryState(Frozen):
    """The runs with the same settings, one for each seed."""

    name: str
    # The entry's value in each dimension, as text.
    labels: tuple[str, ...]
    rounds: int
    runs: tuple[RunState, ...]
    is_central: bool = Field(default=False, description="whether it is the central baseline of other entries")
    baseline: int | None = Field(default=None, description="position of the entry with its central baseline")
    cells: tuple[str, ...] = Field(default=(), description="its result for each of the headings, such as 76.4 ± 0.5")


class SweepState(Frozen):
    """All runs of a sweep.

    Attributes:
        metric: name of the score, such as "accuracy".
        measure: the score that decides which settings are the best.
        headings, notes: the measures of the sweep's table, and what a reader has to know about them.
        best: a text with the best settings and their result. It is empty without any.
        remaining_s: estimated seconds until the end.
    """

    version: Literal[1] = 1
    name: str
    is_over: bool
    remaining_s: float | None = None
    metric: str
    is_percentage: bool
    measure: Literal["final", "best", "loss", "late", "users"] = "final"
    dimensions: tuple[str, ...]
    # The dimensions that the rows and the columns of the sweep's table stand for.
    rows: tuple[str, ...]
    columns: tuple[str, ...]
    entries: tuple[EntryState, ...]
    headings: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()
    best: str = ""


class StateWriter:
    """Writes the state of a sweep into its folder, at most once every ``WRITE_S`` seconds.

    Args:
        recordings: finds the file with the events of a finished run.
        measure: reduces a run to the number by which the entries are ranked.
    """

    def __init__(self, folder: Path, sweep: SweepGrid, recordings: RunRecordings, measure: RunMeasure = FINAL) -> None:
        self._folder = folder
        self._sweep = sweep
        self._recordings = recordings
        self._ranking_measure = measure
        self._measure_name: Any = next((name for name, basic in BASIC_MEASURES.items() if basic == measure), "final")
        """The field of ``RunState`` that holds the ranking measure, or "final" if no field does."""
        self._began = time.monotonic()
        self._written = -math.inf
        folder.mkdir(parents=True, exist_ok=True)
        _STATES.check(folder / STATE)

    def write(self, progress: ExperimentProgress, *, is_over: bool = False) -> None:
        """Write the present state, unless the last one is recent. The end is always written."""
        now = time.monotonic()
        if now - self._written < WRITE_S and not is_over:
            return
        self._written = now
        results = SweepResults(self._sweep, progress.scores, self._ranking_measure)
        sweep = self._sweep
        metric = results.metric
        scores = results.scores
        entries = (
            EntryState(
                name=entry.name,
                labels=entry.labels,
                rounds=entry.runs[0].config.rounds,
                runs=tuple(_run_state(run, scores.get(run.digest), progress, self._recordings) for run in entry.runs),
                is_central=entry.is_central,
                baseline=entry.baseline,
                cells=tuple(cell_text(results, entry, measure) for measure in results.shown),
            )
            for entry in sweep.entries
        )
        state = SweepState(
            name=self._folder.resolve().name,
            is_over=is_over,
            remaining_s=None if is_over else progress.remaining_s(now - self._began),
            metric=metric.name,
            is_percentage=metric.is_percentage,
            measure=self._measure_name,
            dimensions=tuple(dimension.name for dimension in sweep.dimensions),
            rows=sweep.rows,
            columns=sweep.columns,
            entries=tuple(entries),
            headings=tuple(measure.heading(metric) for measure in results.shown),
            notes=tuple(results.notes),
            best=results.best_so_far(),
        )
        _STATES.write(self._folder / STATE, state.model_dump_json().encode(), durable=is_over)


def read_state(folder: Path) -> SweepState:
    """Read the state of a sweep.

    Raises:
        RunFileError: the folder has no sweep, or one that this version cannot read.
    """
    try:
        return SweepState.model_validate_json((folder / STATE).read_bytes())
    except OSError as error:
        raise RunFileError(
            f"{folder} has no sweep: {STATE}: {error.strerror}", hint="name the folder that fedbus sweep has written"
        ) from None
    except ValidationError as error:
        raise RunFileError(
            f"{folder / STATE} cannot be read: {describe_error(error)}", hint="run the same sweep again"
        ) from None


def _run_state(
    run: ExperimentRun, scores: RunScores | None, progress: ExperimentProgress, recordings: RunRecordings
) -> RunState:
    """Return the state of one run. ``scores`` is None unless it is done."""
    seed = run.config.seed
    if scores:
        path = recordings.find(run)
        recording = f"{recordings.folder.name}/{path.name}" if path else ""
        measured: dict[str, Any] = {name: scores.of(measure) for name, measure in BASIC_MEASURES.items()}
        return RunState(
            seed=seed, state="done", round=scores.rounds, score=scores.of(FINAL), recording=recording, **measured
        )
    if problem := progress.problems.get(run.digest):
        return RunState(seed=seed, state="failed", problem=problem)
    if running := progress.running.get(run.digest):
        return RunState(seed=seed, state="running", round=running.round, score=running.score)
    return RunState(seed=seed, state="waiting")
