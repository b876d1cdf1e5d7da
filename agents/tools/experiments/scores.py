"""Read the scores of a finished run from its recording.

A recording has neither the users' examples nor their personal models. So the accuracy for each user is measured right
after the simulation, and stored in a CSV file beside the recording.
"""

from __future__ import annotations

import base64
import csv
import math
import re
import statistics
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import datetime
from pathlib import Path
from typing import NamedTuple, TypeVar

import numpy as np
from numpy.typing import NDArray
from pydantic_core import from_json

from fedbus.agents.core.learning.class_measures import ClassMeasures
from fedbus.agents.core.learning.scores import MAX_DENSE_CLASSES, EvaluationDetails
from fedbus.agents.core.learning.task_types import traits_of
from fedbus.agents.core.schemas.criterion import CLASS_MEASURES, CRITERIA, Criterion
from fedbus.agents.core.schemas.events import ImagesLabelled, ModelEvaluated, RunFinished, RunStarted
from fedbus.agents.core.schemas.measures import Measure
from fedbus.agents.core.schemas.results import Score
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.schemas.run_dataset import CENTRAL
from fedbus.agents.core.views.best import best_round, rounds_in
from fedbus.agents.core.views.cost import COST_EVENTS, RunCost
from fedbus.agents.core.views.metric import metric_of
from fedbus.agents.core.views.user_results import NoUserResultsError, user_results
from fedbus.agents.tools.analysis.replay.outcome import first_start
from fedbus.agents.tools.analysis.result_table import as_csv
from fedbus.agents.tools.analysis.tables import results_table
from fedbus.agents.tools.analysis.users import measure_users
from fedbus.agents.tools.experiments.measures import COSTS, RunMeasure
from fedbus.agents.tools.simulation.blocking import run_to_end
from fedbus.bus.errors import FedbusError, MalformedRecordingError
from fedbus.bus.interface import EventBus
from fedbus.bus.process.files import write_atomically
from fedbus.bus.recording.lines import line_error, numbered_lines, parse_header, upgrade_event
from fedbus.bus.schemas.envelope import Stored, event_of

K = TypeVar("K")
_NEEDED_TYPES = {event.TYPE.encode() for event in (*COST_EVENTS, ModelEvaluated, RunFinished)}
"""Types of the events that are needed. Other lines are not parsed, which saves time."""
_TYPE, _OBJECT = re.compile(rb'"fedbus\.([a-z._]+)"'), re.compile(rb'\s*\{\s*"ref"[^}]*"([0-9a-f]{64})"')
LATE_ROUNDS = 10
"""Number of last rounds whose mean is ``late``, as papers report it for runs that swing between rounds."""
LINE_HEAD_BYTES = 2_000
"""Bytes at the beginning of a line that contain the event's type, or the object's digest."""
MAX_CLASSES = MAX_DENSE_CLASSES
"""Most classes whose own scores are read. The confusion matrices of more would take long."""
MAX_USERS = 1_000
"""Most users whose own accuracies are kept, for a figure."""
Curve = NDArray[np.float64]
"""A value for each round from 0, which is the base model. It is NaN where the run has none."""


