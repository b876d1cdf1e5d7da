"""Verify a run: replay it, and check for missing events and objects.

Together, the checks show that every model is the aggregate of exactly the accepted updates, and that the numbers of
examples that clients report match their tasks. In a protected run, they also show that the helpers signed the run's
privacy settings, such as its noise, and that its sums and its ε keep to these settings.

``fedbus replay`` reports every difference from the rules. A sound run can have some, because an event may arrive while
an agent decides. So ``verify`` compares only what timing cannot change (``_FACTS``). It reads models and updates one at
a time, so that a run need not fit into memory.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from pydantic import BaseModel, ValidationError

from fedbus.agents.core.rounds.aggregation import RoundAggregation
from fedbus.agents.core.rounds.privacy_budget import Budget
from fedbus.agents.core.schemas.events import (
    ModelEvaluated,
    ModelPublished,
    RoundClosed,
    RoundFailed,
    RoundPlanned,
    RunFinished,
    RunStarted,
    TaskAssigned,
    UpdateSubmitted,
)
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.agents.runtime.retention import first_kept_round
from fedbus.bus.broker.erasure import erased_sequences
from fedbus.bus.client import Bus
from fedbus.bus.errors import FedbusError
from fedbus.bus.interface import Objects, stored_events
from fedbus.bus.memory.objects import MemoryObjects
from fedbus.bus.recording.files import RecordingContent
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.problems import describe_error
from fedbus.bus.schemas.subjects import EVENTS, event_subject
from fedbus.bus.schemas.values import Ref
from fedbus.coordinator.deletion.withdrawn_runs import check_not_withdrawn
from fedbus.replays.dispatching import DispatcherReplay
from fedbus.replays.dry_run import DryRun
from fedbus.replays.earlier_rules import without_later_fields
from fedbus.replays.evaluations import EvaluatorReplay
from fedbus.replays.gateway import GatewayReplay
from fedbus.replays.helpers import replay_helpers
from fedbus.replays.outcome import Replay
from fedbus.replays.pooling import PoolingReplay
from fedbus.replays.recorded import first_start
from fedbus.replays.rounds import LOST_OBJECT_CODES, AggregatorReplay, state_digest

MOST_GAPS = 100
"""Most missing events that are reported one by one."""


class _Fact(NamedTuple):
    """A value that a recorded event must share with the replayed one, and the code and text of the problem if not."""

    code: str
    value: Callable[[Any], object]
    text: str


_FACTS: dict[type[Payload], tuple[_Fact, ...]] = {
    RoundPlanned: (
        _Fact("server_state", state_digest, "the planned server state is not that of the previous round"),
        _Fact("removal", lambda planned: planned.without, "the round takes out other labels than were requested"),
    ),
    TaskAssigned: (
        _Fact(
            "labels",
            lambda task: (task.shard, task.labels, task.weights),
            "the task of {event.user} has other examples or labels than follow from those of the labeller",
        ),
    ),
    RoundClosed: (
        _Fact(
            "accepted",
            lambda closed: closed.accepted,
            "{replayed} updates count, but {recorded} according to round.closed",
        ),
        _Fact(
            "tasks",
            lambda closed: closed.accepted + closed.missing + closed.rejected,
            "round.closed accounts for {recorded} tasks, but {replayed} were planned",
        ),
    ),
    ModelPublished: (
        _Fact("parent", lambda model: model.parent, "the model's parent is not the planned base model"),
        _Fact(
            "inputs",
            lambda model: (model.inputs_digest, model.updates),
            "the inputs recorded for the model are not the accepted updates",
        ),
        _Fact(
            "strategy",
            lambda model: model.strategy,
            "the model was aggregated by {recorded}, but the run's strategy is {replayed}",
        ),
        _Fact(
            "aggregate",
            lambda model: model.model.sha256,
            "the model is {recorded}, but its accepted updates give {replayed}",
        ),
        _Fact("server_state", state_digest, "the server state is {recorded}, but its accepted updates give {replayed}"),
        _Fact("answers", lambda model: model.head, "the model claims {recorded}, but its class sums give {replayed}"),
        _Fact(
            "privacy", lambda model: model.privacy, "the run reports {recorded}, but its unmasked sum gives {replayed}"
        ),
    ),
    ModelEvaluated: (_Fact("evaluation", lambda scores: scores.model, "the evaluated model is not the round's model"),),
    RunFinished: (
        _Fact(
            "rounds", lambda end: end.status, "the run has {recorded}, but according to its rounds it has {replayed}"
        ),
        _Fact("final_model", lambda end: end.final_model, "the final model is not the model of the last round"),
    ),
}
"""The facts of each type of event. A text can name the ``event``, and the ``recorded`` and ``replayed`` values."""


@dataclass(frozen=True)
class Problem:
    """An inconsistency in the event log. ``sequence`` is that of the event that shows it, if there is one."""

    code: str
    what: str
    sequence: int | None = None

    def __str__(self) -> str:
        event = f"event {self.sequence}: " if self.sequence is not None else ""
        return f"{event}{self.what} [{self.code}]"


@dataclass
class Verification:
    """Result of verifying a run: numbers of checked events, updates, models and examples, and the problems found.

    Attributes:
        has_updates: whether the updates were at hand. Without them, no model is computed again.
        privacy: for a protected run, sentences on its recomputed ε and on what cannot be checked.
        first_round: the first round whose objects the run keeps. Of earlier rounds, only the events are checked.
    """

    events: int = 0
    updates: int = 0
    models: int = 0
    examples: int = 0
    problems: list[Problem] = field(default_factory=list)
    has_updates: bool = True
    privacy: str = ""
    first_round: int = 1


async def verify_run(bus: Bus, run: str) -> Verification:
    """Check the whole stream for gaps, and the run's event log, updates and models for consistency."""
    return (await verify_runs(bus, [run]))[run]


