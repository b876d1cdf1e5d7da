"""Solve for the next linear head of a frozen encoder from the class sums of a round.

*Class sums* are the counts and the summed features of a user's examples for each class. The run's *memory* is its
server state, and keeps the sums of all rounds. It stores them as separate *parts*, so that the operator can take a
round or a visitor out again. ``agents/core/heads`` has the formats and the solver.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import cached_property

import numpy as np

from fedbus.agents.core.fits.algebra import SingularError
from fedbus.agents.core.fits.interface import UNIT
from fedbus.agents.core.heads.gate import with_limited_weight
from fedbus.agents.core.heads.memory import HeadMemory
from fedbus.agents.core.heads.parts import Parts, parts_of
from fedbus.agents.core.learning.class_sums import ClassSums, HeadShape, ImpossibleSumsError
from fedbus.agents.core.learning.encodings import Buffer
from fedbus.agents.core.rounds.integer_sum import IntegerSum, MaskedIntegerSum
from fedbus.agents.core.rounds.server_update import AggregatedModel
from fedbus.agents.core.rounds.submissions import PendingUpdate
from fedbus.agents.core.rounds.unmasking import UnusableSumError
from fedbus.agents.core.schemas.real_users import MAX_WEIGHT
from fedbus.bus.errors import ObjectMissingError
from fedbus.bus.schemas.values import Ref


class HeadSum(IntegerSum):
    """The total of a round's class sums, which joins the run's memory as a whole."""

    def solve(self, parent: Buffer, before: Buffer | None, helper_sums: Sequence[Buffer]) -> AggregatedModel:
        """Return the next head and memory. Raise UnusableSumError if no examples can have the round's total."""
        if before is None:
            raise ObjectMissingError("the round has no earlier class sums")
        memory = HeadMemory.read(bytes(before))
        if self._plan.without:
            memory = memory.without(self._plan.without)
        try:
            if self.added:
                memory = self._remember(memory, helper_sums)
            model = memory.model(self._parameters)
        except (ImpossibleSumsError, SingularError) as error:
            raise UnusableSumError("a client has sent class sums that no examples can have") from error
        return AggregatedModel(model, np.frombuffer(memory.to_bytes(), "<f4"), head=memory.counts)

    def _remember(self, memory: HeadMemory, helper_sums: Sequence[Buffer]) -> HeadMemory:
        """Return the memory with the round's sums. Raise ImpossibleSumsError if no examples can have their total."""
        total = ClassSums.read(self._integers(helper_sums) / UNIT, memory.shape)
        most_of_a_user = self._config.images_per_user if self._config.visitors else MAX_WEIGHT
        total.check(len(self.added) * most_of_a_user)
        if total.gram is not None:
            return memory.with_total(total, self._state.round)
        return memory.with_parts(self._parts_of(total))

    def _parts_of(self, total: ClassSums) -> Parts:
        return parts_of(total, self._state.round)


class PlainHeadSum(HeadSum):
    """Checks each unmasked update, and stores it separately so that the operator can take it out."""

    @cached_property
    def _by_user(self) -> dict[str, Parts]:
        return {}

    def add(self, pending: PendingUpdate, data: Buffer) -> None:
        """Add an update. Raise UpdateSizeError or ImpossibleSumsError if its examples cannot have it."""
        self._check_size(data)
        update = pending.update
        head = self._started.head
        if head is None:
            raise ObjectMissingError("the start of the run does not describe its head")
        sums = ClassSums.read(np.frombuffer(data, "<i8") / UNIT, HeadShape(head.classes, head.features))
        sums.check(update.metrics.examples)
        super().add(pending, data)
        # Which client trains a named user depends on timing, and the server state must not.
        sender = update.client if self._config.visitors else update.user
        parts = parts_of(sums, self._state.round, sender)
        self._by_user[update.user] = with_limited_weight(parts) if head.trusted else parts

    def _parts_of(self, total: ClassSums) -> Parts:
        return np.concatenate([self._by_user[user] for user in sorted(self._by_user)])


class MaskedHeadSum(HeadSum, MaskedIntegerSum):
    """With masks, the server has only the total."""

    @property
    def helper_sums(self) -> list[Ref] | None:
        """The sums of the helpers' masks, as in any masked round. A round that only takes parts out has none."""
        return super().helper_sums if self._plan.users else []
