"""Undo what a run has learned from visitors: go back to a model, or take answers out of its class sums.

A run keeps the class sums of recent rounds and visitors apart, so such a *part* can be subtracted again.

Both ways to undo are published as the request for the next round, and that request ends the open round. So they take
effect without waiting for a visitor, and a replay of the run's events repeats them. Both return only once
the agents have carried them out.
"""

from __future__ import annotations

import contextlib
from collections import defaultdict
from collections.abc import Collection, Sequence

from fedbus.agents.core.rounds.run_protection import protection_of
from fedbus.agents.core.schemas.class_sums import MAX_REMOVED, Removal
from fedbus.agents.core.schemas.events import (
    ModelPublished,
    RoundFailed,
    RoundPlanned,
    RoundStarted,
    RunFinished,
    RunStarted,
    UpdateSubmitted,
)
from fedbus.agents.core.views.best import name_of
from fedbus.agents.core.views.model_choice import CHOICE_EVENTS, ModelChoice
from fedbus.agents.runtime.retention import KEPT_ROUNDS
from fedbus.bus.broker.audit import AuditTrail
from fedbus.bus.client import Bus
from fedbus.bus.errors import ConflictingEventError, FedbusError, ObjectMissingError
from fedbus.bus.interface import EventBus
from fedbus.bus.schemas.audit import AuditEntry
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.subjects import filter_of
from fedbus.bus.schemas.values import Ref
from fedbus.runs.local_user import local_user
from fedbus.runs.lookup import await_event, end_of, events_so_far, find_run
from fedbus.runs.models import RoundChoice, find_models
from fedbus.runs.steering import RoundRefusedError, check_round
from fedbus.visitors.removals import parts_in

ATTEMPTS = 5
"""Attempts to request the next round before the dispatcher or another operator does."""
PLANNED_WAIT_S = 2.0
"""Seconds that an attempt waits for ``round.planned`` of a round that somebody else has requested."""
DONE_WAIT_S = 30.0
"""Seconds for the agents to carry out a request. With secure aggregation, the open round needs its helpers first."""


class UndoPendingError(FedbusError):
    """The request to go back or to take labels out is stored, but the agents have not carried it out yet.

    Pages still have the earlier model. Do not repeat the request: it takes effect once the run goes on.
    `fedbus watch RUN` says what the run waits for.
    """

    code = "undo_pending"


async def go_back(bus: EventBus, run: str, choice: RoundChoice, *, by: str = "") -> tuple[int, int]:
    """Start the next round of a run with visitors from an earlier model.

    Return the number of the round that made this model, and the number of the new round.

    Args:
        by: the person for the audit trail. Default: the local user.

    Raises:
        ModelUnknownError: the run has no such model.
        RoundRefusedError: the run has no visitors or no further round, or no longer keeps that round's class sums.
        UndoPendingError: the agents do not carry out the request.
    """
    started = await _open_visitor_run(bus, run)
    models = await find_models(bus, started)
    earlier = models.pick(choice)
    await _keep(bus, models.models[earlier])
    if started.config.learning.accumulates:
        await _keep_sums(bus, started, earlier)
    number = await _request_next_round(bus, run, base_model=models.models[earlier])
    await _record(bus, run, by, f"went back to {name_of(earlier)}")
    await _wait_until_done(bus, run, number, RoundPlanned)
    return earlier, number


async def take_out(
    bus: EventBus, run: str, *, rounds: Collection[int] = (), visitors: Collection[str] = (), by: str = ""
) -> str:
    """Make a model without the answers of these rounds and visitors. Return a sentence on what pages have now.

    Args:
        visitors: their names in ``update.submitted``.
        by: the person for the audit trail. Default: the local user.

    Raises:
        RoundRefusedError: the run has no class sums of visitors or no further round, or a part cannot be taken out.
        UndoPendingError: the agents do not carry out the request.
    """
    started = await _open_visitor_run(bus, run)
    if not started.config.allows_revisions:
        raise RoundRefusedError(
            f"{run} has the strategy {started.config.strategy}, and only class-sums can take labels out",
            hint=f"go back to a model from before them: fedbus round start {run} --from ROUND",
        )
    if not 1 <= len(rounds) + len(visitors) <= MAX_REMOVED:
        raise RoundRefusedError(f"a request takes out 1 to {MAX_REMOVED} parts", hint="name so many rounds or visitors")
    # A protected run reveals only the total of each round.
    if visitors and protection_of(started.config).helpers:
        raise RoundRefusedError(f"secure aggregation hides each visitor in {run}", hint="take out the whole round")
    parts = await _read_parts(bus, started)
    for earlier in rounds:
        parts.check_round(earlier)
    for visitor in visitors:
        parts.check_visitor(visitor)
    fallback = await _keep_fallback(bus, parts.choice, parts.first_round_of(rounds, visitors))
    removal = Removal(rounds=tuple(sorted(set(rounds))), visitors=tuple(sorted(set(visitors))), fallback=fallback)
    number = await _request_next_round(bus, run, without=removal)
    await _record(bus, run, by, f"took out {parts_in(removal)}")
    await _wait_until_done(bus, run, number, ModelPublished)
    sentence = f"round {number} of {run} took out the labels of {parts_in(removal)}{parts.note_on(removal.visitors)}"
    choice = (await _read_parts(bus, started)).choice
    if choice.round < number:
        sentence += f"; pages get {name_of(choice.round)} until a model without them scores well enough"
    return sentence


