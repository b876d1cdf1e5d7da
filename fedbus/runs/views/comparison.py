"""Compare a model that a labeller has taught with the results that need no training, and put that into words.

The *baseline* is the base model if it may only choose among the classes of the users' labels. A new head can only
guess, so it has none, and the labeller takes its place.

``browser_client/src/runs/comparison.ts`` does the same for the dashboard. ``tests/vectors/comparisons.json`` has the
expected results for both.
"""

from __future__ import annotations

from collections.abc import Mapping

from pydantic import Field

from fedbus.agents.core.learning.rivals import restricted_accuracy
from fedbus.agents.core.schemas.events import ModelEvaluated, RunStarted
from fedbus.agents.core.schemas.measures import ACCURACY
from fedbus.agents.core.views.chance import Verdict, shown_change, verdict_on
from fedbus.agents.core.views.contents import contents_of
from fedbus.bus.schemas.values import Frozen
from fedbus.runs.views.agreement import held_out_agreement
from fedbus.runs.views.run import RunView

WEAK_ACCURACY = 0.8
"""A labeller below this accuracy gets a warning. Correcting its labels then pays more than anything else."""
LITTLE_LEFT = 0.95
"""A model with this accuracy gets no advice on how to improve its labels."""
LARGE_GAP = 0.05
"""If two accuracies differ by at least this much, but not significantly, the summary says that this can be chance."""
ADVICE_ON_LABELS = (
    "correct labels on the review page, sort a few photos of each class into train/CLASS/, or try another labeller"
)
ADVICE_ON_OWN_CLASSES = (
    "describe what each class looks like in a CSV file with the columns name,description, correct labels on the review "
    "page, sort a few photos of each class into train/CLASS/, or try another labeller"
)


class Baseline(Frozen):
    """The base model, restricted to the classes of the users' labels."""

    classes: int = Field(description="number of these classes")
    accuracy: float = Field(description="on all test photos")


class Comparison(Frozen):
    """The accuracy of a trained model, beside the results that need no training, which cover all test photos."""

    images: int
    trained: float
    base: float | None = Field(description="null for a new head")
    baseline: float | None = Field(description="null for a new head, and in runs of earlier versions")
    labeller: float | None = Field(description="null without true classes")
    over_baseline: Verdict | None = Field(description="against the better of baseline and base model")
    over_labeller: Verdict | None
    is_by_person: bool = Field(default=False, description="whether a person has given most of the users' labels")

    @classmethod
    def of(
        cls,
        images: int,
        trained: float,
        *,
        base: float | None,
        baseline: float | None,
        labeller: float | None,
        is_by_person: bool = False,
    ) -> Comparison:
        """Judge which differences between these accuracies are clear."""
        over_baseline = None
        if base is not None and baseline is not None:
            over_baseline = verdict_on(ACCURACY, max(base, baseline), trained, images)
        return cls(
            images=images,
            trained=trained,
            base=base,
            baseline=baseline,
            labeller=labeller,
            over_baseline=over_baseline,
            over_labeller=None if labeller is None else verdict_on(ACCURACY, labeller, trained, images),
            is_by_person=is_by_person,
        )

    @property
    def has_new_head(self) -> bool:
        """Whether the base model can only guess."""
        return self.base is None

    @property
    def advice_on_labels(self) -> str:
        """What gives better labels. Only own classes can have descriptions."""
        return ADVICE_ON_OWN_CLASSES if self.has_new_head else ADVICE_ON_LABELS

    def points_from(self, other: float) -> str:
        """Return how far the trained model is from another accuracy, such as "3.1 points"."""
        return f"{100 * abs(shown_change(ACCURACY, other, self.trained)):.1f} points"


def baseline_of(view: RunView) -> Baseline | None:
    """Return the baseline of a run whose view has the details of round 0, once no further labels can come."""
    is_labelling = view.unlabelled_users > 0 and view.finished is None
    if view.labels is None or not view.base_ranked or view.has.untrained_base or is_labelling:
        return None
    classes = view.labels.by_class.keys()
    return Baseline(classes=len(classes), accuracy=restricted_accuracy(view.base_ranked, classes))