async def verify_runs(bus: Bus, runs: Sequence[str]) -> dict[str, Verification]:
    """Verify several runs like ``verify_run``, but read the stream only once."""
    # Take the stream's length from the broker and not from dead letters, whose sequence numbers can be forged.
    last = await bus.last_sequence()
    stream = [stored async for stored in stored_events(bus, EVENTS)]
    # Two kinds of absent events are no gaps: malformed messages, which the reader skips and which become dead letters,
    # and events that were erased on purpose.
    dead = await bus.dead_letters()
    explained = [*(letter.sequence for letter in dead), *await erased_sequences(bus.connection)]
    # An impossible event stays in the stream after its dead letter was removed.
    explained += bus.checks.impossible
    gaps = check_sequence([stored.sequence for stored in stream] + explained, 1, last)
    by_run: dict[str, list[Stored]] = {run: [] for run in runs}
    for stored in stream:
        if (events := by_run.get(stored.event.data.run)) is not None:
            events.append(stored)
    # Free the memory of other runs' events.
    del stream
    driver = DryRun(bus.objects, uses_broker=True)
    return {run: await _verify(driver, events, Verification(problems=list(gaps))) for run, events in by_run.items()}


async def verify_recording(recording: RecordingContent) -> Verification:
    """Verify a recorded run like ``verify_run``, except for gaps, which events of other runs leave in a recording."""
    result = Verification(has_updates=recording.include != "summary")
    return await _verify(DryRun(MemoryObjects(recording.objects)), recording.events, result)


def check_sequence(sequences: Sequence[int], first: int, last: int) -> list[Problem]:
    """Report numbers from ``first`` to ``last`` that are missing in ``sequences``, at most ``MOST_GAPS`` of them."""
    missing = sorted(set(range(first, last + 1)) - set(sequences))
    return [Problem("sequence_gap", f"the stream has no event {number}", number) for number in missing[:MOST_GAPS]]


