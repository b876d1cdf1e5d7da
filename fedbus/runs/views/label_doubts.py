"""Say what holds back a model that a labeller has taught, and what helps.

``browser_client/src/dashboard/run/label_doubts.ts`` does the same for the dashboard.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from fedbus.agents.core.schemas.measures import ACCURACY
from fedbus.agents.core.schemas.run_config import SIGLIP
from fedbus.agents.core.views.chance import verdict_on
from fedbus.data.wording import some_of
from fedbus.runs.views.comparison import Comparison, has_weak_labeller

FEW_LABELS = 5
"""With fewer labels, the mean of a class's features is mostly noise."""
LOPSIDED_SHARE = 0.2
"""Labels are lopsided if at least this share of them clearly exceeds what the held-out photos suggest."""
NAMED_CLASSES = 5
ADVICE_ON_BACKBONE = f"add photos or correct some labels; if you chose a small --model, try {SIGLIP}"


class ClassCount(NamedTuple):
    """A class, with its numbers of labels among the users' photos and of held-out photos."""

    name: str
    labels: int
    held_out: int


def label_doubts(comparison: Comparison, classes: Sequence[ClassCount]) -> tuple[str, ...]:
    """Return sentences on the limits of a trained model. ``classes`` is empty if the counts are unknown."""
    doubts = [*_limits(comparison, classes)]
    # A head that knows its classes keeps those without labels, and the users may well have only a few of them.
    if comparison.has_new_head:
        doubts += _scarce_classes(classes)
        if comparison.labeller is not None:
            doubts += _untested_classes(classes)
            doubts += _lopsided_labels(classes)
    return tuple(doubts)


def _limits(comparison: Comparison, classes: Sequence[ClassCount]) -> Iterator[str]:
    if comparison.labeller is None:
        return
    if has_weak_labeller(comparison):
        evidence = f"labels are right for only {ACCURACY.text(comparison.labeller)} of the test photos"
        if classes:
            # Like the labeller's accuracy, the counts cover all test photos. ``comparison.images`` can be half of them.
            held_out = [count.held_out for count in classes]
            guess = max(held_out) / sum(held_out)
            evidence += f", and a constant guess for {ACCURACY.text(guess)}"
        if comparison.over_labeller == "gain":
            yield f"the model beats a weak labeller, whose {evidence}; to get further, {comparison.advice_on_labels}"
        else:
            yield f"the labeller limits the model: its {evidence}; {comparison.advice_on_labels}"
    if comparison.over_labeller == "loss":
        advice = ADVICE_ON_BACKBONE if comparison.has_new_head else "try more photos or rounds"
        yield f"the model is {comparison.points_from(comparison.labeller)} below the labeller; {advice}"


def _scarce_classes(classes: Sequence[ClassCount]) -> Iterator[str]:
    advice = "add such photos, or describe the classes"
    unused = [count.name for count in classes if count.labels == 0]
    if unused:
        yield f"no user's photo has the label {some_of(unused, NAMED_CLASSES)}; {advice}"
    rare = [f"{count.name} ({count.labels})" for count in classes if 0 < count.labels < FEW_LABELS]
    if rare:
        yield f"fewer than {FEW_LABELS} photos have the label {some_of(rare, NAMED_CLASSES)}; {advice}"


def _untested_classes(classes: Sequence[ClassCount]) -> Iterator[str]:
    labelled = [count for count in classes if count.labels > 0]
    untested = [count.name for count in labelled if count.held_out == 0]
    if untested:
        names = some_of(untested, NAMED_CLASSES)
        yield f"no test photo has the class {names}; add a folder with that name to the test photos"


def _lopsided_labels(all_classes: Sequence[ClassCount]) -> Iterator[str]:
    classes = [count for count in all_classes if count.held_out]
    labels = sum(count.labels for count in classes)
    held_out = sum(count.held_out for count in classes)
    if not (labels and held_out):
        return

    def excess(count: ClassCount) -> float:
        return count.labels / labels - count.held_out / held_out

    def is_too_frequent(count: ClassCount) -> bool:
        return verdict_on(ACCURACY, count.held_out / held_out, count.labels / labels, min(labels, held_out)) == "gain"

    if sum(excess(count) for count in classes if is_too_frequent(count)) < LOPSIDED_SHARE:
        return
    most = max(classes, key=excess)
    counted = "them" if labels == sum(count.labels for count in all_classes) else "those for the tested classes"
    yield (
        f"the labels are lopsided: {most.name} has {ACCURACY.text(most.labels / labels)} of {counted}, but "
        f"{ACCURACY.text(most.held_out / held_out)} of the test photos; check that class on the review page"
    )