@dataclass(frozen=True)
class RunScores:
    """The scores of a finished run, on the held-out examples unless stated otherwise.

    Attributes:
        seed: the run's random seed.
        model: SHA-256 of the last round's model.
        dataset: SHA-256 of the run's dataset. It is the same in runs whose users have the same examples.
        held_out: the number of held-out examples.
        curves: the scores on all held-out examples.
        best_round: the round that the run's criterion has chosen.
        reported: the scores on the half that does not choose a round.
        selection: the scores on the other half, which chooses.
        stops_by: the criteria at whose target the run stops, or one that it is compared with.
        costs: the rounds, megabytes and seconds until each model. A central run has only rounds.
        classes: the number of held-out examples of each class.
        users: the mean accuracy of the users on their held-back examples, if it was measured. Each user counts with the
            personal model, if the run trained one.
        by_user: the accuracies of up to ``MAX_USERS`` users in ascending order. Without ``users``, they are those on
            the held-out examples, weighted by each user's classes.
        has_personal: whether the run trained personal models. The other scores are those of the shared model.
        size: the numbers of users, of examples of each, and of planned rounds.
        has_stop_rule: whether the run can stop early, or is compared with one that can (``comparable``).
        is_virtual: whether the seconds are those of simulated devices.
        method: a text that runs share if their settings differ only in the seed.
        recording: the file that the scores are from.
        has_stalled: whether ``stop_after`` ended the run before any gain over the base model.
        fold: in a cross-validation, the name of the fold, or that of its only held-out user.
    """

    seed: int
    task_type: str
    model: str
    dataset: str
    held_out: int
    curves: Mapping[Criterion, Curve] = field(compare=False)
    best_round: int
    reported: Mapping[Criterion, Curve] = field(default_factory=dict, compare=False)
    costs: Mapping[str, Curve] = field(default_factory=dict, compare=False)
    classes: Mapping[str, int] = field(default_factory=dict)
    users: float | None = None
    by_user: tuple[float, ...] = ()
    has_personal: bool = False
    size: tuple[int, int, int] = (0, 0, 0)
    has_stop_rule: bool = False
    is_central: bool = False
    is_virtual: bool = False
    method: str = ""
    recording: Path = field(default=Path(), compare=False)
    selection: Mapping[Criterion, Curve] = field(default_factory=dict, compare=False)
    stops_by: frozenset[Criterion] = frozenset()
    best_by: Criterion = field(default_factory=Criterion)
    has_stalled: bool = False
    fold: str = ""

    @property
    def metric(self) -> Measure:
        """Accuracy, or R² if the model estimates a quantity."""
        return metric_of(self.task_type)

    @property
    def rounds(self) -> int:
        """The last round whose model has scores."""
        return len(next(iter(self.curves.values()))) - 1

    @property
    def final(self) -> float:
        """The accuracy or R² of the last round's model."""
        value = self.of(RunMeasure())
        assert value is not None
        return value

    def is_on_half(self, measure: RunMeasure) -> bool:
        """Return whether the report half gives a measure, because the other half has chosen its round."""
        is_chosen = measure.kind == "best" or (self.has_stop_rule and measure.kind in ("final", "late"))
        return is_chosen and bool(self.reported)

    def of(self, measure: RunMeasure) -> float | None:
        """Return a measure, or None if the run does not have it. The cost until a target that it missed is infinite."""
        if measure.kind == "users":
            return self.users
        curve = (self.reported if self.is_on_half(measure) else self.curves).get(measure.criterion)
        if curve is None or (measure.kind in COSTS and measure.kind not in self.costs):
            return None
        if measure.kind in COSTS:
            if measure.target is None:
                values = self.costs[measure.kind][-1:]
            else:
                # A run that stops at a target may end before it reaches that on all examples.
                curve = self.selection.get(measure.criterion, curve) if measure.criterion in self.stops_by else curve
                gap = np.round(curve - measure.target, 12)
                reached = gap >= 0 if measure.criterion.is_more_better else gap <= 0
                # An untrained model can reach a target by chance, such as a high recall by predicting only one class.
                reached[0] &= self.rounds == 0
                values = self.costs[measure.kind][reached][:1] if reached.any() else np.array([math.inf])
        else:
            late = (curve[1:] if self.rounds else curve)[-LATE_ROUNDS:]
            values = {"final": curve[-1:], "best": curve[[self.best_round]], "late": late}[measure.kind]
        known = values[~np.isnan(values)].tolist()
        return statistics.fmean(known) if known else None


def comparable(runs: Mapping[K, RunScores]) -> dict[K, RunScores]:
    """Return the runs so that all take a score from the same held-out examples.

    The report half is easier or harder than all examples, by about the same amount with every seed. A comparison would
    take that for a difference between the methods.
    """
    has_stop_rule = any(run.has_stop_rule for run in runs.values())
    stops_by = frozenset(criterion for run in runs.values() for criterion in run.stops_by)
    return {key: replace(run, has_stop_rule=has_stop_rule, stops_by=stops_by) for key, run in runs.items()}


def size_of(config: RunConfig) -> tuple[int, int, int]:
    """Return the numbers of users, of examples of each, and of rounds. The examples are 0 for real users."""
    return config.users, 0 if config.has_real_users else config.images_per_user, config.rounds


