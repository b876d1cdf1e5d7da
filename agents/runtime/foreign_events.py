"""Decide whether an event of another program is possible in its run.

Every reader of the stream asks ``RunRules`` (see ``fedbus.bus.stream.foreign_checks``), and all must get the same
verdict. So a rule may depend only on earlier events and on objects, and never on a clock or a setting of the process.

The rules leave two decisions to the agents that already make them: whether a requested round can start now, and whether
an update counts.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Iterator
from dataclasses import dataclass
from typing import Protocol, runtime_checkable

from pydantic import BaseModel, ValidationError

from fedbus.agents.core.learning.evaluation import EvaluationDetails
from fedbus.agents.core.learning.label_weights import weights_problem
from fedbus.agents.core.learning.ranges import ranges_of
from fedbus.agents.core.learning.task_types import traits_of
from fedbus.agents.core.rounds.impossible_events import (
    details_problems,
    evaluation_problems,
    label_problems,
    labelling_problems,
)
from fedbus.agents.core.rounds.run_sentences import unknown_run_sentence
from fedbus.agents.core.schemas import events
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.agents.core.views.contents import contents_of
from fedbus.agents.runtime.retention import KEPT_ROUNDS
from fedbus.bus.errors import ObjectCorruptError, ObjectMissingError
from fedbus.bus.interface import History, find_data, newest_data
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.problems import describe_error
from fedbus.bus.schemas.subjects import filter_of
from fedbus.bus.schemas.values import Ref
from fedbus.data.user_dataset import HEADER_BYTES, count_examples
from fedbus.data.wording import number_of

RUNS_KEPT = 8
"""Runs whose facts stay in memory. A dataset can list 100,000 users."""
_UNREADABLE = (ObjectMissingError, ObjectCorruptError)
_ABOUT_A_MODEL = (events.ModelEvaluated, events.EvaluationFailed, events.UserEvaluated)


class _ImpossibleError(Exception):
    """Ends a check with its reason."""


@runtime_checkable
class _ReadsRanges(Protocol):
    def stream(self, ref: Ref, *, end: int) -> AsyncGenerator[bytes]: ...


@dataclass(frozen=True)
class _Run:
    """The facts of a run that never change. ``classes`` and ``shards`` are empty if its dataset cannot be read."""

    started: events.RunStarted
    classes: tuple[str, ...]
    shards: dict[str, Ref | None]


class RunRules:
    """The rules for the events on one bus. It remembers the datasets of the latest runs."""

    def __init__(self) -> None:
        self._runs: dict[str, _Run] = {}

    async def why_impossible(self, history: History, data: Payload) -> str | None:
        """Return why an event cannot follow those in ``history``, or None if it can."""
        if not type(data).__module__.startswith(f"{events.__name__}."):
            # An application has declared this type for its own purposes.
            return None
        if isinstance(data, events.RunStarted):
            run: _Run | None = _Run(data, (), {})
        else:
            run = await self._run(history, data.run)
        if run is None:
            return None if await _needs_no_start(history, data) else unknown_run_sentence(data.run)
        try:
            await _Check(history, run, data).apply()
        except _ImpossibleError as error:
            return str(error)
        return None

    async def _run(self, history: History, name: str) -> _Run | None:
        # Ask each time, because this history can end before the start that another one had.
        started = await find_data(history, events.RunStarted, run=name)
        if started is None:
            return None
        if name not in self._runs:
            try:
                dataset = RunDataset.model_validate_json(await history.objects.get(started.dataset))
            except (*_UNREADABLE, ValidationError):
                # That is not this event's fault, and the dispatcher fails the run.
                return _Run(started, (), {})
            if len(self._runs) >= RUNS_KEPT:
                del self._runs[next(iter(self._runs))]
            shards = {user.user: user.shard for user in dataset.users}
            self._runs[name] = _Run(started, dataset.classes, shards)
        return self._runs[name]


async def _needs_no_start(history: History, data: Payload) -> bool:
    if isinstance(data, events.RoundStarted):
        # The dispatcher refuses it.
        return True
    # Deleting a run erases its start, and keeps these events.
    outlives_run = isinstance(data, events.RunFinished | events.RunDeleted | events.OpenRunsCheckpoint)
    return outlives_run and await history.newest(filter_of(events.RunDeleted, run=data.run)) is not None


class _Check:
    """The check of one event. Its methods raise ``_ImpossibleError``."""

    def __init__(self, history: History, run: _Run, data: Payload) -> None:
        self._history = history
        self._run = run
        self._started = run.started
        self._config = run.started.config
        self._data = data

    async def apply(self) -> None:
        """Apply the rules for the event's type."""
        data = self._data
        if isinstance(data, events.UserJoined | events.UserEvaluated | events.SiteWithdrawn):
            self._check_site(data.user)
        if isinstance(data, events.HelperJoined | events.SealsChecked | events.MasksSummed):
            self._check_helper(data.helper)
        match data:
            case events.RunStarted():
                await self._check_start(data)
            case events.ImagesLabelled():
                await self._check_labels(data)
                _refuse_any(labelling_problems(data))
            case events.RoundPayload():
                await self._check_in_round(data)
            case events.RunFinished():
                await self._check_end(data)
            case events.SiteWithdrawn() | events.RunDeleted() | events.OpenRunsCheckpoint():
                await self._earlier(events.RunFinished)

    async def _check_in_round(self, data: events.RoundPayload) -> None:
        first = 0 if isinstance(data, _ABOUT_A_MODEL) else 1
        last = self._config.rounds
        if not first <= data.round <= last:
            raise _ImpossibleError(
                f"run {data.run} has {number_of(last, 'rounds', commas=False)}, there is no round {data.round}"
            )
        if isinstance(data, _ABOUT_A_MODEL):
            await self._check_digest(data.round, data.model)
        match data:
            case events.RoundStarted():
                await self._check_request(data)
            case events.RoundPlanned():
                await self._check_planned(data)
            case events.TaskAssigned() | events.TaskDropped():
                await self._check_task(data)
            case events.UpdateSubmitted() | events.UpdateRejected():
                await self._earlier(events.TaskAssigned, round=data.round, user=data.user)
            case events.RoundExtended():
                await self._earlier(events.RoundPlanned, round=data.round)
            case events.RoundClosed():
                await self._check_closing(data)
            case events.SealsChecked():
                await self._earlier(events.RoundClosed, round=data.round)
            case events.MasksSummed():
                await self._earlier(events.RoundClosed, round=data.round)
                await self._check_stored("sum", data.sum)
            case events.RoundFailed():
                await self._earlier(events.RoundStarted, round=data.round)
            case events.ModelPublished():
                await self._check_publication(data)
            case events.ModelEvaluated():
                await self._check_evaluation(data)

    # Users, sites and helpers

    def _check_user(self, user: str) -> None:
        if self._run.shards and user not in self._run.shards:
            raise _ImpossibleError(f"the run has no user {user}; its first is {next(iter(self._run.shards))}")

    def _check_site(self, site: str) -> None:
        _require(site in self._config.sites, f"the run has no site {site}")

    def _check_helper(self, helper: str) -> None:
        _require(helper in contents_of(self._started).helpers, f"the run has no helper {helper}")

    # The steps of a run

    async def _check_start(self, data: events.RunStarted) -> None:
        await self._check_stored("artifacts", data.artifacts)
        await self._check_stored("base_model", data.base_model)
        if dataset := await self._document("dataset", data.dataset, RunDataset):
            users = len(dataset.users)
            _require(data.users == users, f"users is {data.users}, but the dataset has {users}")

    async def _check_labels(self, data: events.ImagesLabelled | events.TaskAssigned) -> None:
        self._check_user(data.user)
        if not self._run.shards:
            return
        shard = self._run.shards[data.user]
        if shard is None:
            raise _ImpossibleError(f"{data.user} keeps its examples, and labels them itself")
        _require(_is_same(data.shard, shard), f"shard is not the one that the run's dataset lists for {data.user}")
        examples = await self._count_examples(shard)
        _refuse_any(label_problems(data.labels, classes=len(self._run.classes), examples=examples))
        if problem := weights_problem(data.weights, len(data.labels), len(self._run.classes)):
            raise _ImpossibleError(f"its {problem}")

    async def _check_request(self, data: events.RoundStarted) -> None:
        if data.base_model:
            await self._check_model("base_model", data.base_model)
        if data.without:
            _require(self._config.allows_revisions, "without needs a run with the class sums of visitors")
        if data.by or data.sites:
            _require(self._config.rounds_on_request, "by and sites need a run whose sites label their own photos")
            for site in filter(None, (data.by, *data.sites)):
                self._check_site(site)

    async def _check_planned(self, data: events.RoundPlanned) -> None:
        await self._earlier(events.RoundStarted, round=data.round)
        users = self._started.users
        _require(data.users <= users, f"it selects {data.users} users, but the run has {users}")
        # A round that takes answers out has a quorum of 1 and no task.
        _require(data.quorum <= max(1, data.tasks), f"its quorum of {data.quorum} exceeds its {data.tasks} tasks")
        await self._check_model("base_model", data.base_model)
        await self._document("spec", data.spec, TaskSpec)
        if data.server_state:
            await self._check_stored("server_state", data.server_state)

    async def _check_task(self, data: events.TaskAssigned | events.TaskDropped) -> None:
        planned = await self._earlier(events.RoundPlanned, round=data.round)
        if not self._config.population.takes_places:
            self._check_user(data.user)
        if isinstance(data, events.TaskAssigned):
            _require(_is_same(data.spec, planned.spec), "spec is not that of round.planned")
            if self._run.shards.get(data.user):
                await self._check_labels(data)

    async def _check_closing(self, data: events.RoundClosed) -> None:
        planned = await self._earlier(events.RoundPlanned, round=data.round)
        users = data.accepted + data.missing + data.rejected
        # Returning visitors add places, and an asynchronous round inherits updates.
        has_fixed_tasks = not (self._config.population.takes_places or self._config.asynchronous)
        if has_fixed_tasks:
            _require(users <= planned.tasks, f"it counts {users} users, but the round has {planned.tasks} tasks")

    async def _check_publication(self, data: events.ModelPublished) -> None:
        closed = await self._earlier(events.RoundClosed, round=data.round)
        planned = await self._earlier(events.RoundPlanned, round=data.round)
        _require(data.updates <= closed.accepted, f"it has {data.updates} updates, but {closed.accepted} were accepted")
        _require(_is_same(data.parent, planned.base_model), "parent is not the base_model of round.planned")
        await self._check_model("model", data.model)
        if data.server_state:
            await self._check_stored("server_state", data.server_state)

    async def _check_evaluation(self, data: events.ModelEvaluated) -> None:
        for site in data.users:
            self._check_site(site)
        traits = traits_of(self._config.kind)
        _refuse_any(evaluation_problems(data, is_regression=traits.regression))
        if data.details is None:
            return
        details = await self._document("details", data.details, EvaluationDetails)
        classes = self._run.classes
        if details and classes:
            _refuse_any(details_problems(data, details, ranges_of(classes) if traits.regression else classes))

    async def _check_end(self, data: events.RunFinished) -> None:
        # After a failed round that the run has survived, its count of rounds names one without a model.
        may_survive = bool(self._config.survived_failures)
        if may_survive and await find_data(self._history, events.RoundFailed, run=data.run, round=data.rounds):
            return
        model = await self._model_of(data.rounds)
        if data.final_model:
            _require(_is_same(data.final_model, model), f"final_model is not the model of round {data.rounds}")

    # Earlier events

    async def _earlier[P: Payload](self, kind: type[P], **tokens: str | int) -> P:
        """Return an event of the run that has to come before the checked one."""
        found = await find_data(self._history, kind, run=self._started.run, **tokens)
        if found is None:
            about = " and ".join(f"{name} {value}" for name, value in tokens.items()) or "the run"
            raise _ImpossibleError(f"no {kind.TYPE} of {about} comes before it")
        return found

    async def _model_of(self, number: int) -> Ref:
        if number == 0:
            return self._started.base_model
        return (await self._earlier(events.ModelPublished, round=number)).model

    async def _check_digest(self, number: int, digest: str) -> None:
        model = await self._model_of(number)
        _require(digest == model.sha256, f"the model of round {number} is {model.sha256[:12]}…, not {digest[:12]}…")

    # Objects

    async def _check_model(self, field: str, model: Ref) -> None:
        size = self._started.base_model.size
        if self._config.learning.has_fixed_size:
            _require(model.size == size, f"{field} has {model.size} bytes, but the run's models have {size}")
        await self._check_stored(field, model)

    async def _check_stored(self, field: str, ref: Ref) -> None:
        try:
            await self._history.objects.expect(ref)
        except _UNREADABLE as error:
            _require(await self._may_be_deleted(), f"{field}: {error.message}")

    async def _document[D: BaseModel](self, field: str, ref: Ref, schema: type[D]) -> D | None:
        """Return the JSON object to which a field refers, or None if the run has deleted it since."""
        try:
            return schema.model_validate_json(await self._history.objects.get(ref))
        except ValidationError as error:
            raise _ImpossibleError(f"{field}: {describe_error(error)}") from None
        except _UNREADABLE as error:
            _require(await self._may_be_deleted(), f"{field}: {error.message}")
            return None

    async def _may_be_deleted(self) -> bool:
        """Return whether the event's objects may have expired or been erased. That must not make it impossible."""
        data = self._data
        for erasure in (events.SiteWithdrawn, events.RunDeleted):
            if await self._history.newest(filter_of(erasure, run=data.run)):
                return True
        if not (self._config.is_endless and isinstance(data, events.RoundPayload)):
            return False
        planned = await newest_data(self._history, events.RoundPlanned, run=data.run)
        return planned is not None and planned.round > data.round + KEPT_ROUNDS

    async def _count_examples(self, shard: Ref) -> int | None:
        """Return the number of examples in a shard, or None if it cannot be read."""
        objects = self._history.objects
        try:
            if not isinstance(objects, _ReadsRanges):
                return count_examples(await objects.get(shard))
            chunks = objects.stream(shard, end=min(shard.size, HEADER_BYTES))
            return count_examples(b"".join([chunk async for chunk in chunks]))
        except _UNREADABLE:
            return None


def _is_same(given: Ref | None, expected: Ref) -> bool:
    """Return whether two references name the same bytes. A publisher need not repeat the optional media type."""
    return given is not None and given.model_copy(update={"media_type": expected.media_type}) == expected


def _require(condition: bool, reason: str) -> None:
    if not condition:
        raise _ImpossibleError(reason)


def _refuse_any(problems: Iterator[str]) -> None:
    if problem := next(problems, None):
        raise _ImpossibleError(problem)
