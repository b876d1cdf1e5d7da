"""Read the scores of a finished run from its recording, for the tables and figures of experiments.

A recording has a JSON line for its header, for each event, and for each stored object. The events have the overall
scores of each round. Those of single classes are in an object for each evaluation, its details.
"""

from __future__ import annotations

import base64
import re
import statistics
from collections import defaultdict
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import datetime
from pathlib import Path
from typing import NamedTuple

import numpy as np
from pydantic_core import from_json

from fedbus.agents.core.learning.class_measures import ClassMeasures
from fedbus.agents.core.learning.confusion import MAX_DENSE_CLASSES
from fedbus.agents.core.learning.evaluation import EvaluationDetails
from fedbus.agents.core.learning.task_types import traits_of
from fedbus.agents.core.schemas.criterion import CLASS_MEASURES, CRITERIA, Criterion
from fedbus.agents.core.schemas.events import ImagesLabelled, ModelEvaluated, RunFinished, RunStarted
from fedbus.agents.core.schemas.results import Score
from fedbus.agents.core.schemas.run_dataset import CENTRAL
from fedbus.agents.core.views.best import best_round, rounds_in
from fedbus.agents.core.views.contents import scores_complete_rows
from fedbus.agents.core.views.wording import DEFAULT_WORDING, wording_of
from fedbus.bus.errors import FedbusError, MalformedRecordingError
from fedbus.bus.formats import LaterFormatError
from fedbus.bus.recording.lines import line_error, numbered_lines, parse_header
from fedbus.bus.recording.migration import upgrade_event
from fedbus.bus.schemas.envelope import Stored, event_of
from fedbus.experiments.scores.run_scores import Curve, RunScores, size_of
from fedbus.experiments.scores.user_scores import read_users
from fedbus.replays.recorded import first_start
from fedbus.runs.views.cost import COST_EVENTS, RunCost
from fedbus.runs.views.migration import with_class_means
from fedbus.runs.views.user_results import NoUserResultsError, user_results

_NEEDED_TYPES = {event.TYPE.encode() for event in (*COST_EVENTS, ModelEvaluated, RunFinished)}
"""Types of the events that are needed. Other lines are not parsed, which saves time."""
_TYPE = re.compile(rb'"fedbus\.([a-z._]+)"')
"""Finds the type in the line of an event."""
_OBJECT = re.compile(rb'\s*\{\s*"ref"[^}]*"([0-9a-f]{64})"')
"""Matches the line of an object, and captures its SHA-256."""
LINE_HEAD_BYTES = 2_000
"""Bytes at the beginning of a line that contain the event's type, or the object's digest."""
MAX_CLASSES = MAX_DENSE_CLASSES
"""Most classes whose own scores are read. The confusion matrices of more would take long."""
MAX_USERS = 1_000
"""Most users whose own accuracies are kept, for a figure."""


def read_scores(path: Path) -> RunScores:
    """Return the scores in a recording.

    Raises:
        MalformedRecordingError: the file is damaged, or its run has not finished.
        LaterFormatError: a later version of fedbus has written it.
        OSError: the file cannot be read.
    """
    reader = _RecordingReader()
    reader.read(path)
    event_types = {type(stored.event.data) for stored in reader.events}
    if not {RunStarted, ModelEvaluated, RunFinished} <= event_types:
        started = first_start(reader.events)
        wording = wording_of(started) if started else DEFAULT_WORDING
        raise MalformedRecordingError(f"{path.name} has no finished run with scores", hint=wording.no_scores)
    scores = replace(scores_of(reader.events, reader.details), recording=path)
    # Accuracies on held-back examples replace the estimated ones.
    if measured := read_users(path):
        by_user = tuple(sorted(measured)) if len(measured) <= MAX_USERS else ()
        return replace(scores, users=statistics.fmean(measured), by_user=by_user)
    return scores


class _RecordingReader:
    """Collects the events and details that scores need. It parses no other lines."""

    def __init__(self) -> None:
        self.events: list[Stored] = []
        self.details: dict[str, EvaluationDetails] = {}
        self._wanted_types = set(_NEEDED_TYPES)
        self._wanted_objects: set[str] = set()

    def read(self, path: Path) -> None:
        """Read the file once. Events come before objects, so the needed objects are known when their lines arrive."""
        header = None
        for number, line in numbered_lines(path):
            try:
                if header is None:
                    header = parse_header(from_json(line), path)
                elif found := _OBJECT.match(line, 0, LINE_HEAD_BYTES):
                    self._add_object(found[1].decode(), line)
                else:
                    found = _TYPE.search(line, 0, LINE_HEAD_BYTES)
                    if found and found[1] in self._wanted_types:
                        self._add_event(line, header.version)
            except LaterFormatError:
                raise
            except (ValueError, KeyError, TypeError, FedbusError) as error:
                raise line_error(path, number, str(error)) from None

    def _add_object(self, digest: str, line: bytes) -> None:
        if digest not in self._wanted_objects:
            return
        content = from_json(base64.b64decode(from_json(line)["base64"]))
        if len(content["classes"]) > MAX_CLASSES:
            # The details of the other rounds are just as large.
            self._wanted_objects.clear()
        else:
            self.details[digest] = EvaluationDetails.model_validate(content)

    def _add_event(self, line: bytes, version: int) -> None:
        fields = from_json(line)
        event = event_of(upgrade_event(fields["event"], version))
        self.events.append(Stored(fields["sequence"], datetime.fromisoformat(fields["time"]), event))
        if isinstance(event.data, ModelEvaluated) and event.data.details:
            self._wanted_objects.add(event.data.details.sha256)
        elif isinstance(event.data, RunStarted) and event.data.users <= MAX_USERS:
            # A user's accuracy is estimated from the accuracy of each class, weighted by the user's labels.
            self._wanted_types.add(ImagesLabelled.TYPE.encode())


