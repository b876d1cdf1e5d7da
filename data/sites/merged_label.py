"""Merge the sites' summaries of the label column into the label of their common schema.

Sites, such as hospitals, keep their rows and send only summaries. `merging.py` calls this for `fedbus site schema`.
`columns` is always one column's summary by the name of the site. In a summary, `sums[0]` has the count, sum and sum of
squares of the column's numbers, and `frequent` counts each value that has at least the site's `--min-count` rows.

A label has classes, or is a number to estimate, a *quantity*. A disagreement that would spoil training raises an error,
and lesser ones are passed to `conflict` as sentences.
"""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from statistics import mode
from typing import NamedTuple

import numpy as np

from fedbus.bus.schemas.values import MAX_CLASS_NAME, MAX_CLASSES
from fedbus.data.class_names import lookup_key, sorted_names
from fedbus.data.errors import PreparationError
from fedbus.data.sites.summary import ColumnSummary
from fedbus.data.sites.sums import ANSWERS, BySite, by_value, difference, moments, sites_by_value
from fedbus.data.sites.units import in_usual_unit
from fedbus.data.tables.levels import MAX_LEVELS, levels_of
from fedbus.data.tables.marks import YES
from fedbus.data.tables.schema import SPREAD, ClassLabel, QuantityLabel
from fedbus.data.wording import Note, count_of, listed, quoted

REPAIR = (
    'a site stops fedbus site join and starts it again with, say, --map "Alter=age" for a column or '
    '--map "disease:1=yes" for a value; or it corrects its file, and then offers a new summary by itself; then run '
    "fedbus site schema again"
)
"""What sites and coordinator do about a conflict."""
_LEVEL_REACH = 20
"""Deviations between the mean of a quantity and its outermost levels. Sites send no extremes, so it is generous."""


class _Group(NamedTuple):
    """Sites that are connected by common classes, and all their classes."""

    sites: set[str]
    classes: set[str]


def merge_label(name: str, columns: BySite, conflict: Note) -> ClassLabel | QuantityLabel:
    """Return the label of the schema. Raise PreparationError if the sites have none that they could train together."""
    filled = {site: column for site, column in columns.items() if _has_values(column)}
    numbers = {site: column for site, column in filled.items() if _has_numbers(column)}
    # `moments` pools the sites' sums into a mean and a standard deviation.
    _, deviation = moments(column.sums[0] for column in numbers.values())
    # A site lists the frequent values of a column only if they may be classes. So a label is a quantity if its numbers
    # vary, and some site has sent no such list.
    is_quantity = deviation > 0 and any(column.frequent is None for column in numbers.values())
    # This describes different types or units, and is empty if the sites agree.
    differing = difference(filled)
    if is_quantity:
        if differing:
            raise _disagreement(f"the label {name} has {differing}")
        return _quantity(name, numbers, conflict)
    # Find the sites that list each class. Spellings with the same key count as one class.
    sites_by_class = sites_by_value(columns, _class_key)
    if _has_other_spellings(filled, sites_by_class):
        spellings = {site: "/".join(sorted(column.frequent or ())[:5]) for site, column in filled.items()}
        raise _disagreement(f"the sites write the label {name} in different ways: {by_value(spellings)}")
    if differing:
        conflict(f"the label {name} has {differing}")
    if not 2 <= len(sites_by_class) <= MAX_CLASSES:
        raise PreparationError(
            f"the sites name {len(sites_by_class):,} of the classes in {name}, and a model needs 2 to {MAX_CLASSES:,}",
            hint="choose another --label; a site names no ids, and only classes with at least --min-count examples. If "
            "noise hides them, name them with --classes",
        )
    _report_classes(columns, sites_by_class, conflict)
    return ClassLabel(name=name, classes=sorted_names(sites_by_class))


def label_with_classes(name: str, classes: Sequence[str], columns: BySite, conflict: Note) -> ClassLabel:
    """Return a label with the classes that the coordinator has named, and report those that only the sites name."""
    are_valid = all(0 < len(word) <= MAX_CLASS_NAME for word in classes)
    are_distinct = len(set(classes)) == len(classes)
    if not (are_valid and are_distinct and 2 <= len(classes) <= MAX_CLASSES):
        raise PreparationError(
            f"--classes takes 2 to {MAX_CLASSES:,} different names of up to {MAX_CLASS_NAME} characters",
            hint="write them with commas between them, as in --classes no,yes",
        )
    class_keys = set(map(lookup_key, classes))
    others = [word for word in sites_by_value(columns, lookup_key) if lookup_key(word) not in class_keys]
    if others:
        conflict(f"--classes lacks {listed(map(quoted, others))}, which the summaries name")
    return ClassLabel(name=name, classes=tuple(classes))


def merge_times(name: str, columns: BySite, event: str, conflict: Note) -> QuantityLabel:
    """Return the label of survival times. Raise PreparationError unless the sites have numbers that can be times.

    `event` names the column that says whether each time ended in the event or was censored.
    """
    filled = {site: column for site, column in columns.items() if _has_values(column)}
    if differing := difference(filled):
        raise _disagreement(f"the time {name} has {differing}")
    numbers = {site: column for site, column in columns.items() if _has_numbers(column)}
    mean, deviation = moments(column.sums[0] for column in numbers.values())
    if mean <= 0 or not deviation:
        raise PreparationError(
            f"the time {name} has {'negative numbers' if mean < 0 else 'no numbers that differ'}",
            hint="name a --label with the time from the start of follow-up to the event or to its end, such as days",
        )
    label = _quantity(name, numbers, conflict)
    # Cox's model takes the exact times and does not round them. Two levels keep the schema short, which people edit.
    return label.model_copy(update={"event": event, "levels": levels_of(np.array([0, label.high]))})