def are_most_by_person(by_class: Mapping[int, int], by_person: int) -> bool:
    """Return whether a person has given most of these labels. The labeller is then not what limits the model."""
    return 2 * by_person > sum(by_class.values())


def comparison_of(view: RunView) -> Comparison | None:
    """Return the comparison for the result of an ended run with a labeller."""
    result = view.result
    if view.started is None or view.finished is None or result is None:
        return None
    return compare_model(
        view.started,
        view.evaluations.get(result.round),
        baseline_of(view),
        is_independent=result.is_independent,
        is_by_person=view.labels is not None and are_most_by_person(view.labels.by_class, view.labels.by_person),
    )


def compare_model(
    started: RunStarted,
    evaluation: ModelEvaluated | None,
    baseline: Baseline | None = None,
    *,
    is_independent: bool = False,
    is_by_person: bool = False,
) -> Comparison | None:
    """Return the comparison for an evaluated model, or None unless a labeller has taught it classes."""
    has = contents_of(started)
    if not (has.labeller and has.classes) or evaluation is None or evaluation.round == 0:
        return None
    # An own evaluator may use other photos than those on which the labeller was measured.
    labeller = None if evaluation.evaluator else started.labeller_score
    held_out = held_out_agreement(evaluation, is_independent=is_independent)
    return Comparison.of(
        held_out.images,
        held_out.trained,
        base=None if has.untrained_base else held_out.base,
        baseline=baseline.accuracy if baseline else None,
        labeller=labeller.accuracy if labeller else None,
        is_by_person=is_by_person,
    )


def gains_in_words(comparison: Comparison) -> list[str]:
    """Return sentences on what training has added."""
    if comparison.has_new_head:
        return _gains_of_new_head(comparison)
    sentences = []
    if comparison.base is not None and comparison.baseline is not None:
        if comparison.baseline >= comparison.base:
            sentences.append(_added(comparison, comparison.over_baseline, comparison.baseline, "the baseline"))
        else:
            sentences.append("The baseline is below the base model, because it gives up all other classes.")
            sentences.append(_added(comparison, comparison.over_baseline, comparison.base, "the base model"))
    if comparison.labeller is None:
        return sentences
    if comparison.over_labeller == "unclear":
        return [*sentences, "The model does not differ clearly from the labeller."]
    side = "above" if comparison.over_labeller == "gain" else "below"
    return [*sentences, f"The model is {comparison.points_from(comparison.labeller)} {side} the labeller."]


def _gains_of_new_head(comparison: Comparison) -> list[str]:
    if comparison.labeller is None:
        return []
    sentences = [_added(comparison, comparison.over_labeller, comparison.labeller, "the labeller")]
    if comparison.over_labeller != "unclear":
        return sentences
    if abs(comparison.trained - comparison.labeller) >= LARGE_GAP:
        gap = comparison.points_from(comparison.labeller)
        sentences.append(f"With so few test photos, a gap of {gap} can be chance.")
    if comparison.trained >= LITTLE_LEFT:
        return sentences
    if comparison.is_by_person:
        sentences.append("A person has given most labels. To get further, add training photos.")
    elif not has_weak_labeller(comparison):
        sentences.append(
            f"The labeller may be the limit. To get further, add training photos, {comparison.advice_on_labels}."
        )
    return sentences


def _added(comparison: Comparison, verdict: Verdict | None, free: float, name: str) -> str:
    if verdict == "gain":
        return f"Training has added {comparison.points_from(free)} to {name}."
    if verdict == "loss":
        return f"Training has left the model {comparison.points_from(free)} below {name}."
    return f"Training has added nothing clear to {name}."


def has_weak_labeller(comparison: Comparison) -> bool:
    """Return whether the labeller is often wrong, and neither the model nor a person has made up for that."""
    if comparison.labeller is None or comparison.is_by_person:
        return False
    return max(comparison.labeller, comparison.trained) < WEAK_ACCURACY


def shortfall_of(comparison: Comparison | None) -> str:
    """Return what went badly in a completed run, as a clause to follow "but". It is empty for a success."""
    if comparison is None:
        return ""
    if has_weak_labeller(comparison):
        return "its labeller is often wrong"
    return "its model is below the labeller" if comparison.over_labeller == "loss" else ""
