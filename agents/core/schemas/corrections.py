"""Describe the values of the setting ``corrections``: the shortcuts with which a ViT trains on misclassified images."""

from __future__ import annotations

from typing import Literal, NamedTuple

Corrections = Literal["exact", "fast", "fastest"]
NOT_PREDICTED = -1
"""Stands in an update's predictions for an example that the client has skipped, because it has no label."""


class Shortcuts(NamedTuple):
    """The work that clients may save.

    Attributes:
        thinning: the frozen layers see one in this many patches of an augmented copy. If that is more than 1, the image
            weighs as much as all its copies.
        joins_repetitions: the images that the model already predicts as labelled are repeated in a single step.
        skips_unlabelled: images without a label are not predicted, unless the run needs that.
    """

    thinning: int
    joins_repetitions: bool
    skips_unlabelled: bool


SHORTCUTS: dict[Corrections, Shortcuts] = {
    "exact": Shortcuts(thinning=1, joins_repetitions=False, skips_unlabelled=False),
    "fast": Shortcuts(thinning=2, joins_repetitions=True, skips_unlabelled=False),
    "fastest": Shortcuts(thinning=4, joins_repetitions=True, skips_unlabelled=True),
}
