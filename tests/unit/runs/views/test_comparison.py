"""A model that a labeller has taught stands beside the results that need no training, and its limit is named."""

from __future__ import annotations

import numpy as np
import pytest

from fedbus.agents.core.learning import rivals
from fedbus.agents.core.learning.rivals import ranked_of, restricted_accuracy
from fedbus.agents.core.learning.scores import predicted_classes
from fedbus.agents.core.schemas.run_config import SIGLIP
from fedbus.reports.content import LabelsReport
from fedbus.reports.text.agreement import labels_in_a_line
from fedbus.runs.views.comparison import gains_in_words, shortfall_of
from fedbus.runs.views.label_doubts import label_doubts
from tests.vectors.comparisons import CASES


@pytest.mark.parametrize("allowed", [[0, 1, 2, 3, 4, 5], [1, 4, 5], [2]])
def test_rivals_give_the_accuracy_of_restricted_logits_also_with_ties(allowed: list[int]) -> None:
    random = np.random.default_rng(0)
    logits = random.integers(0, 4, (200, 6)).astype(np.float32)
    logits[::7, 4] = np.nan
    labels = random.integers(0, 6, 200)
    predicted = np.array(allowed)[predicted_classes(logits[:, allowed])]
    assert restricted_accuracy(ranked_of(logits, labels), set(allowed)) == np.mean(predicted == labels)


@pytest.mark.parametrize(("limit", "kept"), [(4, 2), (3, 0)])
def test_too_many_rivals_are_not_kept(monkeypatch: pytest.MonkeyPatch, limit: int, kept: int) -> None:
    monkeypatch.setattr(rivals, "MAX_RIVALS", limit)
    assert len(ranked_of(np.zeros((2, 3), np.float32), np.array([2, 2]))) == kept


@pytest.mark.parametrize(
    ("case", "said"),
    [
        ("restricting earns all", "nothing clear to the baseline"),
        ("training earns more", "added 10.0 points to the baseline"),
        ("training loses", "17.6 points below the baseline"),
        ("restricting loses", "nothing clear to the base model"),
        ("weak labeller overcome", "added 30.0 points to the labeller"),
        ("matches its labeller", "labeller may be the limit"),
        ("weak labeller replaced", "a gap of 13.3 points can be chance. A person has given most"),
    ],
)
def test_training_is_compared_with_the_best_free_result(case: str, said: str) -> None:
    comparison, _ = CASES[case]
    assert said in " ".join(gains_in_words(comparison))


@pytest.mark.parametrize(
    ("case", "evidence", "is_poor"),
    [
        ("weak labeller", ["49.3%", "rose has 73.3%"], True),
        ("weak labeller on the test split", ["constant guess for 33.3%", "rose has 73.3%"], True),
        ("weak labeller passed", ["beats a weak labeller"], True),
        ("renamed class", ["no test photo has the class lily"], False),
        ("weak backbone", [SIGLIP], True),
        ("scarce classes", ["kind 4 and 1 more", "kind 6 (4);"], False),
        ("restricting earns all", [], False),
        ("weak labeller overcome", [], False),
        ("weak labeller replaced", [], False),
        ("nothing left", [], False),
    ],
)
def test_each_limit_gets_a_warning_with_its_evidence(case: str, evidence: list[str], is_poor: bool) -> None:
    comparison, classes = CASES[case]
    doubts = label_doubts(comparison, classes)
    assert all(text in doubt for text, doubt in zip(evidence, doubts, strict=True))
    assert bool(shortfall_of(comparison)) == is_poor


def test_the_labels_of_a_thousand_classes_fit_into_a_line_with_both_extremes() -> None:
    by_class = {f"c{count}": count for count in range(1_000)}
    usage = {"prompt_tokens": 0, "completion_tokens": 0}
    labels = LabelsReport(provider="model", model=None, images=1, dropped={}, by_class=by_class, by_person=15, **usage)
    line = labels_in_a_line(labels)
    assert len(line) < 200
    assert all(part in line for part in ("15 by a person", "c999 999", "988 more", "c0 0"))
