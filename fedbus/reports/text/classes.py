"""Present a run's classes to people: which are the most frequent, and under what names to show them."""

from __future__ import annotations

from collections.abc import Sequence

from fedbus.agents.core.learning.evaluation import EvaluationDetails
from fedbus.agents.core.views.best import REPORT_HALF
from fedbus.agents.core.views.result import RunResult

MAX_CLASSES = 24
"""Maximum number of classes in a drawn confusion matrix, which would be illegible with more."""
UNEVEN_RATIO = 1.2
"""Classes are uneven if the most frequent one has at least 1.2 times as many held-out examples as the average class."""
_BYTE_NAMES = {r"\x09": "tab", r"\x0a": "line feed", r"\x0d": "carriage return", r"\x20": "space"}
"""Names of invisible characters, which are classes of language models that predict bytes."""


def shown_name(name: str) -> str:
    """Return a short, visible name of a class.

    Classes of ImageNet have several names separated by commas, of which the first is used. The classes of some language
    models are bytes. Of these, spaces, tabs and line breaks are spelled out.
    """
    return _BYTE_NAMES.get(name) or name.split(",")[0] or name


def quoted_name(name: str) -> str:
    """Return ``shown_name`` for use in a sentence, in quotes if it has no letter, or a comma, colon or semicolon."""
    shown = shown_name(name)
    plain = any(map(str.isalpha, shown)) and not set(shown) & set(",;:")
    return shown if plain else f'"{shown}"'


def most_frequent(examples: Sequence[int]) -> list[int]:
    """Return the indices of the most frequent classes, at most ``MAX_CLASSES``, without classes that do not occur.

    ``examples`` has the number of held-out examples of each class.
    """
    occurring = [index for index, count in enumerate(examples) if count]
    largest_first = sorted(occurring, key=lambda index: -examples[index])
    return sorted(largest_first[:MAX_CLASSES])


def baseline_in_words(result: RunResult, details: EvaluationDetails) -> str:
    """Return a sentence with the accuracy of always predicting the most frequent class, on the result's examples.

    Return an empty string if the classes are about equally frequent, because the comparison is then of no use. It is
    also empty if the ``details`` of the result lack the sizes of the classes among these examples.
    """
    counts = details.report_counts if result.is_independent else details
    examples = counts.updated.examples if counts else []
    occurring = sum(count > 0 for count in examples)
    if not occurring:
        return ""
    share = max(examples) / sum(examples)
    # The cap of 1 lets a single class count as uneven too.
    if share < min(1.0, UNEVEN_RATIO / occurring):
        return ""
    name = quoted_name(details.classes[examples.index(max(examples))])
    where = f" on {REPORT_HALF}" if result.is_independent else ""
    return f"For comparison: a model that always predicts {name} would have an {result.measure} of {share:.1%}{where}."