def check_events(name: str, columns: BySite, sites: Sequence[str], conflict: Note) -> None:
    """Raise PreparationError unless the event column of a survival label has only yes and no, and yes at some site."""
    hint = f"write 1 or yes for an event, and 0 or no for a censored row; {REPAIR}"
    sites_with_events = []
    for site, column in columns.items():
        words = {word.lower() for word in column.frequent or ()}
        # `ANSWERS` are all spellings of yes and no, including 1 and 0.
        if column.frequent is None or not words <= ANSWERS:
            values = listed(map(quoted, sorted(column.frequent or ()))) or "many values"
            raise PreparationError(f"the event {name} has {values} at {site}", hint=hint)
        if words & (YES | {"1"}):
            sites_with_events.append(site)
    if not sites_with_events:
        raise PreparationError(f"there are no events in {name}, or fewer than --min-count at each site", hint=hint)
    lacking = [site for site in sites if site not in sites_with_events]
    if lacking:
        conflict(f"the event {name} is missing or rare at {listed(lacking)}; a site needs --min-count events")


def _has_values(column: ColumnSummary) -> bool:
    return bool(column.sums or column.frequent)


def _has_numbers(column: ColumnSummary) -> bool:
    return column.type == "number" and bool(column.sums)


def _class_key(word: str) -> str:
    """Return a class name without differences in case and blanks. A single letter stays, as a and A may differ."""
    return lookup_key(word) if len(word) > 1 else word


def _disagreement(message: str) -> PreparationError:
    return PreparationError(f"{message}; no schema was written", hint=f"agree on one way to write it; {REPAIR}")


def _quantity(name: str, columns: BySite, conflict: Note) -> QuantityLabel:
    """Describe a numeric label by its pooled mean and deviation.

    Sites send no extremes, so `low` and `high` are estimates. Training rounds the label to fixed values, its *levels*.
    """
    unit = mode(column.unit for column in columns.values())
    # Report and leave out the sites whose scale suggests another unit than that of the other sites.
    comparable = in_usual_unit(name, columns, conflict)
    mean, deviation = moments(column.sums[0] for column in comparable.values())
    # The levels are dense near the mean, and still reach rare, distant values.
    steps = np.sinh(np.linspace(-1, 1, MAX_LEVELS) * math.asinh(_LEVEL_REACH))
    return QuantityLabel(
        name=name,
        low=mean - SPREAD * deviation,
        high=mean + SPREAD * deviation,
        levels=levels_of(mean + deviation * steps),
        unit=unit,
    )


def _has_other_spellings(columns: BySite, sites_by_class: Mapping[str, set[str]]) -> bool:
    """Return whether the sites plainly have different names for the same classes.

    That is suspected if the sites fall into groups that share no class. But they may really have different classes,
    such as some digits each. So unclear cases, such as two sites with different words, return False.
    """
    groups = _groups(sites_by_class)
    if len(groups) < 2:
        return False
    words = {word.lower() for word in sites_by_class}
    # More than two spellings of yes and no, such as yes/no and 1/0, must name the same two classes.
    if words <= ANSWERS and len(sites_by_class) > 2:
        return True
    are_numeric = [all(columns[site].type == "number" for site in group.sites) for group in groups]
    if any(are_numeric):
        # Numbers beside words are probably codes for those words. Different numbers may really be different classes.
        return not all(are_numeric)
    # All groups have words. That is clear only if a single site differs from several sites that agree.
    if len(groups) != 2 or len(columns) <= 2:
        return False
    first, second = groups
    has_odd_site = len(first.sites) == 1 or len(second.sites) == 1
    return has_odd_site and len(first.classes) == len(second.classes) > 1


def _groups(sites_by_class: Mapping[str, set[str]]) -> list[_Group]:
    """Divide the sites into groups that share no class with each other."""
    groups: list[_Group] = []
    for word, sites in sites_by_class.items():
        joined = _Group(set(sites), {word})
        overlapping = [group for group in groups if group.sites & sites]
        for group in overlapping:
            groups.remove(group)
            joined.sites.update(group.sites)
            joined.classes.update(group.classes)
        groups.append(joined)
    return groups


def _report_classes(columns: BySite, sites_by_class: Mapping[str, set[str]], conflict: Note) -> None:
    """Report classes that only one site has, that a site lacks, or that a site hides because they are rare."""
    shared = [word for word, sites in sites_by_class.items() if len(sites) > 1]
    for site, column in columns.items():
        own_classes = [quoted(word) for word, sites in sites_by_class.items() if sites == {site}]
        if own_classes and len(columns) > 1:
            conflict(f"only {site} names the class {listed(own_classes)}")
        lacking = [quoted(word) for word in shared if site not in sites_by_class[word]]
        if lacking:
            conflict(f"{site} has few or no examples of the class {listed(lacking)}, so its scores hardly test that")
        unnamed = column.count - sum((column.frequent or {}).values())
        if unnamed > 0:
            conflict(
                f"{site} does not name the class of up to {count_of(unnamed, 'example')}, because it has too few of "
                "that class; it neither trains nor scores on such a class, unless it lowers its --min-count"
            )
