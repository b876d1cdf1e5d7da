"""Solve for the next linear head of a frozen encoder from the class sums of a round.

Updates are fixed-point integers, in which ``UNIT`` stands for 1. Each example's features have the length 1, so sums
that are too large for their counts are *impossible*, and must come from a faulty or hostile client.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import cached_property

import numpy as np

from fedbus.agents.core.learning.algebra import SingularError
from fedbus.agents.core.learning.class_sums import ClassSums, HeadShape, ImpossibleSumsError
from fedbus.agents.core.learning.encodings import Buffer
from fedbus.agents.core.learning.integer_sums import UNIT
from fedbus.agents.core.learning.label_weights import weighs_labels
from fedbus.agents.core.rounds.integer_sum import IntegerSum, MaskedIntegerSum
from fedbus.agents.core.rounds.server_update import AggregatedModel
from fedbus.agents.core.rounds.submissions import PendingUpdate
from fedbus.agents.core.rounds.unmasking import UnusableSumError
from fedbus.bus.errors import ObjectMissingError
from fedbus.bus.schemas.values import Ref
from fedbus.class_sums.gate import with_limited_weight
from fedbus.class_sums.memory import HeadMemory
from fedbus.class_sums.parts import Parts, parts_of


class HeadSum(IntegerSum):
    """Adds up a round's class sums, and solves for the head. Its subclasses handle plain and masked updates."""

    def solve(self, parent: Buffer, before: Buffer | None, helper_sums: Sequence[Buffer]) -> AggregatedModel:
        """Return the next head and memory. Raise UnusableSumError if the round's total is impossible.

        Args:
            parent: the previous model. It is unused, because the head follows from the memory alone.
            before: the memory after the previous round.
            helper_sums: with secure aggregation, the sums of the masks, which are subtracted from the total.
        """
        if before is None:
            raise ObjectMissingError("the round has no earlier class sums")
        memory = HeadMemory.read(bytes(before))
        if self._plan.without:
            memory = memory.without(self._plan.without)
        try:
            if self.added:
                memory = self._remember(memory, helper_sums)
            model = memory.model(self._parameters, may_have_weights=weighs_labels(self._config))
        except (ImpossibleSumsError, SingularError) as error:
            raise UnusableSumError("a client has sent class sums that no examples can have") from error
        return AggregatedModel(model, memory.to_bytes(), head=memory.counts)

    def _remember(self, memory: HeadMemory, helper_sums: Sequence[Buffer]) -> HeadMemory:
        """Return the memory with the round's sums. Raise ImpossibleSumsError if their total is impossible."""
        total = ClassSums.read(self._integers(helper_sums) / UNIT, memory.shape)
        total.check(len(self.added) * self._config.max_own_examples, has_weights=weighs_labels(self._config))
        if total.gram is not None:
            # Users with many examples also send the Gram matrix of their features. Parts cannot hold such a matrix, so
            # the total is merged into the memory, and cannot be taken out later.
            return memory.with_total(total, self._state.round)
        return memory.with_parts(self._parts_of(total))

    def _parts_of(self, total: ClassSums) -> Parts:
        """Return the parts to store for this round. By default they have no sender, because only the total is known."""
        return parts_of(total, self._state.round)


class PlainHeadSum(HeadSum):
    """Checks each unmasked update, and stores it separately so that the operator can take it out."""

    @cached_property
    def _by_user(self) -> dict[str, Parts]:
        """The parts of each user's update, which ``add`` fills in."""
        return {}

    def add(self, pending: PendingUpdate, data: Buffer) -> None:
        """Add an update. Raise UpdateSizeError, or ImpossibleSumsError if it does not fit its number of examples."""
        self._check_size(data)
        update = pending.update
        head = self._started.head
        if head is None:
            raise ObjectMissingError("the start of the run does not describe its head")
        sums = ClassSums.read(np.frombuffer(data, "<i8") / UNIT, HeadShape(head.classes, head.features))
        sums.check(update.metrics.examples, has_weights=weighs_labels(self._config))
        super().add(pending, data)
        sender = self._config.population.sender_of(update.user, update.client)
        parts = parts_of(sums, self._state.round, sender)
        # If the operator has supplied trusted examples, the run defends itself against poisoning. That includes a cap
        # on the weight of each update.
        self._by_user[update.user] = with_limited_weight(parts) if head.trusted else parts

    def _parts_of(self, total: ClassSums) -> Parts:
        return np.concatenate([self._by_user[user] for user in sorted(self._by_user)])


class MaskedHeadSum(HeadSum, MaskedIntegerSum):
    """The sum under secure aggregation. The server sees only the total, so it cannot take a single visitor out."""

    @property
    def helper_sums(self) -> list[Ref] | None:
        """The helpers' sums of the masks, or None while one is missing.

        A round without users is a removal. It has no masks, and waits for no helper.
        """
        return super().helper_sums if self._plan.users else []
