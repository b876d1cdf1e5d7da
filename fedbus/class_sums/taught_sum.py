"""Solve for the head of a run whose sites label their own photos, from the latest sums of each site."""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import dataclass

import numpy as np

from fedbus.agents.core.labels.caption_teacher import CaptionTeacher, InvalidTeacherError
from fedbus.agents.core.labels.teacher_file import read_teacher, teacher_bytes
from fedbus.agents.core.learning.algebra import SingularError
from fedbus.agents.core.learning.class_sums import HeadShape, ImpossibleSumsError
from fedbus.agents.core.learning.encodings import Buffer
from fedbus.agents.core.learning.threads import one_thread
from fedbus.agents.core.rounds.integer_sum import IntegerSum
from fedbus.agents.core.rounds.submissions import PendingUpdate
from fedbus.agents.core.rounds.unmasking import UnusableSumError
from fedbus.agents.core.schemas.class_sums import HeadCounts
from fedbus.bus.errors import ObjectCorruptError, ObjectMissingError
from fedbus.class_sums.head_sum import SolvedHead
from fedbus.class_sums.memory import as_parameters
from fedbus.class_sums.taught import TaughtSums, taught_head


@dataclass(frozen=True)
class TaughtState:
    """The server state of such a run: what a head needs besides the sums. It never changes."""

    classes: tuple[str, ...]
    teacher: CaptionTeacher

    @property
    def shape(self) -> HeadShape:
        """The shape of the head."""
        return HeadShape(len(self.classes), self.teacher.width)

    def to_bytes(self) -> bytes:
        """Return a line of JSON with the classes in the order of the head's rows, and then the teacher."""
        return json.dumps(self.classes).encode() + b"\n" + teacher_bytes(self.teacher)

    @classmethod
    def read(cls, data: bytes) -> TaughtState:
        """Return the state that ``to_bytes`` has written. Raise ObjectCorruptError for other bytes."""
        classes, _, teacher = data.partition(b"\n")
        try:
            state = cls(tuple(json.loads(classes)), read_teacher(teacher))
            state.teacher.check_fit(state.classes, state.teacher.width)
        except (InvalidTeacherError, TypeError, ValueError) as error:
            raise ObjectCorruptError(f"the server state has no teacher: {error}") from None
        return state


class TaughtSum(IntegerSum):
    """Adds up a round's updates, and those that still stand from earlier rounds.

    Each plain update is checked. Under secure aggregation, only the total can be, and it replaces the earlier total.
    """

    def add(self, pending: PendingUpdate, data: Buffer) -> None:
        """Add an update. Raise UpdateSizeError, or ImpossibleSumsError if it does not fit its number of photos."""
        if not self._is_masked:
            self._check(data, pending.update.metrics.examples)
        super().add(pending, data)

    @one_thread()
    def _check(self, data: Buffer, photos: int) -> None:
        self._check_size(data)
        head = self._started.head
        if head is None:
            raise ObjectMissingError("the start of the run does not describe its head")
        integers = np.frombuffer(data, "<i8")
        TaughtSums.read(integers, HeadShape(head.classes, head.features)).check(photos)
        # One site must not make the total overflow, which would stop all others.
        largest = np.iinfo(np.int64).max // self._config.users
        if integers.min() < -largest or integers.max() > largest:
            raise ImpossibleSumsError("a sum is too large to be added to those of the other sites")

    @one_thread()
    def solve(self, parent: Buffer, before: Buffer | None, helper_sums: Sequence[Buffer]) -> SolvedHead:
        """Return the next head. Raise UnusableSumError for an impossible total."""
        if before is None:
            raise ObjectMissingError("the round has no teacher")
        state = TaughtState.read(bytes(before))
        sites = tuple(sorted({*self._state.counted, *self._state.standing}))
        total = TaughtSums.read(self.integers(helper_sums), state.shape)
        try:
            if self._is_masked:
                total.check(len(sites) * self._config.max_own_examples, len(sites))
            head = taught_head(total if sites else None, state.teacher, state.classes)
        except (ImpossibleSumsError, SingularError) as error:
            raise UnusableSumError("a site has sent class sums that no photos can have") from error
        model = as_parameters(head, self._parameters)
        if not np.isfinite(model).all():
            raise UnusableSumError("the sums of the sites give a head that is not finite")
        counts = HeadCounts(
            answers=total.photos,
            trusted=0,
            doubted=0,
            first_removable=self._state.round + 1,
            sites=sites,
            unconfirmed=total.unconfirmed,
        )
        return SolvedHead(model, bytes(before), counts=counts)
