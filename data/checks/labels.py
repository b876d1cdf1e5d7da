"""Find labels that are not one class each: combinations, one column for each class, censored times, and amounts."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator

import numpy as np

from fedbus.data.checks.survey import Survey, are_amounts, finding, words_of
from fedbus.data.findings import Finding
from fedbus.data.tables.marks import is_value
from fedbus.data.tables.recoding import class_columns
from fedbus.data.wording import OTHER_DATA, listed, quoted

_SEPARATOR = re.compile(r" and |[^\w\s]+|[\s_]")
_DURATION = re.compile(r"t\d?|stop|.*(time|\b(durations?|surv\w*|follow ?up|tenure|lenfol|days|weeks?|months))\b.*")
_EVENT = re.compile(
    r"e|d\d?|os|(\w* )?(f|fu)?stat(us)?|.*\b(events?|cens|censor\w*|dea(d|th)|died|observed|delta|relapsed?)\b.*"
)


def find_wrong_labels(survey: Survey) -> Iterator[Finding]:
    """Find at most one reason why the labels are not what a model takes them for."""
    classes, label, origin = survey.classes, survey.label, survey.origin
    numbers = f"each of the {len(classes):,} numbers in {label} is a class, so a near miss counts as wrong"
    if len(classes) == 1 and classes[0]:
        advice = "add examples of other classes" + (", or choose another --label" if origin else "")
        yield finding("labels", f"all examples have the label {quoted(classes[0])}", advice)
    elif censored := _censoring(survey):
        yield censored
    elif survey.has_amounts:
        yield finding("labels", numbers, "if they are amounts, add", "--predict", "quantity")
    elif survey.is_quantity:
        return
    elif not survey.schema and len(classes) > 10 and all(map(is_value, classes)) and _are_scores(survey):
        yield finding("labels", numbers, f"if they are scores, divide them into a few classes, as in {OTHER_DATA}")
    elif combined := _combinations(classes):
        yield finding(
            "labels",
            f"{len(combined):,} of {len(classes):,} classes combine several labels, such as {quoted(combined[0])}, but "
            "in fedbus an example has one label",
            f"train for one label at a time, as in {OTHER_DATA}",
        )
    elif origin and len(classes) == 2:
        known = {label, *(column.name for column in survey.columns)}
        # The survey has only some columns of a long series.
        known |= {column.name for column in survey.schema.columns} if survey.schema else set()
        names = [name for name in origin.contents if name in known]
        columns = class_columns(origin.contents, names, label) if label in names else []
        if len(columns) > 2 and {*columns}.isdisjoint(survey.options.without) and not survey.options.column:
            evidence = f"{label} is one of {len(columns)} columns of which each example marks one ({listed(columns)})"
            yield finding("labels", evidence, "make them the classes with", "--label", "+".join(columns))


def _are_scores(survey: Survey) -> bool:
    """Return whether the numbers that label texts or images have fractions, or look like amounts."""
    return any("." in name for name in survey.classes) or are_amounts(survey.classes, np.bincount(survey.labels))


def _combinations(classes: list[str]) -> list[str]:
    """Return the classes that list other classes, with any separator."""
    names = {name: re.sub(r"""[][(){}"']""", "", name).strip() for name in classes}
    single = set(names.values())
    separators = Counter(sign for text in single for sign in _SEPARATOR.findall(text))
    for separator in sorted(separators, key=lambda sign: (-separators[sign], sign))[:5]:
        lists = {
            name: [it.strip() for it in text.split(separator)] for name, text in names.items() if separator in text
        }
        lists = {name: items for name, items in lists.items() if not (separator in ".-" and is_value(name))}
        combined = [name for name, items in lists.items() if single.issuperset(items)]
        # If no label stands alone, some stand first in one list and last in another.
        moving = {items[0] for items in lists.values()} & {items[-1] for items in lists.values()}
        if len(combined) >= max(2, len(lists) / 5) or (separator in "|;,+" and (combined or moving - {""})):
            return sorted(lists, key=lambda name: (name not in combined, len(name), name))
    return []


def _censoring(survey: Survey) -> Finding | None:
    """Find a time until an event beside a column that tells whether the event was seen. Either may be the label."""
    label, origin = survey.label, survey.origin
    if origin is None or not origin.label or (survey.schema and survey.schema.event):
        return None
    if _DURATION.fullmatch(words_of(label)) and len(survey.classes) > 5 and origin.contents[label].kind == "number":
        times = origin.contents[label].numbers[origin.rows].ravel()
        for column in (it for it in survey.columns if 2 <= it.distinct <= 3):
            # A study that ends on one day gives the same time to all who had no event.
            flags, ended = column.values[: len(times)], times == times.max()
            is_cut = ended.mean() > 0.1 and any(np.mean((flags == it) == ended) > 0.97 for it in column.tally[0])
            if is_cut or _EVENT.fullmatch(words_of(column.name)):
                evidence = f"{label} seems to be a survival time, of which {column.name} tells whether it is censored"
                advice = f"a regression does not learn censored times; for Cox's model and other ways, see {OTHER_DATA}"
                return finding("survival", evidence, advice)
    elif _EVENT.fullmatch(words_of(label)) and len(survey.classes) <= 3:
        for column in survey.inputs:
            if _DURATION.fullmatch(words_of(column.name)) and column.distinct > 5 and not column.is_date:
                evidence = f"{column.name} seems to be the survival time until {label}, which is known only afterwards"
                advice = f"for censored times, see {OTHER_DATA}, or add"
                return finding("survival", evidence, advice, "--without", column.name)
    return None
