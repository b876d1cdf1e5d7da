"""Decide when a helper may reveal its part of a round's sum.

A helper first reports which seals of a round are bad, and then sends the sum of the other masks, with noise.

The events come from the operator, who may lie. A helper therefore relies only on the statement that it has signed, on
the seals, and on its own record of earlier sums. Whatever the events say, it keeps these promises:

- It answers once for each round, with new noise, for at least ``min_users`` users.
- Each task counts in one sum at most, and each user in ``max_participations`` sums.
- Its noise fits the norm to which the users of the sum have clipped. That norm is in the task's specification, and a
  seal opens only with the digest of the specification that its client has used.

Every helper must answer, so one missing helper stops a round. If two of three held each seed, the operator and one
helper could ask the other two for sums that differ by one user, and subtract them. Each helper adds the whole noise, so
the total noise grows with the square root of their number.
"""

from __future__ import annotations

import hashlib
from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass

import numpy as np
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey
from pydantic import ValidationError

from fedbus.agents.core.learning.encodings import REPORT_LENGTH
from fedbus.agents.core.privacy.accounting import terms_of
from fedbus.agents.core.privacy.masks import MAX_PARAMETERS, RandomBytes, add_masks, deviation
from fedbus.agents.core.privacy.noise import MAX_DEVIATION, discrete_gaussian
from fedbus.agents.core.privacy.seals import SealContext, StatementError, open_seal
from fedbus.agents.core.privacy.signed_statements import verified
from fedbus.agents.core.rounds.round_states import round_state
from fedbus.agents.core.rounds.router import RoundRouter
from fedbus.agents.core.rounds.state import RoundState
from fedbus.agents.core.schemas.events import (
    HelperJoined,
    MasksSummed,
    ModelPublished,
    RoundFailed,
    RoundPlanned,
    RunStarted,
    SealsChecked,
    UpdateSubmitted,
)
from fedbus.agents.core.schemas.protection import MAX_BAD_SEALS, Statement
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.values import Frozen, Name, Ref, Sha256

SeedOf = Callable[[UpdateSubmitted, SealContext], bytes | None]
"""Returns the seed of a helper's mask in an update, or None if its seal does not open.

Simulations that keep no updates leave the masks out, and return an empty seed."""


def statement_for(started: RunStarted, helper: str, seal_key: str) -> Statement:
    """Return the statement in which a helper promises the run's terms.

    ``seal_key`` is the public key with which clients encrypt their seals. It belongs to one statement for ever. With a
    second statement, seals could be opened under terms that their clients never accepted. So store the two together.
    """
    terms = terms_of(started.config)
    asynchronous = started.config.asynchronous
    return Statement(
        run=started.run,
        config=started.config_digest,
        helper=helper,
        seal_key=seal_key,
        min_users=terms.min_users,
        noise=terms.noise,
        max_participations=terms.max_participations,
        max_staleness=0 if asynchronous is None else asynchronous.max_staleness,
        epsilon=terms.epsilon,
        delta=terms.delta,
    )


def has_helper(started: RunStarted, helper: str) -> bool:
    """Return whether a run names this helper. A plain run has none."""
    return started.config.protection is not None and helper in started.config.protection.helpers


def check_joined(started: RunStarted, joined: HelperJoined) -> None:
    """Check that a helper belongs to a run, and has signed its terms.

    Raises:
        StatementError: it does not, or has not.
    """
    if not has_helper(started, joined.helper):
        raise StatementError(f"the run {started.run} has no helper {joined.helper}")
    statement = verified(joined.signed)
    if statement != statement_for(started, joined.helper, statement.seal_key):
        raise StatementError(f"the statement of the helper {joined.helper} does not have the terms of {started.run}")


def opened_with(key: X25519PrivateKey, started: RunStarted) -> SeedOf:
    """Return the function that opens a helper's seals with its private key for this run."""
    helpers = terms_of(started.config).helpers

    def seed_of(update: UpdateSubmitted, context: SealContext) -> bytes | None:
        seal = dict(zip(helpers, update.seals, strict=False)).get(context.helper)
        return None if seal is None else open_seal(seal, key, context)

    return seed_of


class SummedRound(Frozen):
    """A helper's record of one sum.

    Attributes:
        inputs: the digest that identifies the set of updates in the sum.
        tasks: the round of each user's task.
    """

    round: int
    inputs: Sha256
    tasks: dict[Name, int]

    def event(self, statement: Statement, total: Ref) -> MasksSummed:
        """Return the event that publishes the sum, which is stored as ``total``."""
        return MasksSummed(run=statement.run, round=self.round, helper=statement.helper, sum=total, inputs=self.inputs)


@dataclass(frozen=True)
class ReadSpec:
    """Download this task specification, and pass it to ``HelperRun.read_spec``."""

    spec: Ref


@dataclass(frozen=True)
class NewSum:
    """Write the record and the sum to the disk and sync them. Only then send the sum."""

    record: SummedRound
    sum: bytes


