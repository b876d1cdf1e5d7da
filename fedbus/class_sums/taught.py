"""Define the update of a site whose photos a teacher labels, and solve the head from all such updates.

Means of groups blur rare classes, so the head adds the logits of three parts:

- **The teacher** keeps what the groups have lost, as far as the owners' labels leave its guesses standing.
- **A discriminant analysis** fits the classes to these photos, also without any label.
- **A ridge regression** of the groups' class shares separates classes that share groups, where the teacher fails.

The review's *trust* cannot weigh the teacher here, because it stays high if the teacher's mistakes are systematic.

``python -m benchmarks.labels.sites`` measures the result.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.algebra import applied, dot, inverse_factor, product, row_sums
from fedbus.agents.core.learning.class_sums import ClassSums, HeadShape, ImpossibleSumsError
from fedbus.agents.core.learning.integer_sums import UNIT, Floats
from fedbus.class_sums.discriminant import FOR_PROBABILITIES, solve_head
from fedbus.class_sums.groups import Group, sums_of_groups

if TYPE_CHECKING:
    from fedbus.agents.core.labels.caption_teacher import CaptionTeacher
    from fedbus.agents.core.labels.teaching import Lesson

LABELS_OF_A_REVIEW = 5
"""A site with fewer labels from a person is *unreviewed*."""
_UNREVIEWED_WEIGHT = 1 / 16
"""The weight of such a site's photos. It keeps the teacher's mistakes there from outvoting other owners' labels."""
_OF_TEACHER, _OF_DISCRIMINANT, _OF_REGRESSION = 0.7, 0.5, 5.5
"""The factors of the three parts. Together they give roughly calibrated probabilities."""
_PENALTY = 0.03
"""The penalty of the ridge regression, for features of length 1."""
_IN_PLACE_OF_DISCRIMINANT = 2.0
"""The regression's extra factor if there is a class for everything else. The discriminant analysis assumes that each
class has a centre, and such a class has none."""
_LOGIT_DECIMALS = 3
"""Rounding to this many decimals hides the differences between processors in ``interp``."""
_USUAL_LENGTH = 12.0
"""The length of SigLIP 2's features. It is used until sums give the real one, and changes only the probabilities,
not the predicted class."""


@dataclass(frozen=True)
class TaughtSums:
    """The sums of one site or of several. All values add up, so masks can hide them.

    Attributes:
        sums: the class sums of the groups' means, with their Gram matrix. Unreviewed sites count less in them.
        confirmed: for each class, the number of sites at which a person has given it to a photo.
        photos: the number of photos in the sums.
        kept: the weight of the photos whose class is still the teacher's best.
    """

    sums: ClassSums
    confirmed: Floats
    photos: int
    kept: float

    @staticmethod
    def size(shape: HeadShape) -> int:
        """Return the number of values in an update."""
        return shape.sums(with_gram=True) + shape.classes + 2

    @classmethod
    def of(cls, groups: Sequence[Group], lesson: Lesson) -> TaughtSums:
        """Return a site's update. It needs a group. The groups' indices are those of the lesson's photos."""
        weight = 1 if len(lesson.known) >= LABELS_OF_A_REVIEW else _UNREVIEWED_WEIGHT
        sums = sums_of_groups(groups, weight * lesson.weights(lesson.guesses))
        confirmed = ~np.isin(np.arange(lesson.scores.shape[1]), lesson.unconfirmed)
        grouped = np.concatenate([group.photos for group in groups])
        used = grouped[lesson.guesses[grouped] >= 0]
        unchanged = np.count_nonzero(lesson.guesses[used] == lesson.teaching.teacher[used].argmax(axis=1))
        kept = math.fsum(sums.counts) * unchanged / max(len(used), 1)
        return cls(sums, confirmed.astype(np.float64), len(used), kept)

    @classmethod
    def read(cls, integers: NDArray[np.int64], shape: HeadShape) -> TaughtSums:
        """Unpack what ``integers`` returns, or the total of several such arrays."""
        sums, confirmed, (photos, kept) = np.split(integers / UNIT, [shape.sums(with_gram=True), -2])
        return cls(ClassSums.read(sums, shape), confirmed, round(photos), float(kept))

    def integers(self) -> NDArray[np.int64]:
        """Return the values in fixed point, as an update has them."""
        further = np.rint(np.array([*self.confirmed, self.photos, self.kept]) * UNIT)
        return np.concatenate([self.sums.integers(), further.astype(np.int64)])

    def check(self, most_examples: int, sites: int = 1) -> None:
        """Raise ImpossibleSumsError unless these sums are possible for this many sites and at most this many photos."""
        self.sums.check(most_examples, has_weights=True)
        if not np.isin(self.confirmed, np.arange(sites + 1)).all():
            raise ImpossibleSumsError(f"the confirmations of the classes are not those of up to {sites} sites")
        # Rounding can take a little from the weights.
        fewest_weight = math.floor(self.photos * _UNREVIEWED_WEIGHT / 2)
        if not fewest_weight <= self.sums.examples <= self.photos <= most_examples:
            raise ImpossibleSumsError("the number of photos does not fit their weights")
        if not 0 <= self.kept <= self.sums.examples:
            raise ImpossibleSumsError("more photos keep the teacher's class than there are")

    @property
    def unconfirmed(self) -> tuple[int, ...]:
        """The classes that nobody has used as a label."""
        return tuple(np.flatnonzero(self.confirmed == 0).tolist())


