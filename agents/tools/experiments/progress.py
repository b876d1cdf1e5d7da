"""Follow how far an experiment is, and estimate how long it still takes."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field

from fedbus.agents.tools.analysis.report.table import duration
from fedbus.agents.tools.experiments.execution import RunAdvanced, RunBegan, RunDone, Step
from fedbus.agents.tools.experiments.planned_run import PlannedRun
from fedbus.agents.tools.experiments.scores import RunScores


@dataclass
class RunProgress:
    """How far a run is. ``score`` is the accuracy or R² of its latest model."""

    run: PlannedRun
    round: int = 0
    score: float | None = None


@dataclass
class ExperimentProgress:
    """How far all runs are.

    Attributes:
        runs: all runs. Those with the same digest are simulated once.
        reused: the number of runs that an earlier experiment had simulated.
        scores: the scores of the finished runs, by digest.
        problems: why runs failed, by digest.
    """

    runs: Sequence[PlannedRun]
    running: dict[str, RunProgress] = field(default_factory=dict)
    reused: int = 0
    scores: dict[str, RunScores] = field(default_factory=dict)
    problems: dict[str, str] = field(default_factory=dict)
    _done: float = 0.0
    """Work that this experiment has done in runs that ended."""
    _left: float = 0.0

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

    def apply(self, step: Step) -> None:
        """Apply a step of the execution."""
        digest = step.run.digest
        match step:
            case RunBegan():
                self.running[digest] = RunProgress(step.run)
            case RunAdvanced():
                self.running[digest] = RunProgress(step.run, step.round, step.score)
            case RunDone():
                work = _work_of(step.run)
                self._left -= work
                if self.running.pop(digest, None) is None:
                    self.reused += 1
                else:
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
        partly = sum(
            _work_of(each.run) * min(1.0, each.round / each.run.config.rounds) for each in self.running.values()
        )
        done = self._done + partly
        return elapsed_s * max(0.0, self._left - partly) / done if done > 0 else None

    def line(self, done: RunDone) -> str:
        """Return a line about a run that has just ended, such as "3/8 FedProx, seed 2: accuracy 76.4% (12.1 s)"."""
        if done.scores is None:
            result = f"failed: {done.problem}"
        else:
            metric, users = done.scores.metric, done.scores.users
            result = metric.named(done.scores.final) + ("" if users is None else f", users' {metric.named(users)}")
            result += f" ({duration(done.seconds)})" if done.seconds else " (simulated before)"
        return f"{self.ended}/{self.total} {done.run.name}: {result}"


def _work_of(run: PlannedRun) -> float:
    """Return how much a run trains: examples, over all rounds and epochs."""
    config = run.config
    return config.rounds * config.users * config.fraction * config.images_per_user * config.training.epochs
