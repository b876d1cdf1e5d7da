"""Results of runs with a labeller, and the sentences that terminal and dashboard have for them."""

from __future__ import annotations

from typing import Any

from fedbus.agents.core.learning.rivals import Ranked, restricted_accuracy
from fedbus.runs.views.comparison import Comparison, gains_in_words, shortfall_of
from fedbus.runs.views.label_doubts import ClassCount, label_doubts

EVEN = [ClassCount("rose", 210, 200), ClassCount("tulip", 190, 200)]
LOPSIDED = [ClassCount("rose", 85, 25), ClassCount("tulip", 24, 25), ClassCount("lily", 7, 25)]
SCARCE = [ClassCount(f"kind {number}", labels, 50) for number, labels in enumerate([0, 0, 0, 0, 0, 0, 4, 5])]


def known_head(trained: float, *, baseline: float | None, labeller: float | None = 0.896) -> Comparison:
    """Return the comparison for a pretrained head with 71.7 %."""
    return Comparison.of(473, trained, base=0.717, baseline=baseline, labeller=labeller)


def new_head(trained: float, labeller: float | None, images: int = 400, *, is_by_person: bool = False) -> Comparison:
    """Return the comparison for own classes."""
    return Comparison.of(images, trained, base=None, baseline=None, labeller=labeller, is_by_person=is_by_person)


CASES: dict[str, tuple[Comparison, list[ClassCount]]] = {
    "restricting earns all": (known_head(0.937, baseline=0.926), SCARCE),
    "training earns more": (known_head(0.9, baseline=0.8), []),
    "training loses": (known_head(0.75, baseline=0.926), []),
    "restricting loses": (known_head(0.73, baseline=0.5, labeller=None), []),
    "earlier version": (known_head(0.937, baseline=None), []),
    "weak labeller": (new_head(39 / 75, 37 / 75, images=75), LOPSIDED),
    "weak labeller on the test split": (new_head(20 / 38, 37 / 75, images=38), LOPSIDED),
    "weak labeller without details": (new_head(0.3, 0.5), []),
    "weak labeller passed": (new_head(0.7, 0.5), EVEN),
    "weak labeller replaced": (new_head(30 / 60, 38 / 60, images=60, is_by_person=True), []),
    "renamed class": (new_head(0.97, 0.96), [*EVEN, ClassCount("lily", 200, 0)]),
    "lopsided beside an untested class": (new_head(0.97, 0.96, images=75), [*LOPSIDED, ClassCount("iris", 40, 0)]),
    "weak labeller overcome": (new_head(0.8, 0.5), EVEN),
    "matches its labeller": (new_head(0.88, 0.89), EVEN),
    "nothing left": (new_head(0.97, 0.98), EVEN),
    "weak backbone": (new_head(0.9, 0.99), EVEN),
    "scarce classes": (new_head(0.9, None), SCARCE),
}


def comparison_cases() -> dict[str, Any]:
    """Return the sentences for each case, and the baselines of a few photos."""
    sentences = [
        {
            "name": name,
            "comparison": comparison.model_dump(),
            "classes": [count._asdict() for count in classes],
            "gains": gains_in_words(comparison),
            "doubts": list(label_doubts(comparison, classes)),
            "shortfall": shortfall_of(comparison),
        }
        for name, (comparison, classes) in CASES.items()
    ]
    ranked = [Ranked(label=0, rivals=()), Ranked(label=1, rivals=(2,)), Ranked(label=1, rivals=(0, 3))]
    baselines = [
        {"labels": labels, "accuracy": restricted_accuracy(ranked, set(labels))} for labels in ([1], [0, 1], [1, 2], [])
    ]
    return {"sentences": sentences, "ranked": [photo.model_dump() for photo in ranked], "baselines": baselines}
