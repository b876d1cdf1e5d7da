"""Read the scores of a finished run from its recording, and choose the measure by which runs are compared.

A recording has neither the users' examples nor their personal models. So the accuracy for each user is measured right
after the simulation, and stored in a CSV file beside the recording.
"""

from __future__ import annotations

import csv
import statistics
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Literal, NamedTuple, get_args

from pydantic_core import from_json

from fedbus.agents.core.schemas.events import ModelEvaluated, RunFinished, RunStarted
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.views.best import best_round, rounds_in
from fedbus.agents.core.views.metric import Metric, metric_of
from fedbus.agents.core.views.user_results import NoUserResultsError
from fedbus.agents.runtime.run_control.run_file import RunFileError
from fedbus.agents.tools.analysis.tables import as_csv, results_table
from fedbus.agents.tools.analysis.users import measure_users
from fedbus.agents.tools.simulation.simulate import SimulatedBus, complete
from fedbus.artifacts.task_type_names import REGRESSION
from fedbus.bus.errors import FedbusError, MalformedRecordingError
from fedbus.bus.process.files import write_atomically
from fedbus.bus.recording.lines import malformed, numbered_lines, parse_header, upgrade_event
from fedbus.bus.schemas.envelope import event_of

_READ = tuple(f'"fedbus.{event.TYPE}"'.encode() for event in (RunStarted, ModelEvaluated, RunFinished))
"""Types of the events that are needed, as they are in a line. Other lines are not parsed, which saves time."""
LATE_ROUNDS = 10
"""Number of last rounds whose mean accuracy is ``late``, as papers report it for runs that swing between rounds."""
HEAD = 2_000
"""Bytes at the beginning of a line that contain the event's type."""
Measure = Literal["final", "best", "loss", "late", "users"]
"""What a table or a comparison shows: accuracy after the last round, the best of all rounds, the last loss, the mean
accuracy of the last ten rounds, or the mean accuracy of the users on their held-back examples."""
MEASURES: tuple[Measure, ...] = get_args(Measure)


@dataclass(frozen=True)
class RunScores:
    """The scores of a finished run, on the held-out examples unless stated otherwise.

    Attributes:
        seed: the run's random seed.
        rounds: the number of rounds that have a model.
        final, loss: accuracy or R², and loss, of the last round's model.
        best: the accuracy or R² of the best round, on held-out examples that were not used to choose it if there are
            enough. The base model counts as round 0.
        model: SHA-256 of the last round's model.
        dataset: SHA-256 of the run's dataset. It is the same in runs whose users have the same examples.
        held_out: the number of held-out examples.
        late: the mean accuracy or R² of the last ``LATE_ROUNDS`` rounds, or of all if there are fewer.
        users: the mean accuracy of the users on their held-back examples, if it was measured. Each user counts with the
            personal model, if the run trained one.
        size: the numbers of users, of examples of each, and of planned rounds.
        best_is_independent: whether ``best`` was measured on examples that were not used to choose the round.
        has_personal: whether the run trained personal models. The other scores are those of the shared model.
    """

    seed: int
    task_type: str
    rounds: int
    final: float
    best: float
    loss: float
    model: str
    dataset: str
    held_out: int
    late: float
    users: float | None = None
    has_personal: bool = False
    size: tuple[int, int, int] = (0, 0, 0)
    best_is_independent: bool = True

    @property
    def metric(self) -> Metric:
        """Accuracy, or R² if the model estimates a quantity."""
        return metric_of(self.task_type)

    def of(self, measure: Measure) -> float | None:
        """Return one of the scores, or None if it was not measured."""
        value: float | None = getattr(self, measure)
        return value


def size_of(config: RunConfig) -> tuple[int, int, int]:
    """Return the numbers of users, of examples of each, and of rounds."""
    return config.users, config.images_per_user, config.rounds


def read_scores(path: Path) -> RunScores:
    """Return the scores in a recording.

    Raises:
        MalformedRecordingError: the file is damaged, or its run has not finished.
        OSError: the file cannot be read.
    """
    started: RunStarted | None = None
    finished: RunFinished | None = None
    evaluated: list[ModelEvaluated] = []
    header = None
    for number, line in numbered_lines(path):
        try:
            if header is None:
                header = parse_header(from_json(line))
            elif any(name in line[:HEAD] for name in _READ):
                data = event_of(upgrade_event(from_json(line)["event"], header.version)).data
                if isinstance(data, ModelEvaluated):
                    evaluated.append(data)
                elif isinstance(data, RunStarted):
                    started = data
                elif isinstance(data, RunFinished):
                    finished = data
        except (ValueError, KeyError, TypeError, FedbusError) as error:
            raise malformed(path, number, str(error)) from None
    if started is None or finished is None or not evaluated:
        raise MalformedRecordingError(f"{path.name} has no finished run with scores", hint="simulate the run again")
    return replace(scores_of(started, finished, evaluated), users=_mean_of_users(path))