@dataclass(frozen=True)
class SendAgain:
    """Send the stored bytes of this sum again. A second sum with other noise would weaken the first one."""

    record: SummedRound


@dataclass(frozen=True)
class Refusal:
    """Send nothing for this round, and tell the person who runs the helper."""

    round: int
    reason: str


HelperAction = ReadSpec | SealsChecked | NewSum | SendAgain | Refusal
"""What a helper does next. ``SealsChecked`` is an event to send."""


class HelperRun:
    """One helper's view of one run. Pass every event of the run once to ``fold``, in stream order.

    Args:
        statement: what the helper has signed for its seal key. It overrules ``started``.
        seed_of: opens the helper's seals, see ``opened_with``.
        noise_source: returns the random bytes for the noise of a round. Only simulations and tests use a seed.
        summed: the records of all sums that the helper has made with this seal key.
    """

    def __init__(
        self,
        started: RunStarted,
        statement: Statement,
        seed_of: SeedOf,
        noise_source: Callable[[int], RandomBytes],
        summed: Iterable[SummedRound] = (),
    ) -> None:
        self._started = started
        self._statement = statement
        self._seed_of = seed_of
        self._noise_source = noise_source
        self._router = RoundRouter(started.config)
        self._rounds: dict[int, RoundState] = {}
        self._spec_refs: dict[int, Ref] = {}
        """The specification of the tasks of each round."""
        self._specs: dict[str, TaskSpec | None] = {}
        """The specifications that were read, by SHA-256. None stands for an invalid one."""
        self._checked: set[int] = set()
        """The rounds for which ``decide`` has returned ``SealsChecked``, which may not be in the stream yet."""
        self._done: set[int] = set()
        """The rounds that need nothing more from this helper."""
        self._seeds: dict[tuple[int, tuple[str, ...], SealContext], bytes | None] = {}
        """The opened seeds by round, seals and context, so that the check and the sum open each seal only once."""
        self._summed: dict[int, SummedRound] = {}
        self._counted_tasks: set[tuple[str, int]] = set()
        """The user and the round of each task that is part of a sum."""
        self._participations = Counter[str]()
        """The number of sums that include each user."""
        for record in summed:
            self._remember(record)

    def fold(self, stored: Stored) -> None:
        """Apply one event of the run."""
        data = stored.event.data
        if isinstance(data, RoundPlanned):
            self._spec_refs.setdefault(data.round, data.spec)
        for number, event in self._router.deliveries(stored):
            if number not in self._done:
                if number not in self._rounds:
                    self._rounds[number] = round_state(self._started, number)
                self._rounds[number].fold(event)
                # A helper that reads the events of a long run again must not keep all its rounds.
                if isinstance(event.event.data, ModelPublished | RoundFailed):
                    self._finish(number)

    def read_spec(self, ref: Ref, content: bytes) -> None:
        """Take the content of a specification. If it is not the one that ``ref`` names, no seal for it counts."""
        try:
            spec = TaskSpec.model_validate_json(content)
        except ValidationError:
            spec = None
        self._specs[ref.sha256] = spec if hashlib.sha256(content).hexdigest() == ref.sha256 else None

    def decide(self) -> HelperAction | None:
        """Return the next action, or None until another event arrives.

        Only ``ReadSpec`` is returned again until it is carried out. The caller repeats the others if the network fails.
        """
        name = self._statement.helper
        for number, state in list(self._rounds.items()):
            # Unlike this helper's own ``_summed``, ``state.helper_replies`` has what is in the stream.
            if state.helper_replies is None or name in state.helper_replies.sums:
                self._finish(number)
            elif state.closed is not None:
                action = self._decide_on(state)
                if action is not None:
                    return action
        return None

    def _decide_on(self, state: RoundState) -> HelperAction | None:
        """Return the next action for a closed round, or None while the helper waits for the checks of the others.

        A round passes through here twice. First the helper reports the bad seals. Once all helpers have done so, the
        round has dropped those users, and the helper sends its sum. A sum from before a restart is only repeated.
        """
        assert state.helper_replies is not None
        number = state.round
        record = self._summed.get(state.round)
        has_checked = number in self._checked or self._statement.helper in state.helper_replies.checks
        needs_check = record is None and not has_checked
        if not needs_check and not state.helper_replies.are_checked:
            # This helper has reported, but another one has not, and may still remove users from the round.
            return None
        if record is not None:
            # This helper has answered already, but the stream lacks its sum. A second sum for other updates is refused,
            # because the difference of the two sums could unmask a single user.
            self._finish(number)
            if record.inputs != state.inputs_digest():
                return Refusal(number, "this helper has answered for the round before, for other updates")
            return SendAgain(record)

        # Both passes open the seals of the updates that count, which needs the specification of each update's task.
        # ``update.round`` is the round of that task. In an asynchronous run, it can be earlier than this round.
        updates = {user: pending.update for user, pending in state.accepted().items()}
        for task_round in sorted({update.round for update in updates.values()}):
            ref = self._spec_refs.get(task_round)
            if ref is not None and ref.sha256 not in self._specs:
                return ReadSpec(ref)
        seeds = {user: self._seed(update, number) for user, update in updates.items()}
        bad = tuple(user for user, seed in seeds.items() if seed is None)
        if needs_check:
            self._checked.add(number)
            return self._check(number, bad, [update for user, update in updates.items() if seeds[user] is not None])

        # This is the second pass. The helper verifies its promises itself, because the operator may ignore its report.
        self._finish(number)
        if bad:
            return Refusal(number, f"the update of {bad[0]} may not count")
        if problem := self._problem(updates.values()):
            return Refusal(number, problem)
        if len(updates) < self._statement.min_users:
            return Refusal(number, f"the round has {len(updates)} of {self._statement.min_users} users")
        # All seeds are valid here. The filter drops only the empty ones of simulations without masks.
        return self._new_sum(state, updates, [seed for seed in seeds.values() if seed])

    def _check(self, number: int, bad: tuple[str, ...], good: Iterable[UpdateSubmitted]) -> SealsChecked:
        """Return the report that lists the users with bad seals, or that refuses the whole round."""
        refusal = f"{len(bad):,} seals are bad" if len(bad) > MAX_BAD_SEALS else self._problem(good)
        run = self._statement.run
        name = self._statement.helper
        return SealsChecked(run=run, round=number, helper=name, bad=() if refusal else bad, refusal=refusal)

    def _seed(self, update: UpdateSubmitted, number: int) -> bytes | None:
        """Return the seed of an update that may count in round ``number``, or else None."""
        ref = self._spec_refs.get(update.round)
        if ref is None:
            return None
        spec = self._specs[ref.sha256]
        if spec is None or spec.protection is None or not self._promise_allows(update, number):
            return None
        context = SealContext(self._statement.run, update.round, update.user, self._statement.helper, ref.sha256)
        key = (number, update.seals, context)
        if key not in self._seeds:
            self._seeds[key] = self._seed_of(update, context)
        return self._seeds[key]

    def _promise_allows(self, update: UpdateSubmitted, number: int) -> bool:
        """Return whether the signed statement lets this update count in round ``number``."""
        is_recent = 0 <= number - update.round <= self._statement.max_staleness
        is_unused = (update.user, update.round) not in self._counted_tasks
        has_budget = self._participations[update.user] < self._statement.max_participations
        return is_recent and is_unused and has_budget

    def _shapes(self, updates: Iterable[UpdateSubmitted]) -> set[tuple[int, float]]:
        """Return the distinct pairs (number of parameters, clip norm) in the specifications of these updates."""
        shapes = set()
        for task_round in {update.round for update in updates}:
            spec = self._specs[self._spec_refs[task_round].sha256]
            if spec and spec.protection:
                shapes.add((spec.values, spec.protection.clip_norm))
        return shapes

    def _problem(self, updates: Iterable[UpdateSubmitted]) -> str:
        """Return why the helper cannot add the masks of these updates, or an empty text."""
        shapes = self._shapes(updates)
        if len(shapes) > 1:
            return "the updates differ in their number of parameters or their largest norm"
        for parameters, clip_norm in shapes:
            if parameters > MAX_PARAMETERS:
                return f"the model has more than {MAX_PARAMETERS:,} trainable parameters"
            if deviation(self._statement.noise, clip_norm) > MAX_DEVIATION:
                return "the noise does not fit into 64 bits"
        return ""

    def _new_sum(self, state: RoundState, updates: Mapping[str, UpdateSubmitted], seeds: Iterable[bytes]) -> NewSum:
        """Return the sum of the masks with new noise, and record that this helper has summed the round."""
        # ``_problem`` has ensured that all updates agree in these two numbers.
        ((parameters, clip_norm),) = self._shapes(updates.values())
        sigma = deviation(self._statement.noise, clip_norm)
        # A masked update ends with a report of its user's clipping, accuracy and loss, which needs noise too.
        total = discrete_gaussian(self._noise_source(state.round), sigma, parameters + REPORT_LENGTH).view(np.uint64)
        add_masks(total, seeds)
        tasks = {user: update.round for user, update in updates.items()}
        record = SummedRound(round=state.round, inputs=state.inputs_digest(), tasks=tasks)
        self._remember(record)
        return NewSum(record, total.astype("<u8", copy=False).tobytes())

    def _remember(self, record: SummedRound) -> None:
        self._summed[record.round] = record
        self._counted_tasks.update(record.tasks.items())
        self._participations.update(record.tasks.keys())

    def _finish(self, number: int) -> None:
        """Stop following a round, so that ``decide`` returns no further action for it."""
        del self._rounds[number]
        self._done.add(number)
        self._seeds = {}