def read_scores(path: Path) -> RunScores:
    """Return the scores in a recording.

    Raises:
        MalformedRecordingError: the file is damaged, or its run has not finished.
        OSError: the file cannot be read.
    """
    events, details = list[Stored](), dict[str, EvaluationDetails]()
    header, types, wanted = None, set(_NEEDED_TYPES), set[str]()
    for number, line in numbered_lines(path):
        try:
            if header is None:
                header = parse_header(from_json(line))
            elif found := _OBJECT.match(line, 0, LINE_HEAD_BYTES):
                if (digest := found[1].decode()) in wanted:
                    content = from_json(base64.b64decode(from_json(line)["base64"]))
                    if len(content["classes"]) > MAX_CLASSES:
                        wanted.clear()
                    else:
                        details[digest] = EvaluationDetails.model_validate(content)
            elif (found := _TYPE.search(line, 0, LINE_HEAD_BYTES)) and found[1] in types:
                fields = from_json(line)
                event = event_of(upgrade_event(fields["event"], header.version))
                events.append(Stored(fields["sequence"], datetime.fromisoformat(fields["time"]), event))
                if isinstance(event.data, ModelEvaluated) and event.data.details:
                    wanted.add(event.data.details.sha256)
                elif isinstance(event.data, RunStarted) and event.data.users <= MAX_USERS:
                    types.add(ImagesLabelled.TYPE.encode())
        except (ValueError, KeyError, TypeError, FedbusError) as error:
            raise line_error(path, number, str(error)) from None
    if not {RunStarted, ModelEvaluated, RunFinished} <= {type(stored.event.data) for stored in events}:
        is_real = (started := first_start(events)) and started.config.sites
        hint = "fedbus report shows why" if is_real else "simulate the run again"
        if started and started.config.visitors:
            hint = "fedbus report draws the curves of a run with visitors"
        raise MalformedRecordingError(f"{path.name} has no finished run with scores", hint=hint)
    scores = replace(scores_of(events, details), recording=path)
    if measured := _read_users(path):
        by_user = tuple(sorted(measured)) if len(measured) <= MAX_USERS else ()
        return replace(scores, users=statistics.fmean(measured), by_user=by_user)
    return scores


def scores_of(events: Sequence[Stored], details: Mapping[str, EvaluationDetails]) -> RunScores:
    """Return the scores of a run that has at least one evaluation. ``details`` are those of its models, by SHA-256."""
    started = next(data for stored in events if isinstance(data := stored.event.data, RunStarted))
    evaluated = {data.round: data for stored in events if isinstance(data := stored.event.data, ModelEvaluated)}
    config, last = started.config, evaluated[max(evaluated)]
    rounds = [rounds_in(last)[0], *(rounds_in(data)[1] for data in evaluated.values())]
    best = best_round(rounds)
    if best is None:
        raise MalformedRecordingError(
            f"the sites of {started.run} report no {config.criterion.name} or loss",
            hint="fedbus report shows their scores",
        )
    length, cost, is_central = last.round + 1, RunCost.of(events), started.partition == CENTRAL
    criteria = [*map(Criterion, CRITERIA), config.criterion]

    def curves(scores: Mapping[int, Score]) -> dict[Criterion, Curve]:
        return _curves({at: {each: each.value(score) for each in criteria} for at, score in scores.items()}, length)

    known = {at: its for at, data in evaluated.items() if data.details and (its := details.get(data.details.sha256))}
    newest, by_class, on_half, classes, by_user = known.get(last.round), {}, {}, {}, []
    if newest is not None and traits_of(config.kind).classes:
        classes = dict(zip(newest.classes, newest.updated.examples, strict=False))
        by_class = _curves({at: _by_class(each.classes, each.updated.measures) for at, each in known.items()}, length)
        halved = {at: _by_class(each.classes, each.report_half) for at, each in known.items() if each.report_half}
        on_half = _curves(halved, length)
        with suppress(NoUserResultsError):
            by_user = [] if is_central else sorted(user_results(events, newest).after.tolist())
    totals = {
        at: {"rounds": at} | ({} if is_central else {"megabytes": total.megabytes, "seconds": total.seconds})
        for at, total in cost.totals.items()
    }
    merits = [config.criterion.merit(each.halves.selection) for each in rounds if each.halves]
    has_gain = any(each > merits[0] for each in merits)
    devices = started.simulated.devices if started.simulated else ""
    return RunScores(
        seed=config.seed,
        task_type=config.kind,
        model=last.model,
        dataset=started.dataset.sha256,
        held_out=last.images,
        curves=by_class | curves({each.round: each.score for each in rounds}),
        best_round=best.round,
        reported=on_half | curves({each.round: each.reported for each in rounds}) if best.halves else {},
        costs=_curves(totals, length),
        classes=classes,
        by_user=tuple(by_user),
        has_personal=config.training.has_personal_models,
        size=size_of(config),
        has_stop_rule=config.has_stop_rule,
        is_central=is_central,
        is_virtual=cost.is_virtual,
        method=f"{config.model_dump_json(exclude={'seed'})} {started.partition} {started.artifacts.sha256} {devices}",
        selection=curves({each.round: each.halves.selection for each in rounds if each.halves}),
        stops_by=frozenset([config.criterion] if config.stop_at else []),
        best_by=Criterion.parse(last.best_by),
        has_stalled=0 < last.round < config.rounds and last.round == config.stop_after and not has_gain,
    )