async def _verify(driver: DryRun, events: Sequence[Stored], result: Verification) -> Verification:
    """Replay the events of one run, and add what it finds to ``result``.

    Args:
        driver: reads objects, and aggregates a round without publishing anything.
    """
    # A site that withdraws has its data erased, so its runs cannot be verified any more.
    check_not_withdrawn(events)
    result.events = len(events)
    result.problems += _duplicates(events)
    if (started := first_start(events)) is None:
        result.problems.append(Problem("no_start", "the run has no run.started event"))
        return result
    result.first_round = first_kept_round(started, events)
    # The empty dicts are the replays' objects, so they compare only events. ``_recompute`` reads models and updates.
    aggregator = AggregatorReplay(started, {}, has_updates=False)
    dispatcher = DispatcherReplay(started, {})
    checks = [aggregator.check]
    # The differences that the replays note can be due to timing. Only the events that they return are used.
    ignored_outcome = Replay(started.run)
    if dataset := await _document(driver.objects, result, "the dataset", started.dataset, RunDataset):
        # Read the users without validating the run's settings, because this machine may lack its strategy, for example.
        dispatcher.state.read_users(dataset)
        gateway = GatewayReplay(dataset, {}, has_updates=False)
        # None stands for no held-out examples, so no model is scored again.
        evaluator = EvaluatorReplay(started, dataset, {}, None)
        checks += [dispatcher.check, gateway.check, evaluator.check]
        if started.config.sites:
            await _check_scores(PoolingReplay(started, dataset.classes, driver.objects), events, result)
    _check_helpers(started, events, result)
    recomputed: set[int] = set()
    for stored in events:
        data = stored.event.data
        found = list[Problem]()
        has_updates = result.has_updates and getattr(data, "round", 0) >= result.first_round
        # Recompute before the checks below apply this event. After that, the round is over and is not aggregated again.
        if has_updates and isinstance(data, ModelPublished):
            recomputed_event = await _recompute(driver, aggregator.run.round(data.round), result)
            if recomputed_event is not None:
                recomputed.add(data.round)
                # Two results of a fit with equal numbers in other bytes are no difference.
                if await driver.agrees_with(data.fit, recomputed_event.fit):
                    recomputed_event = recomputed_event.model_copy(update={"fit": data.fit})
                found += _contradictions(stored, without_later_fields(recomputed_event, data))
        elif has_updates and isinstance(data, RoundFailed) and data.code == "unusable_sum":
            # The aggregator claims that the round's sum gave no model. Aggregate it again to check that claim.
            decided = await driver.last_event(aggregator.run.round(data.round))
            if isinstance(decided, ModelPublished):
                found += _contradictions(stored, "it failed with unusable_sum, but its uploads and sums give a model")
        for check in checks:
            replayed = check(stored, ignored_outcome)
            if replayed is not data:
                found += _contradictions(stored, replayed)
        # Recomputing and replaying can find the same problem.
        result.problems += {problem.code: problem for problem in found}.values()
    for number, aggregation in sorted(aggregator.run.rounds.items()):
        budget = dispatcher.state.budget
        await _check_round(driver.objects, aggregation, budget, result, has_read_updates=number in recomputed)
    return result


def _check_helpers(started: RunStarted, events: Sequence[Stored], result: Verification) -> None:
    """Add the differences that the replay of the run's helpers finds. Timing changes none of them."""
    outcome = Replay(started.run)
    replay_helpers(started, events, outcome)
    result.privacy = outcome.privacy
    result.problems += _problems("protection", outcome)


async def _check_scores(pooling: PoolingReplay, events: Sequence[Stored], result: Verification) -> None:
    """Add a problem for each overall score that does not follow from the sums that the sites have reported."""
    outcome = Replay("")
    for stored in events:
        await pooling.check(stored, outcome)
    result.problems += _problems("evaluation", outcome)


def _problems(code: str, outcome: Replay) -> list[Problem]:
    return [
        Problem(code, f"{found.what}: recorded {found.recorded}, expected {found.replayed}", found.sequence)
        for found in outcome.differences
    ]


def _duplicates(events: Sequence[Stored]) -> Iterator[Problem]:
    """Yield the events that have the same subject as an earlier one, because every event has its own subject."""
    seen: dict[str, int] = {}
    for stored in events:
        subject = event_subject(stored.event.data)
        if subject in seen:
            yield Problem("written_twice", f"{subject} is a duplicate of event {seen[subject]}", stored.sequence)
        seen.setdefault(subject, stored.sequence)


