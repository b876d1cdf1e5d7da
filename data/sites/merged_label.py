"""Merge what several sites say about the label, and refuse labels that the sites write in different ways."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from statistics import mode

import numpy as np

from fedbus.bus.schemas.values import MAX_CLASSES
from fedbus.data.class_names import lookup_key, sorted_names
from fedbus.data.errors import PreparationError
from fedbus.data.sites.summary import ColumnSummary
from fedbus.data.sites.sums import BySite, by_value, difference, moments, sites_by_value
from fedbus.data.sites.units import in_usual_unit
from fedbus.data.tables.label import MAX_LEVELS, levels_of
from fedbus.data.tables.marks import NO, YES
from fedbus.data.tables.schema import SPREAD, ClassLabel, QuantityLabel
from fedbus.data.wording import Note, count_of, listed, quoted

REPAIR = (
    'a site stops fedbus site join and starts it again with, say, --map "Alter=age" for a column or '
    '--map "disease:1=yes" for a value; or it corrects its file, and then offers a new summary by itself; then run '
    "fedbus site schema again"
)
"""What sites and coordinator do about a conflict."""
_LEVEL_REACH = 20
"""Deviations between the mean of a quantity and its outermost levels."""


def merge_label(name: str, columns: BySite, conflict: Note) -> ClassLabel | QuantityLabel:
    """Return the label of the schema. Raise PreparationError if the sites have none that they could train together."""
    filled = {site: column for site, column in columns.items() if _has_values(column)}
    numbers = {site: column for site, column in filled.items() if _has_numbers(column)}
    _, deviation = moments(column.sums[0] for column in numbers.values())
    is_quantity = deviation > 0 and any(column.frequent is None for column in numbers.values())
    differing = difference(filled)
    if is_quantity:
        if differing:
            raise _disagreement(f"the label {name} has {differing}")
        return _quantity(name, in_usual_unit(name, numbers, conflict), mode(column.unit for column in numbers.values()))
    owners = sites_by_value(columns, _class_key)
    if _has_other_spellings(filled, owners):
        spellings = {site: "/".join(sorted(column.frequent or ())[:5]) for site, column in filled.items()}
        raise _disagreement(f"the sites write the label {name} in different ways: {by_value(spellings)}")
    if differing:
        conflict(f"the label {name} has {differing}")
    if not 2 <= len(owners) <= MAX_CLASSES:
        raise PreparationError(
            f"the sites name {len(owners):,} of the classes in {name}, and a model needs 2 to {MAX_CLASSES:,}",
            hint="choose another --label; a site names no ids, and only classes with at least --min-count examples. If "
            "noise hides them, name them with --classes",
        )
    _report_classes(columns, owners, conflict)
    return ClassLabel(name=name, classes=sorted_names(owners))


def merge_times(name: str, columns: BySite, event: str, conflict: Note) -> QuantityLabel:
    """Return the label of survival times. Raise PreparationError unless the sites have numbers that can be times."""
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
    label = _quantity(name, in_usual_unit(name, numbers, conflict), mode(column.unit for column in numbers.values()))
    # Cox's model takes the exact times, so the file that people edit needs no long list of levels.
    return label.model_copy(update={"event": event, "levels": levels_of(np.array([0, label.high]))})


def check_events(name: str, columns: BySite, sites: Sequence[str], conflict: Note) -> None:
    """Raise PreparationError unless a column says yes or no at all sites, and yes at some."""
    hint = f"write 1 or yes for an event, and 0 or no for a censored row; {REPAIR}"
    having = []
    for site, column in columns.items():
        words = {word.lower() for word in column.frequent or ()}
        if column.frequent is None or not words <= YES | NO | {"0", "1"}:
            values = listed(map(quoted, sorted(column.frequent or ()))) or "many values"
            raise PreparationError(f"the event {name} has {values} at {site}", hint=hint)
        if words & (YES | {"1"}):
            having.append(site)
    if not having:
        raise PreparationError(f"there are no events in {name}, or fewer than --min-count at each site", hint=hint)
    lacking = [site for site in sites if site not in having]
    if lacking:
        conflict(f"the event {name} is missing or rare at {listed(lacking)}; a site needs --min-count events")


def _has_values(column: ColumnSummary) -> bool:
    return bool(column.sums or column.frequent)


def _has_numbers(column: ColumnSummary) -> bool:
    return column.type == "number" and bool(column.sums)


def _class_key(word: str) -> str:
    """Return what the spellings of a class have in common. The letters a and A may be two classes."""
    return lookup_key(word) if len(word) > 1 else word


def _disagreement(message: str) -> PreparationError:
    return PreparationError(f"{message}; no schema was written", hint=f"agree on one way to write it; {REPAIR}")


def _quantity(name: str, columns: BySite, unit: str) -> QuantityLabel:
    mean, deviation = moments(column.sums[0] for column in columns.values())
    # The levels are dense near the mean, and still reach rare, distant values.
    steps = np.sinh(np.linspace(-1, 1, MAX_LEVELS) * math.asinh(_LEVEL_REACH))
    return QuantityLabel(
        name=name,
        low=mean - SPREAD * deviation,
        high=mean + SPREAD * deviation,
        levels=levels_of(mean + deviation * steps),
        unit=unit,
    )


def _has_other_spellings(columns: BySite, owners: Mapping[str, set[str]]) -> bool:
    """Return whether the sites plainly have different names for the same classes.

    Sites may also have different classes, such as some digits each. Such cases are only reported.
    """
    groups = _groups(owners)
    if len(groups) < 2:
        return False
    words = {word.lower() for word in owners}
    if words <= YES | NO | {"0", "1"} and len(owners) > 2:
        return True
    are_numbers = {all(columns[site].type == "number" for site in sites) for sites, _ in groups}
    if len(are_numbers) > 1:
        return True
    # Several sites agree on their words, and another one has as many words, but none of those.
    sizes = {len(classes) for _, classes in groups}
    has_odd_site = len(groups) == 2 and min(len(sites) for sites, _ in groups) == 1 and len(columns) > 2
    return are_numbers == {False} and has_odd_site and len(sizes) == 1 and sizes != {1}


def _groups(owners: Mapping[str, set[str]]) -> list[tuple[set[str], set[str]]]:
    """Return the sites and the classes of each group of sites that shares no class with the other sites."""
    groups: list[tuple[set[str], set[str]]] = []
    for word, sites in owners.items():
        joined_sites = {*sites}
        joined_classes = {word}
        for group in [group for group in groups if group[0] & sites]:
            groups.remove(group)
            joined_sites |= group[0]
            joined_classes |= group[1]
        groups.append((joined_sites, joined_classes))
    return groups


def _report_classes(columns: BySite, owners: Mapping[str, set[str]], conflict: Note) -> None:
    shared = [word for word, sites in owners.items() if len(sites) > 1]
    for site, column in columns.items():
        own_classes = [quoted(word) for word, sites in owners.items() if sites == {site}]
        if own_classes and len(columns) > 1:
            conflict(f"only {site} names the class {listed(own_classes)}")
        lacking = [quoted(word) for word in shared if site not in owners[word]]
        if lacking:
            conflict(f"{site} has few or no examples of the class {listed(lacking)}, so its scores hardly test that")
        unnamed = column.count - sum((column.frequent or {}).values())
        if unnamed > 0:
            conflict(
                f"{site} does not name the class of up to {count_of(unnamed, 'example')}, because it has too few of "
                "that class; it neither trains nor scores on such a class, unless it lowers its --min-count"
            )
