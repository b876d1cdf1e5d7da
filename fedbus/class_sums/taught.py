"""The update of a site whose photos a teacher labels, and the head that follows from all such updates."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.class_sums import ClassSums, HeadShape, ImpossibleSumsError
from fedbus.agents.core.learning.integer_sums import UNIT, Floats
from fedbus.class_sums.discriminant import FOR_PROBABILITIES, solve_head
from fedbus.class_sums.groups import Group, sums_of_groups

if TYPE_CHECKING:
    from fedbus.agents.core.labels.caption_teacher import CaptionTeacher
    from fedbus.agents.core.labels.teaching import Lesson


@dataclass(frozen=True)
class TaughtSums:
    """The sums of one site or of several. All values add up, so masks can hide them.

    Attributes:
        sums: those of the groups' means, with their Gram matrix.
        confirmed: for each class, the number of sites at which a person has given it to a photo.
    """

    sums: ClassSums
    confirmed: Floats

    @staticmethod
    def size(shape: HeadShape) -> int:
        """Return the number of values in an update."""
        return shape.sums(with_gram=True) + shape.classes

    @classmethod
    def of(cls, groups: Sequence[Group], lesson: Lesson) -> TaughtSums:
        """Return a site's update. It needs a group. The groups' indices are those of the lesson's photos."""
        confirmed = ~np.isin(np.arange(lesson.scores.shape[1]), lesson.unconfirmed)
        return cls(sums_of_groups(groups, lesson.weights(lesson.guesses)), confirmed.astype(np.float64))

    @classmethod
    def read(cls, integers: NDArray[np.int64], shape: HeadShape) -> TaughtSums:
        """Unpack what ``integers`` returns, or the total of several such arrays."""
        sums, confirmed = np.split(integers / UNIT, [shape.sums(with_gram=True)])
        return cls(ClassSums.read(sums, shape), confirmed)

    def integers(self) -> NDArray[np.int64]:
        """Return the values in fixed point, as an update has them."""
        return np.concatenate([self.sums.integers(), np.rint(self.confirmed * UNIT).astype(np.int64)])

    def check(self, most_examples: int, sites: int = 1) -> None:
        """Raise ImpossibleSumsError unless so many sites with up to so many photos in all can have these sums."""
        self.sums.check(most_examples, has_weights=True)
        if not np.isin(self.confirmed, np.arange(sites + 1)).all():
            raise ImpossibleSumsError(f"the confirmations of the classes are not those of up to {sites} sites")

    @property
    def unconfirmed(self) -> tuple[int, ...]:
        """The classes that nobody has given to a photo."""
        return tuple(np.flatnonzero(self.confirmed == 0).tolist())


def taught_head(total: TaughtSums | None, teacher: CaptionTeacher, classes: Sequence[str]) -> Floats:
    """Return the weights [classes, features] for the encoder's features. Without sums, the head is the teacher.

    The result has the same bits on every processor.

    Raises:
        SingularError: the Gram matrix does not belong to the sums.
    """
    if total is None or not total.sums.examples:
        head = np.zeros((len(classes), teacher.captions.shape[1]))
        head[[classes.index(name) for name in teacher.classes[: len(teacher.captions)]]] = teacher.captions
        return head * teacher.scale
    sums = total.sums
    return solve_head(sums, sums.examples, None, FOR_PROBABILITIES) * float(sums.counts.sum()) / sums.length