def _by_class(classes: Sequence[str], measures: ClassMeasures) -> dict[Criterion, float | None]:
    """Return the measures of each class, and their means, which the events of earlier versions lack."""
    return {Criterion(measure): mean for measure, mean in measures.means().items()} | {
        Criterion(measure, name): value
        for measure in CLASS_MEASURES
        for name, value in zip(classes, getattr(measures, measure), strict=False)
    }


def _curves(by_round: Mapping[int, Mapping[K, float | None]], length: int) -> dict[K, Curve]:
    """Return a curve for each name that has a value in one of the first ``length`` rounds."""
    curves = defaultdict[K, Curve](lambda: np.full(length, np.nan))
    for at, values in by_round.items():
        for name, value in values.items():
            if value is not None and at < length:
                curves[name][at] = value
    return dict(curves)


class Spread(NamedTuple):
    """Mean and sample standard deviation of some values. A single value has no standard deviation.

    If a run never reached its target, the mean is infinite. A mean of only the others would flatter the method.
    """

    mean: float
    deviation: float | None
    seeds: int


def spread_of(values: Sequence[float]) -> Spread | None:
    """Return mean and standard deviation, or None without any value."""
    if not values:
        return None
    has_deviation = len(values) > 1 and math.inf not in values
    return Spread(statistics.fmean(values), statistics.stdev(values) if has_deviation else None, len(values))


def values_of(runs: Iterable[RunScores], measure: RunMeasure) -> list[float]:
    """Return the measure of each run that has it."""
    return [value for run in runs if (value := run.of(measure)) is not None]


def common_metric(scores: Iterable[RunScores]) -> Measure:
    """Return the metric of these runs. Several task types have nothing in common but that more is better."""
    metrics = {each.metric for each in scores}
    return metrics.pop() if len(metrics) == 1 else Measure("score", "plain", needs=None, key="score")


def users_file(recording: Path) -> Path:
    """Return the file with the accuracy for each user of a recorded run."""
    return recording.with_name(recording.name.removesuffix(".gz").removesuffix(".jsonl") + ".users.csv")


def write_users(bus: EventBus, events: Sequence[Stored], recording: Path, workers: int) -> None:
    """Measure the users on their held-back examples, and write a row for each. The file is empty if none has any."""
    text = ""
    with suppress(NoUserResultsError):
        text = as_csv(results_table(run_to_end(measure_users(bus, events, alone=False, workers=workers))))
    recording.parent.mkdir(parents=True, exist_ok=True)
    write_atomically(users_file(recording), text.encode())


def _read_users(recording: Path) -> list[float]:
    """Return the accuracy of each user after a recorded run, if it was measured.

    Raises:
        MalformedRecordingError: the file is damaged.
    """
    path = users_file(recording)
    if not path.is_file():
        return []
    try:
        with path.open(encoding="utf-8", newline="") as file:
            return [float(row["after"]) for row in csv.DictReader(file)]
    except (KeyError, TypeError, ValueError) as error:
        raise MalformedRecordingError(f"{path.name} is damaged: {error}", hint="simulate the run again") from None