def taught_head(total: TaughtSums | None, teacher: CaptionTeacher, classes: Sequence[str]) -> Floats:
    """Return the weights [classes, features] for the encoder's features. Without sums, the head is the teacher.

    The result has the same bits on every processor.

    Raises:
        SingularError: the Gram matrix does not belong to the sums.
    """
    if total is None or not total.sums.examples:
        return _teacher_head(teacher, classes, None) / _USUAL_LENGTH
    weight = math.fsum(total.sums.counts)
    # Only the sites' weights relative to each other matter, so each photo counts once on average.
    sums = _scaled(total.sums, total.photos / weight)
    standing = total.kept / weight
    # A teacher that is wrong about a quarter of the photos keeps less than half of its weight.
    reliance = standing * standing * standing
    regression = _regression(sums)
    head = _OF_TEACHER * reliance * _teacher_head(teacher, classes, sums) + _OF_REGRESSION * (1 - reliance) * regression
    if teacher.has_catch_all:
        head += _IN_PLACE_OF_DISCRIMINANT * reliance * regression
    else:
        head += _OF_DISCRIMINANT * solve_head(sums, total.photos, None, FOR_PROBABILITIES)
    # The three parts take features of length 1.
    return head * total.photos / sums.length


def _scaled(sums: ClassSums, factor: float) -> ClassSums:
    assert sums.gram is not None
    return replace(
        sums,
        counts=factor * sums.counts,
        by_class=factor * sums.by_class,
        length=factor * sums.length,
        gram=factor * sums.gram,
    )


def _regression(sums: ClassSums) -> Floats:
    """Return the weights that predict the classes' shares in a group from its mean."""
    assert sums.gram is not None
    factor = inverse_factor(sums.gram + _PENALTY * np.eye(len(sums.gram)))
    return product(product(sums.by_class, factor.T), factor)


def _teacher_head(teacher: CaptionTeacher, classes: Sequence[str], sums: ClassSums | None) -> Floats:
    """Return the teacher's logits as weights for features of length 1, without its bias."""
    rows = teacher.scale * teacher.captions.astype(np.float64)
    if teacher.has_catch_all:
        rows = np.vstack([rows, _everything_else(teacher, sums)])
    return rows[[teacher.classes.index(name) for name in classes]]


def _everything_else(teacher: CaptionTeacher, sums: ClassSums | None) -> Floats:
    """Return weights that stand in for the teacher's rule for "none of them", which is not linear."""
    broad = teacher.scale * teacher.broad_captions.astype(np.float64)
    if not len(broad):
        return np.zeros(teacher.width)
    if sums is None:
        # The broad caption that is most like the classes, such as "fruit" for apples and pears.
        nearest: Floats = broad[applied(broad, row_sums(teacher.captions.T.astype(np.float64))).argmax()]
        return nearest
    centre = row_sums(sums.by_class.T) / math.fsum(sums.counts)
    usual = np.interp(applied(broad, centre).max() + teacher.bias, *np.transpose(teacher.none_logits))
    # Every photo's product with this is about 1, so all get the logit of the average photo.
    constant = centre / (dot(centre, centre) or 1)
    return (round(float(usual), _LOGIT_DECIMALS) - teacher.bias) * constant