def _contradictions(stored: Stored, replayed: object) -> Iterator[Problem]:
    """Yield how an event contradicts ``replayed``: the event that the rules give in its place, or why there is none."""
    data = stored.event.data
    where = "" if isinstance(data, RunFinished) else f"round {getattr(data, 'round', 0)}: "
    if type(replayed) is type(data):
        for code, value, text in _FACTS.get(type(data), ()):
            if value(data) != value(replayed):
                what = text.format(event=data, recorded=value(data), replayed=value(replayed))
                yield Problem(code, where + what, stored.sequence)
        return
    # The rules give no event of this type here. What that means depends on the recorded event.
    match data:
        case UpdateSubmitted():
            # The gateway has accepted an update that its checks refuse, and ``replayed`` is their reason.
            code = "decision"
            what = f"the update of {data.user}: {replayed}"
        case RoundFailed() if data.code is not None and isinstance(replayed, str):
            # The round claims a specific cause for its failure, which the replay refutes.
            code = "failure"
            what = replayed
        case ModelPublished():
            code = "unclosed"
            what = "a model was published before the round closed"
        case RunFinished(status="completed"):
            code = "rounds"
            what = "the run completed, but not all of its rounds have a model"
        case RoundPlanned() | TaskAssigned() | RoundClosed():
            # An event that should not exist at all is reported under the code of its type's first fact.
            code = _FACTS[type(data)][0].code
            what = f"{data.TYPE} does not follow from the events before it"
        case _:
            # Any other event can be due to timing or to the operator, as a cancelled run is.
            return
    yield Problem(code, where + what, stored.sequence)


async def _recompute(driver: DryRun, aggregation: RoundAggregation, result: Verification) -> ModelPublished | None:
    """Aggregate the updates of a closed round again, and return the event with its model.

    Return None if the round has not closed, already has a model, or has failed. If the aggregation itself gives no
    model, add a problem and return None.
    """
    if aggregation.state.closed is None or aggregation.is_over:
        return None
    result.models += 1
    decision = await driver.last_event(aggregation)
    if isinstance(decision, ModelPublished):
        return decision
    reason = decision.reason if isinstance(decision, RoundFailed) else decision
    text = f"round {aggregation.state.round}: its model cannot be recomputed: {reason}"
    result.problems.append(Problem("object", text))
    return None


async def _check_round(
    objects: Objects, aggregation: RoundAggregation, budget: Budget, result: Verification, *, has_read_updates: bool
) -> None:
    """Count a round's accepted updates, and report its missing rejections and objects.

    Args:
        budget: the dispatcher's privacy accounting, which knows the clipping norm that clients should have got.
        has_read_updates: whether the model was recomputed, which has shown already that its inputs exist.
    """
    state = aggregation.state
    where = f"round {aggregation.state.round}"
    for rejection in state.rejections.unpublished():
        text = f"{where}: this update does not count, but has no update.rejected event"
        result.problems.append(Problem("unsaid_refusal", text, rejection.sequence))
    if state.planned is None:
        return
    accepted = state.accepted().values()
    result.updates += len(accepted)
    result.examples += sum(len(pending.update.metrics.predictions) for pending in accepted)
    if state.round < result.first_round:
        return
    spec = await _document(objects, result, f"{where}: the spec", state.planned.spec, TaskSpec)
    if spec and budget.contradicts(state.planned, spec):
        text = f"{where}: clients got another norm or other statements than the events have"
        result.problems.append(Problem("protection", text))
    if not result.has_updates:
        return
    # Each entry has the name of an object, its reference, and the sequence of the event to report.
    needed: list[tuple[str, Ref | None, int | None]] = []
    if not has_read_updates:
        for pending in accepted:
            needed.append((f"update of {pending.update.user}", pending.update.update, pending.sequence))
        sums = state.helper_replies.sums if state.helper_replies else {}
        needed += [(f"sum of the helper {name}", reply.sum, None) for name, reply in sums.items()]
    if state.failed is not None and state.failed.code in LOST_OBJECT_CODES:
        # The round failed because an object was lost. Check the objects that it started from, to name that one.
        needed += [("base model", state.planned.base_model, None), ("server state", state.planned.server_state, None)]
    if state.published is not None:
        needed += [("model", state.published.model, None), ("server state", state.published.server_state, None)]
    for what, ref, sequence in needed:
        try:
            if ref is not None:
                await objects.check(ref)
        except FedbusError as error:
            result.problems.append(Problem("object", f"{where}: the {what}: {error.message}", sequence))


async def _document[D: BaseModel](
    objects: Objects, result: Verification, what: str, ref: Ref, schema: type[D]
) -> D | None:
    """Read a JSON object. If it is missing or malformed, add a problem and return None."""
    try:
        return schema.model_validate_json(await objects.get(ref))
    except (FedbusError, ValidationError) as error:
        reason = describe_error(error) if isinstance(error, ValidationError) else error.message
        result.problems.append(Problem("object", f"{what}: {reason}"))
        return None
