"""Solve for the next linear head of a frozen encoder from the class sums of a round.

Updates are fixed-point integers, in which ``UNIT`` stands for 1. Each example's features have the length 1, so sums
that are too large for their counts are *impossible*, and must come from a faulty or hostile client.

A visitor has one to three examples. Averaging the training steps of such users would learn new classes far more slowly
than these sums do.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.algebra import SingularError
from fedbus.agents.core.learning.class_sums import ClassSums, HeadShape, ImpossibleSumsError
from fedbus.agents.core.learning.encodings import Buffer
from fedbus.agents.core.learning.integer_sums import UNIT
from fedbus.agents.core.learning.label_weights import weighs_labels
from fedbus.agents.core.learning.threads import one_thread
from fedbus.agents.core.rounds.integer_sum import IntegerSum
from fedbus.agents.core.rounds.round_sum import SumInputs
from fedbus.agents.core.rounds.server_update import AggregatedModel, StoreResult
from fedbus.agents.core.rounds.submissions import PendingUpdate
from fedbus.agents.core.rounds.unmasking import UnusableSumError
from fedbus.agents.core.schemas.class_sums import MAX_LISTED_CLASSES, HeadCounts
from fedbus.agents.core.schemas.events import UpdateSubmitted
from fedbus.agents.core.strategies.strategy import check_result
from fedbus.bus.errors import ObjectMissingError
from fedbus.class_sums.gate import with_limited_weight
from fedbus.class_sums.memory import HeadMemory
from fedbus.class_sums.parts import Parts, parts_of


@dataclass(frozen=True, kw_only=True)
class SolvedHead(AggregatedModel):
    """A head with the counts of its examples. Its server state is the serialised memory."""

    counts: HeadCounts

    async def event_fields(self, store: StoreResult) -> Mapping[str, object]:
        """Return the counts."""
        return {"head": self.counts}


class HeadSum(IntegerSum):
    """Adds up a round's class sums, and solves for the head.

    Each plain update is checked, and stored separately so that the operator can take it out. Under secure aggregation,
    the server sees only the total.
    """

    def __init__(self, inputs: SumInputs) -> None:
        super().__init__(inputs)
        self._by_user: dict[str, Parts] = {}

    def add(self, pending: PendingUpdate, data: Buffer) -> None:
        """Add an update. Raise UpdateSizeError, or ImpossibleSumsError if it does not fit its number of examples."""
        if not self._is_masked:
            self._by_user[pending.update.user] = self._checked_parts(pending.update, data)
        super().add(pending, data)

    @one_thread()
    def _checked_parts(self, update: UpdateSubmitted, data: Buffer) -> Parts:
        self._check_size(data)
        head = self._started.head
        if head is None:
            raise ObjectMissingError("the start of the run does not describe its head")
        sums = ClassSums.read(np.frombuffer(data, "<i8") / UNIT, HeadShape(head.classes, head.features))
        sums.check(update.metrics.examples, has_weights=weighs_labels(self._config))
        sender = self._config.population.sender_of(update.user, update.client)
        parts = parts_of(sums, self._state.round, sender)
        # If the operator has supplied trusted examples, the run defends itself against poisoning. That includes a cap
        # on the weight of each update.
        return with_limited_weight(parts) if head.trusted else parts

    @one_thread()
    def solve(self, parent: Buffer, before: Buffer | None, helper_sums: Sequence[Buffer]) -> SolvedHead:
        """Return the next head, which follows from the memory alone. Raise UnusableSumError for an impossible total."""
        if before is None:
            raise ObjectMissingError("the round has no earlier class sums")
        memory = HeadMemory.read(bytes(before))
        if self._planned.without:
            memory = memory.without(self._planned.without)
        try:
            if self.added:
                memory = self._remember(memory, helper_sums)
            model = self.head_of(memory)
        except (ImpossibleSumsError, SingularError) as error:
            raise UnusableSumError("a client has sent class sums that no examples can have") from error
        check_result("head", model, self._parameters)
        return SolvedHead(model, memory.to_bytes(), counts=self._counts(memory))

    def _counts(self, memory: HeadMemory) -> HeadCounts:
        if not self._started.untrained or memory.shape.classes > MAX_LISTED_CLASSES:
            return memory.counts
        return memory.counts.model_copy(update={"unlearned": memory.classes_without_examples})

    def head_of(self, memory: HeadMemory) -> NDArray[np.float32]:
        """Return the head for all sums so far: float32 weights [classes, features], flattened, and then any biases."""
        return memory.model(self._parameters, may_have_weights=weighs_labels(self._config))

    def _remember(self, memory: HeadMemory, helper_sums: Sequence[Buffer]) -> HeadMemory:
        """Return the memory with the round's sums. Raise ImpossibleSumsError if their total is impossible."""
        total = ClassSums.read(self.integers(helper_sums) / UNIT, memory.shape)
        total.check(len(self.added) * self._config.max_own_examples, has_weights=weighs_labels(self._config))
        if total.gram is not None:
            # Users with many examples also send the Gram matrix of their features. Parts cannot hold such a matrix, so
            # the total is merged into the memory, and cannot be taken out later.
            return memory.with_total(total, self._state.round)
        if self._is_masked:
            return memory.with_parts(parts_of(total, self._state.round))
        return memory.with_parts(np.concatenate([self._by_user[user] for user in sorted(self._by_user)]))
