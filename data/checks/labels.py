"""Find labels that are not what a model takes them for, which is one class or one exact number for each example."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator

import numpy as np

from fedbus.data.checks.advice import finding
from fedbus.data.checks.amounts import FEW_CLASSES, are_amounts
from fedbus.data.checks.survey import Survey
from fedbus.data.checks.survival import survival_finding
from fedbus.data.findings import Finding
from fedbus.data.tables.marks import is_value
from fedbus.data.tables.one_hot_labels import class_columns
from fedbus.data.wording import OTHER_DATA, listed, quoted

_SEPARATOR = re.compile(r" and |[^\w\s]+|[\s_]")
_BRACKETS_AND_QUOTES = re.compile(r"""[][(){}"']""")
_LIST_SIGNS = "|;,+"
"""Separators that seldom occur within the name of one class, so they need less evidence than a blank or a hyphen."""
_MAX_SEPARATORS = 5
"""Most separators that are tried. One that joins labels is among the most frequent."""
_MIN_COMBINED = 2
_COMBINED_ONE_IN = 5
"""For a separator outside `_LIST_SIGNS`, at least `_MIN_COMBINED` of the names that contain it, and one in
`_COMBINED_ONE_IN` of them, must consist of other class names. A single such name can be chance."""


def find_wrong_labels(survey: Survey) -> Iterator[Finding]:
    """Yield the finding of the first rule that applies, if any does."""
    rules = [_single_class, survival_finding, _amounts_as_classes]
    if not survey.is_continuous:
        rules += [_scores_as_classes, _several_labels, _one_column_for_each_class]
    for rule in rules:
        if found := rule(survey):
            yield found
            return


def _single_class(survey: Survey) -> Finding | None:
    """Find data on which any model is always right.

    Evidence: all examples have the same label. Data without labels do not count.
    Limits: a single example of another class hides the fault.
    """
    if len(survey.classes) != 1 or not survey.classes[0]:
        return None
    advice = "add examples of other classes"
    # Only a table has another column to choose.
    if survey.origin:
        advice += ", or choose another --label"
    return finding("labels", f"all examples have the label {quoted(survey.classes[0])}", advice)


def _amounts_as_classes(survey: Survey) -> Finding | None:
    """Find a table whose label was guessed to have classes, although its numbers look like amounts, such as ages."""
    if not survey.has_amounts:
        return None
    return finding("labels", _near_misses(survey), "if they are amounts, add", "--predict", "quantity")


def _scores_as_classes(survey: Survey) -> Finding | None:
    """Find texts or images that are labelled with scores. Only tables can have a regression target as their label.

    Evidence: the classes are many numbers, which have fractions or look like amounts.
    Limits: it misses short scales, and is wrong about codes with a point, such as the diagnosis 250.1.
    """
    classes = survey.classes
    # `_amounts_as_classes` covers the tables with a schema.
    if survey.schema or len(classes) <= FEW_CLASSES or not all(map(is_value, classes)):
        return None
    has_fractions = any("." in name for name in classes)
    if not (has_fractions or are_amounts(classes, np.bincount(survey.labels))):
        return None
    advice = f"if they are scores, divide them into a few classes, as in {OTHER_DATA}"
    return finding("labels", _near_misses(survey), advice)


def _near_misses(survey: Survey) -> str:
    return f"each of the {len(survey.classes):,} numbers in {survey.label} is a class, so a near miss counts as wrong"


def _several_labels(survey: Survey) -> Finding | None:
    """Find a multi-label task, in which each combination such as `cat|dog` has become a class.

    Evidence: class names consist of other class names, or of items that recur at both ends of lists.
    Limits: it misses labels without a separator. It is wrong about true mixed classes, such as `blue green`.
    """
    combined = _combinations(survey.classes)
    if not combined:
        return None
    evidence = (
        f"{len(combined):,} of {len(survey.classes):,} classes combine several labels, such as {quoted(combined[0])}, "
        "but in fedbus an example has one label"
    )
    return finding("labels", evidence, f"train for one label at a time, as in {OTHER_DATA}")


def _combinations(classes: list[str]) -> list[str]:
    """Return the classes that are lists of labels, the clearest example first."""
    bare_names = {name: _BRACKETS_AND_QUOTES.sub("", name).strip() for name in classes}
    labels = set(bare_names.values())
    separators = Counter(sign for text in labels for sign in _SEPARATOR.findall(text))
    for separator in sorted(separators, key=lambda sign: (-separators[sign], sign))[:_MAX_SEPARATORS]:
        lists = _split_names(bare_names, separator)
        # A name such as `cat|dog` is the best evidence if `cat` and `dog` are classes too.
        combined = [name for name, items in lists.items() if labels.issuperset(items)]
        if separator in _LIST_SIGNS:
            are_lists = bool(combined) or _have_item_at_both_ends(lists)
        else:
            are_lists = len(combined) >= max(_MIN_COMBINED, len(lists) / _COMBINED_ONE_IN)
        if are_lists:
            return sorted(lists, key=lambda name: (name not in combined, len(name), name))
    return []


def _split_names(bare_names: dict[str, str], separator: str) -> dict[str, list[str]]:
    """Return the items of each class that contains the separator. Numbers such as 1.2 and 1-2 are not lists."""
    lists = {}
    for name, text in bare_names.items():
        if separator not in text or (separator in ".-" and is_value(name)):
            continue
        lists[name] = [item.strip() for item in text.split(separator)]
    return lists


def _have_item_at_both_ends(lists: dict[str, list[str]]) -> bool:
    """Return whether an item begins one list and ends one. This shows labels even if none of them stands alone."""
    firsts = {items[0] for items in lists.values()}
    lasts = {items[-1] for items in lists.values()}
    return any(firsts & lasts)


def _one_column_for_each_class(survey: Survey) -> Finding | None:
    """Find a label that is one of several one-hot columns, so that the others give it away.

    Evidence: each row marks exactly one of three or more adjacent columns, among them the label.
    Limits: it misses columns that are not adjacent, and tables in which some row marks none.
    """
    # A one-hot column has two values. With `--column`, the person has chosen the inputs deliberately.
    if survey.origin is None or len(survey.classes) != 2 or survey.options.column:
        return None
    label = survey.label
    candidates = {label, *(column.name for column in survey.columns)}
    if survey.schema:
        # In a wide table, `survey.columns` has only some of the inputs, so add the rest.
        candidates.update(column.name for column in survey.schema.columns)
    names = [name for name in survey.origin.contents if name in candidates]
    if label not in names:
        return None
    columns = class_columns(survey.origin.contents, names, label)
    # If `--without` excludes one of the columns, the remaining ones no longer determine the label.
    if len(columns) <= 2 or not set(columns).isdisjoint(survey.options.without):
        return None
    evidence = f"{label} is one of {len(columns)} columns of which each example marks one ({listed(columns)})"
    return finding("labels", evidence, "make them the classes with", "--label", "+".join(columns))