def scores_of(started: RunStarted, finished: RunFinished, evaluated: Sequence[ModelEvaluated]) -> RunScores:
    """Return the scores of a run from its events. It has at least one evaluation."""
    newest = sorted(evaluated, key=lambda data: data.round, reverse=True)
    last = newest[0]
    trained = [data for data in newest if data.round > 0] or newest
    best = best_round([rounds_in(last)[0], *(rounds_in(data)[1] for data in evaluated)])
    assert best is not None
    return RunScores(
        seed=started.config.seed,
        task_type=started.config.kind,
        rounds=finished.rounds,
        final=last.updated.value,
        best=best.reported.value,
        loss=last.updated.loss,
        model=last.model,
        dataset=started.dataset.sha256,
        held_out=last.images,
        late=statistics.fmean(data.updated.value for data in trained[:LATE_ROUNDS]),
        has_personal=started.config.training.has_personal_models,
        size=size_of(started.config),
        best_is_independent=best.halves is not None,
    )


class Spread(NamedTuple):
    """Mean and sample standard deviation of some values. A single value has no standard deviation."""

    mean: float
    deviation: float | None
    seeds: int


def spread_of(values: Sequence[float]) -> Spread | None:
    """Return mean and standard deviation, or None without any value."""
    if not values:
        return None
    return Spread(statistics.fmean(values), statistics.stdev(values) if len(values) > 1 else None, len(values))


def common_metric(scores: Iterable[RunScores]) -> Metric:
    """Return the metric of these runs. Several task types have nothing in common but that more is better."""
    metrics = {each.metric for each in scores}
    return metrics.pop() if len(metrics) == 1 else Metric("score", "score", False)


def metric_for(measure: Measure, metric: Metric) -> Metric:
    """Return how a measure is named and formatted in runs with this metric, such as "best accuracy" in percent."""
    if measure == "loss":
        return Metric("final loss", "final_loss", False)
    name = "users'" if measure == "users" else measure
    return Metric(f"{name} {metric.name}", f"{measure}_{metric.key}", metric.is_percentage)


def choose_measure(
    wanted: Measure | None, groups: Sequence[Sequence[RunConfig | RunScores]], report: Callable[[str], object]
) -> Measure:
    """Return the measure to show. Default: ``users`` if there are personal models and it can be measured.

    Args:
        groups: the planned and finished runs of a sweep, or those of each method of a comparison.
        report: called with a warning if the measure leaves out the users' personal models.

    Raises:
        RunFileError: the measure is unknown, or ``users`` is wanted and a group has no run that measures it.
    """
    if wanted not in (None, *MEASURES):
        raise RunFileError(f"metric is {', '.join(MEASURES)}, not {wanted!r}")
    is_measured = all(any(map(_measures_users, group)) for group in groups)
    is_personal = any(
        run.has_personal if isinstance(run, RunScores) else run.training.has_personal_models
        for group in groups
        for run in group
    )
    how = "simulate with held_back = 0.2, which keeps a fifth of each user's examples for it"
    if wanted == "users" and not is_measured:
        raise RunFileError("the accuracy of the users is not measured in these runs", hint=how)
    measure = wanted or ("users" if is_personal and is_measured else "final")
    if is_personal and measure != "users":
        report(
            "The users have personal models, but the accuracy is that of the shared model. To see the accuracy of the "
            f"users' own models, {'the metric users shows it' if is_measured else how}."
        )
    return measure


def _measures_users(run: RunConfig | RunScores) -> bool:
    return run.users is not None if isinstance(run, RunScores) else run.held_back > 0 and run.kind != REGRESSION


def users_file(recording: Path) -> Path:
    """Return the file with the accuracy for each user of a recorded run."""
    return recording.with_name(recording.name.removesuffix(".gz").removesuffix(".jsonl") + ".users.csv")


def write_users(simulated: SimulatedBus, recording: Path, workers: int) -> None:
    """Measure the users on their held-back examples, and write a row for each. The file is empty if none has any."""
    text = ""
    with suppress(NoUserResultsError):
        results = complete(measure_users(simulated.bus, list(simulated.bus.log), alone=False, workers=workers))
        text = as_csv(results_table(results))
    recording.parent.mkdir(parents=True, exist_ok=True)
    write_atomically(users_file(recording), text.encode())


def _mean_of_users(recording: Path) -> float | None:
    """Return the mean accuracy of the users after a recorded run, or None if it was not measured.

    Raises:
        MalformedRecordingError: the file is damaged.
    """
    path = users_file(recording)
    if not path.is_file():
        return None
    try:
        with path.open(encoding="utf-8", newline="") as file:
            accuracies = [float(row["after"]) for row in csv.DictReader(file)]
    except (KeyError, TypeError, ValueError) as error:
        raise MalformedRecordingError(f"{path.name} is damaged: {error}", hint="simulate the run again") from None
    return statistics.fmean(accuracies) if accuracies else None
