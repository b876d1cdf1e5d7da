"""Present a run's classes to people: which are the most frequent, and under what names to show them."""

from __future__ import annotations

from collections.abc import Sequence

from fedbus.tools.analysis.report.content import ClassReport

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


def baseline_in_words(classes: Sequence[ClassReport], measure: str = "accuracy") -> str:
    """Return a sentence with the accuracy of always predicting the most frequent class.

    Return an empty string if the classes are about equally frequent, because the comparison is then of no use.
    """
    occurring = [report for report in classes if report.images]
    if not occurring:
        return ""
    most_common = max(occurring, key=lambda report: report.images)
    share = most_common.images / sum(report.images for report in occurring)
    # The cap of 1 lets a single class count as uneven too.
    if share < min(1.0, UNEVEN_RATIO / len(occurring)):
        return ""
    name = quoted_name(most_common.name)
    return f"For comparison: a model that always predicts {name} would have an {measure} of {share:.1%}."
