"""Track how far the runs of an experiment are, for the terminal and the dashboard."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field

from fedbus.experiments.experiment_run import ExperimentRun
from fedbus.experiments.scores.measures import FINAL
from fedbus.experiments.scores.run_scores import RunScores
from fedbus.experiments.scores.shown import deciding_measure
from fedbus.reports.text.rounds import duration


@dataclass(frozen=True)
class RunBegan:
    """A run begins."""

    run: ExperimentRun


@dataclass(frozen=True)
class RunAdvanced:
    """The latest model of a run, with its accuracy or R². The base model has no score at first."""

    run: ExperimentRun
    round: int = 0
    score: float | None = None


@dataclass(frozen=True)
class RunDone:
    """A run has ended.

    Attributes:
        scores: its scores, or None if it failed.
        problem: why it failed.
        seconds: how long it took; 0 if an earlier experiment had simulated it.
    """

    run: ExperimentRun
    scores: RunScores | None
    problem: str = ""
    seconds: float = 0.0


@dataclass(frozen=True)
class RunElsewhere:
    """Another process with the same output folder is simulating this run. Only the first such run yields this step."""

    run: ExperimentRun


RunProgress = RunBegan | RunAdvanced | RunDone | RunElsewhere


@dataclass
class ExperimentProgress:
    """How far all runs are.

    Attributes:
        runs: all runs. Those with the same digest are simulated once.
        running: the latest step of each run that has begun and not ended, by digest.
        scores: the scores of the finished runs, by digest.
        problems: why runs failed, by digest.
    """

    runs: Sequence[ExperimentRun]
    running: dict[str, RunAdvanced] = field(default_factory=dict)
    scores: dict[str, RunScores] = field(default_factory=dict)
    problems: dict[str, str] = field(default_factory=dict)
    _done: float = 0.0
    """Work that this experiment has done in runs that ended, in trained examples (``_work_of``)."""
    _left: float = 0.0
    """Work of the runs that have not ended."""

    def __post_init__(self) -> None:
        self._left = sum(map(_work_of, {run.digest: run for run in self.runs}.values()))

    @property
    def total(self) -> int:
        """The number of different runs."""
        return len({run.digest for run in self.runs})

    @property
    def ended(self) -> int:
        """The number of different runs that have ended."""
        return len(self.scores) + len(self.problems)

    @property
    def problems_by_name(self) -> dict[str, str]:
        """Why runs failed, by their names."""
        names = {run.digest: run.name for run in self.runs}
        return {names[digest]: why for digest, why in self.problems.items()}

    def apply(self, step: RunProgress) -> None:
        """Apply a step of the execution."""
        digest = step.run.digest
        match step:
            case RunBegan():
                self.running[digest] = RunAdvanced(step.run)
            case RunAdvanced():
                self.running[digest] = step
            case RunDone():
                work = _work_of(step.run)
                self._left -= work
                # A run that never began is from an earlier experiment, and took no time in this one.
                if self.running.pop(digest, None) is not None:
                    self._done += work
                if step.scores is None:
                    self.problems[digest] = step.problem
                else:
                    self.scores[digest] = step.scores
            case _:
                pass

    def remaining_s(self, elapsed_s: float) -> float | None:
        """Return the estimated seconds until the end, or None if no round has ended yet.

        Args:
            elapsed_s: seconds since the first run began.
        """
        # Running runs count with the share of their rounds that is done. The rest is assumed to go at the same speed.
        partly = sum(
            _work_of(step.run) * min(1.0, step.round / step.run.config.rounds) for step in self.running.values()
        )
        done = self._done + partly
        return elapsed_s * max(0.0, self._left - partly) / done if done > 0 else None

    def line(self, done: RunDone) -> str:
        """Return a line about a run that has just ended, such as "3/8 FedProx, seed 2: accuracy 76.4% (12.1 s)"."""
        if done.scores is None:
            result = f"failed: {done.problem}"
        elif done.seconds:
            result = f"{_result_text(done.scores)} ({duration(done.seconds)})"
        else:
            result = f"{_result_text(done.scores)} (simulated before)"
        return f"{self.ended}/{self.total} {done.run.name}: {result}"


def _result_text(scores: RunScores) -> str:
    """Return a run's final accuracy or R², or its loss if it reports neither.

    The mean accuracy of the users and the F1 of a rare class follow, if the run has them.
    """
    metric = scores.metric
    deciding = deciding_measure([scores])
    deciding_value = deciding.text(scores.of(deciding), metric)
    if scores.of(FINAL) is None:
        return f"loss {deciding_value}"
    parts = [metric.named(scores.final)]
    if scores.users is not None:
        parts.append(f"users' {metric.named(scores.users)}")
    if deciding != FINAL:
        parts.append(f"{deciding.name(metric).removeprefix('final ')} {deciding_value}")
    return ", ".join(parts)


def _work_of(run: ExperimentRun) -> float:
    """Return how much a run trains: examples, over all rounds and epochs."""
    config = run.config
    return config.rounds * config.users * config.fraction * config.images_per_user * config.training.epochs