def scores_of(events: Sequence[Stored], details: Mapping[str, EvaluationDetails]) -> RunScores:
    """Return the scores of a run that has at least one evaluation. ``details`` are those of its models, by SHA-256."""
    payloads = [stored.event.data for stored in events]
    started = next(data for data in payloads if isinstance(data, RunStarted))
    evaluated = {data.round: data for data in payloads if isinstance(data, ModelEvaluated)}
    details_by_round = {}
    for number, data in evaluated.items():
        if data.details and data.details.sha256 in details:
            details_by_round[number] = details[data.details.sha256]
            evaluated[number] = with_class_means(data, details_by_round[number], started)
    config = started.config
    last = evaluated[max(evaluated)]
    base_round, _ = rounds_in(last)
    rounds = [base_round, *(own_round for _, own_round in map(rounds_in, evaluated.values()))]
    best = best_round(rounds)
    if best is None:
        raise MalformedRecordingError(
            f"the sites of {started.run} report no {config.criterion.name} or loss",
            hint="fedbus report shows their scores",
        )
    length = last.round + 1
    cost = RunCost.of(events)
    # A central baseline has no users and no traffic.
    is_central = started.partition == CENTRAL
    criteria = [*map(Criterion, CRITERIA), config.criterion]

    def curves(scores: Mapping[int, Score]) -> dict[Criterion, Curve]:
        values = {}
        for number, score in scores.items():
            values[number] = {criterion: criterion.value(score) for criterion in criteria}
        return _curves(values, length)

    newest = details_by_round.get(last.round)
    of_classes = _ClassScores(examples={}, curves={}, reported={})
    by_user = []
    # Only task types that predict classes have scores by class and by user.
    if newest is not None and traits_of(config.kind).classes:
        of_classes = _class_scores(details_by_round, last.round)
        if not is_central:
            with suppress(NoUserResultsError):
                by_user = sorted(user_results(events, newest).after.tolist())

    # The curves on the report half exist only if the held-out examples were divided.
    reported = {}
    if best.halves:
        reported = of_classes.reported | curves({scored.round: scored.reported for scored in rounds})
    # The run has stalled if its very first ``stop_after`` rounds brought no gain. ``merits[0]`` is the base model's.
    merits = [scored.merit(scored.halves.selection) for scored in rounds if scored.halves]
    has_gain = any(merit > merits[0] for merit in merits)
    stopped_at_first_chance = 0 < last.round < config.rounds and last.round == config.stop_after
    devices = started.simulated.devices if started.simulated else ""
    return RunScores(
        seed=config.seed,
        task_type=config.kind,
        model=last.model,
        dataset=started.dataset.sha256,
        held_out=last.images,
        curves=of_classes.curves | curves({scored.round: scored.score for scored in rounds}),
        best_round=best.round,
        reported=reported,
        costs=_cost_curves(cost, length, is_central=is_central),
        classes=of_classes.examples,
        by_user=tuple(by_user),
        has_personal=config.training.has_personal_models,
        size=size_of(config),
        has_stop_rule=config.has_stop_rule,
        is_central=is_central,
        is_virtual=cost.is_virtual,
        method=f"{config.model_dump_json(exclude={'seed'})} {started.partition} {started.artifacts.sha256} {devices}",
        selection=curves({scored.round: scored.halves.selection for scored in rounds if scored.halves}),
        stops_by=frozenset([config.criterion] if config.stop_at else []),
        best_by=Criterion.parse(last.best_by),
        has_stalled=stopped_at_first_chance and not has_gain,
        needs_complete_rows=scores_complete_rows(started),
    )


def _cost_curves(cost: RunCost, length: int, *, is_central: bool) -> dict[str, Curve]:
    """Return the costs until each round. A central baseline sends nothing, so it has only rounds."""
    totals: dict[int, dict[str, float | None]] = {}
    for number, total in cost.totals.items():
        totals[number] = {"rounds": number}
        if not is_central:
            totals[number] |= {"megabytes": total.megabytes, "seconds": total.seconds}
    return _curves(totals, length)


class _ClassScores(NamedTuple):
    """The number of held-out examples of each class, and the classes' curves on all of them and on the report half."""

    examples: dict[str, int]
    curves: dict[Criterion, Curve]
    reported: dict[Criterion, Curve]


def _class_scores(details_by_round: Mapping[int, EvaluationDetails], last_round: int) -> _ClassScores:
    """Collect the curves of each class."""
    on_all = {}
    on_half = {}
    for number, details in details_by_round.items():
        on_all[number] = _by_class(details.classes, details.updated.measures)
        if details.report_half:
            on_half[number] = _by_class(details.classes, details.report_half)
    newest = details_by_round[last_round]
    examples = dict(zip(newest.classes, newest.updated.examples, strict=False))
    return _ClassScores(examples, _curves(on_all, last_round + 1), _curves(on_half, last_round + 1))


def _by_class(classes: Sequence[str], measures: ClassMeasures) -> dict[Criterion, float | None]:
    """Return the measures of each class."""
    values = {}
    for measure in CLASS_MEASURES:
        for name, value in zip(classes, getattr(measures, measure), strict=False):
            values[Criterion(measure, name)] = value
    return values


def _curves[Name](by_round: Mapping[int, Mapping[Name, float | None]], length: int) -> dict[Name, Curve]:
    """Return a curve for each name that has a value in one of the first ``length`` rounds."""
    curves = defaultdict[Name, Curve](lambda: np.full(length, np.nan))
    for number, values in by_round.items():
        for name, value in values.items():
            if value is not None and number < length:
                curves[name][number] = value
    return dict(curves)