def removable_visitors(started: RunStarted, events: Sequence[Stored]) -> dict[str, list[int]]:
    """Return the visitors that ``take_out`` accepts, each with its rounds. The latest visitor comes first."""
    if not started.config.allows_revisions or protection_of(started.config).helpers:
        return {}
    parts = _Parts(started, events)
    updates = (stored.event.data for stored in reversed(events))
    visitors = dict.fromkeys(update.client for update in updates if isinstance(update, UpdateSubmitted))
    rounds_of = {visitor: sorted(parts.removable_rounds_of(visitor)) for visitor in visitors}
    return {visitor: rounds for visitor, rounds in rounds_of.items() if rounds}


class _Parts:
    """Checks which rounds and visitors can be taken out of a run's newest model or its open round.

    A round's sums are first kept apart, and can be taken out. As the round gets old, they are merged into a total, and
    only going back to an earlier model removes them.
    """

    def __init__(self, started: RunStarted, events: Sequence[Stored]) -> None:
        self._run = started.run
        choice = ModelChoice(started)
        self.choice = choice
        """The run's models, and which of them was made from which."""
        self._rounds_of = defaultdict[str, set[int]](set)
        """For each visitor, the rounds to which the visitor has sent answers."""
        for stored in events:
            data = stored.event.data
            choice.fold(data)
            if isinstance(data, UpdateSubmitted):
                self._rounds_of[data.client].add(data.round)
        self._removable = choice.removable()
        """For each round that can be taken out, the visitors whose answers are out already."""
        # The open round, `choice.planned`, is in no model yet, so `removable()` does not list it.
        open_round_has_answers = any(choice.planned in rounds for rounds in self._rounds_of.values())
        if open_round_has_answers:
            self._removable.setdefault(choice.planned, frozenset())
        head = choice.models[choice.newest].head
        self._first = max(1, head.first_removable if head else 0)
        """The oldest round whose sums the run still keeps apart from the total."""

    def check_round(self, number: int) -> None:
        """Raise RoundRefusedError unless the answers of this round can be taken out."""
        if number not in self._removable:
            raise self._refusal(f"round {number}", number)

    def check_visitor(self, visitor: str) -> None:
        """Raise RoundRefusedError unless some answers of this visitor can be taken out."""
        rounds = self._rounds_of.get(visitor)
        if not rounds:
            raise RoundRefusedError(
                f"{self._run} has no visitor {visitor!r}", hint=f"fedbus run show {self._run} lists its visitors"
            )
        if not self.removable_rounds_of(visitor):
            raise self._refusal(visitor, min(rounds))

    def first_round_of(self, rounds: Collection[int], visitors: Collection[str]) -> int:
        """Return the earliest round that loses answers if these checked parts are taken out."""
        return min(set(rounds).union(*map(self.removable_rounds_of, visitors)))

    def removable_rounds_of(self, visitor: str) -> set[int]:
        """Return the visitor's rounds that can be changed, and still have the visitor's answers."""
        changeable = self._rounds_of[visitor] & self._removable.keys()
        return {number for number in changeable if visitor not in self._removable[number]}

    def note_on(self, visitors: Collection[str]) -> str:
        """Return a clause if some answers of these visitors are too old to be taken out, or else an empty text."""
        has_old = any(min(self._rounds_of[visitor]) < self._first for visitor in visitors)
        return f"; those from before round {self._first} stay" if has_old else ""

    def _refusal(self, part: str, oldest: int) -> RoundRefusedError:
        """Return the error for a part that is too old or not in the model. ``oldest`` is the part's first round."""
        if 1 <= oldest < self._first:
            return RoundRefusedError(
                f"{part} cannot be taken out: {self._run} has only a total of the labels before round {self._first}",
                hint=f"go back to a model from before them: fedbus round start {self._run} --from ROUND",
            )
        return RoundRefusedError(
            f"{part} has no labels in the newest model of {self._run}",
            hint=f"fedbus watch {self._run} shows its rounds, and what was taken out before",
        )


async def _read_parts(bus: EventBus, started: RunStarted) -> _Parts:
    return _Parts(started, await events_so_far(bus, started.run, *CHOICE_EVENTS, UpdateSubmitted))


async def _open_visitor_run(bus: EventBus, run: str) -> RunStarted:
    """Return the start of a run. Raise RoundRefusedError if it has no visitors, or has ended."""
    started = await find_run(bus, run)
    hint = f"start another run: fedbus run start --from {run} --round N"
    if started.config.learning.accumulates:
        hint = f"export any of its models: fedbus model export {run} --round N --out FOLDER"
    if not started.config.population.shares_model:
        raise RoundRefusedError(f"{run} has no visitors", hint=hint)
    if ended := await end_of(bus, run):
        raise RoundRefusedError(f"{run} has ended: {ended.status}", hint=hint)
    return started


async def _keep(bus: EventBus, ref: Ref) -> None:
    """Store an object again. It then counts as new, so no garbage collection deletes it before the round is planned."""
    # An upgrade may have moved it out of the bucket that the reference names.
    stored = await bus.objects.info(ref.name) or ref
    await bus.objects.put(await bus.objects.get(ref), media_type=ref.media_type, bucket=stored.bucket)


async def _keep_fallback(bus: EventBus, choice: ModelChoice, first: int) -> int:
    """Return the newest round before ``first`` whose model pages may get, and protect that from garbage collection."""
    for number in choice.models_before(first):
        with contextlib.suppress(ObjectMissingError):
            await _keep(bus, choice.models[number].weights)
            return number
    return 0


async def _keep_sums(bus: EventBus, started: RunStarted, number: int) -> None:
    """Protect the class sums behind a round's model from garbage collection, or raise RoundRefusedError if gone."""
    choice = (await _read_parts(bus, started)).choice
    model = choice.models.get(number)
    # Several rounds can have made the same weights. The dispatcher continues with the sums of the latest one.
    sums = choice.models[choice.round_of(model.weights)].sums if model else None
    if sums:
        with contextlib.suppress(ObjectMissingError):
            await _keep(bus, sums)
            return
    raise RoundRefusedError(
        f"{started.run} no longer keeps the class sums of round {number}",
        hint=f"choose 0, the round whose model pages get, or one of the last {KEPT_ROUNDS}",
    )


async def _request_next_round(
    bus: EventBus, run: str, *, base_model: Ref | None = None, without: Removal | None = None
) -> int:
    """Publish the request for the first round that is not planned yet, and return its number.

    A round can be requested only once. If another request came first, this waits for its ``round.planned``, and tries
    the round after it.
    """
    for _ in range(ATTEMPTS):
        number = 1 + len(await events_so_far(bus, run, RoundPlanned))
        await check_round(bus, run, number)
        try:
            await bus.publish(RoundStarted(run=run, round=number, base_model=base_model, without=without))
        except ConflictingEventError:
            await await_event(bus, [filter_of(RoundPlanned, run=run, round=number)], within_s=PLANNED_WAIT_S)
        else:
            return number
    raise RoundRefusedError(f"round {number} of {run} is already requested", hint="try again once it is planned")


async def _wait_until_done(bus: EventBus, run: str, number: int, done: type[RoundPlanned | ModelPublished]) -> None:
    """Wait for this event of a requested round. Raise an error if it does not come."""
    of_round = [filter_of(kind, run=run, round=number) for kind in (done, RoundFailed)]
    match await await_event(bus, [*of_round, filter_of(RunFinished, run=run)], within_s=DONE_WAIT_S):
        case None:
            raise UndoPendingError(
                f"round {number} of {run} is requested, but pages have not changed within {DONE_WAIT_S:.0f} s",
                hint=f"it takes effect once the run goes on; fedbus watch {run} says what that waits for",
            )
        case RoundFailed(reason=reason) | RunFinished(reason=reason):
            raise RoundRefusedError(
                f"round {number} of {run} has not changed the model: {reason or 'the run has ended'}",
                hint=f"fedbus watch {run} shows which model pages have",
            )


async def _record(bus: EventBus, run: str, by: str, detail: str) -> None:
    """Name the person in the audit trail. Events must not, because the public token in the web page can read them."""
    # Only a bus with a broker has an audit trail.
    if isinstance(bus, Bus):
        await AuditTrail(bus.connection).add(AuditEntry(action="undid", by=by or local_user(), run=run, detail=detail))
