"""Merge the sites' summaries of the label column into the label of their common schema.

A label has classes, is a continuous outcome, or is a survival time with a column of events. A disagreement that would
spoil training raises an error, and so does a label whose kind the summaries leave open. Lesser ones become remarks.
"""

from __future__ import annotations

import math
from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence
from statistics import mode
from typing import NamedTuple

import numpy as np

from fedbus.bus.process.systems import shell_line
from fedbus.bus.schemas.values import MAX_CLASS_NAME, MAX_CLASSES
from fedbus.data.class_names import lookup_key, sorted_names
from fedbus.data.errors import PreparationError
from fedbus.data.sites.codings import other_codings, report_reversed
from fedbus.data.sites.column_types import guessed_type
from fedbus.data.sites.noisy_merging import with_opposite
from fedbus.data.sites.open_points import check_invalid_values, has_unnamed_values, shown_codes
from fedbus.data.sites.remarks import Remarks, sites_that
from fedbus.data.sites.summary import FEW_VALUES
from fedbus.data.sites.sums import (
    YES_OR_NO,
    BySite,
    SiteColumn,
    by_value,
    difference,
    moments,
    numbers_among,
    sites_by_value,
)
from fedbus.data.sites.units import in_usual_unit
from fedbus.data.tables.levels import MAX_LEVELS, levels_of
from fedbus.data.tables.marks import NO_CELLS, YES_CELLS
from fedbus.data.tables.outcome_words import may_name_opposite_of_event, names_opposite_of_event, reference_first
from fedbus.data.tables.schema import SPREAD, ClassLabel, ContinuousLabel
from fedbus.data.wording import Note, listed, number_of, quoted

REPAIR = (
    'a site stops fedbus site join and starts it again with, say, --map "Alter=age" for a column or '
    '--map "disease:1=yes" for a value; or it corrects its file, and then offers a new summary by itself; then run '
    "fedbus site schema again"
)
"""What sites and coordinator do about a conflict."""
_LEVEL_REACH = 20
"""Deviations between the mean of an outcome and its outermost levels. Sites send no extremes, so it is generous."""
_FEW_GRADES = 4
_FEWEST_IN_CLASS = 10
"""Sites with a low --min-count name rare numbers too. More than four numbers may be a count if one has fewer rows."""
_ANOTHER_LABEL = "choose another label"


class _Group(NamedTuple):
    """Sites that are connected by common classes, and all their classes."""

    sites: set[str]
    classes: set[str]


def merge_label(name: str, columns: BySite, remarks: Remarks) -> ClassLabel | ContinuousLabel:
    """Return the label that the summaries suggest. Raise PreparationError if they suggest none, or leave it open."""
    numbers = [column for column in _shown(columns).values() if column.type == "number"]
    _, deviation = moments(sums for column in numbers for sums in column.sums[:1])
    # A site lists the frequent values of a column only if they may be classes. So a label is a continuous outcome if
    # its numbers vary, and some site has sent no such list.
    if deviation > 0 and any(column.frequent is None for column in numbers):
        return merge_continuous(name, columns, remarks)
    _refuse_possible_count(name, columns)
    return merge_classes(name, columns, remarks)


def _refuse_possible_count(name: str, columns: BySite) -> None:
    """Raise PreparationError for a numeric label whose frequent numbers would leave rows without a class."""
    shown = _shown(columns)
    named = sorted_names(sites_by_value(shown, _class_key))
    numbers = numbers_among(named)
    are_numbers = len(numbers) == len(named) and all(column.type == "number" for column in shown.values())
    if not are_numbers or len(numbers) < 2:
        return
    # A site lists more values only for a column that is named like a label, and whose numbers recur as classes do.
    if any(len(column.frequent or ()) > FEW_VALUES for column in shown.values()):
        return
    rows = Counter[str]()
    for column in shown.values():
        rows.update(column.frequent or {})
    has_rare_numbers = len(numbers) > _FEW_GRADES and 0 < min(rows.values()) < _FEWEST_IN_CLASS
    has_hidden_numbers = len(numbers) > 2 and has_unnamed_values(named, shown)
    if has_rare_numbers or has_hidden_numbers or any(column.has_others_than(numbers) for column in shown.values()):
        raise PreparationError(
            f"the label {name} has {listed(named, FEW_VALUES)} and rare numbers, so it may be an amount or classes",
            hint="add --predict quantity to estimate the number, or name all classes with --classes",
        )


def merge_classes(name: str, columns: BySite, remarks: Remarks) -> ClassLabel:
    """Return a label with the classes that the summaries name. Raise PreparationError if they disagree or name few."""
    shown = _shown(columns)
    sites_by_class = sites_by_value(columns, _class_key)
    if _has_other_spellings(shown, sites_by_class):
        spellings = {site: "/".join(sorted(column.frequent or ())[:5]) for site, column in shown.items()}
        raise _disagreement(f"the sites write the label {name} in different ways: {by_value(spellings)}")
    if differing := difference(shown):
        remarks.conflict(f"the label {name} has {differing}")
    if not 2 <= len(sites_by_class) <= MAX_CLASSES:
        raise PreparationError(
            f"the sites name {len(sites_by_class):,} of the classes in {name}, and a model needs 2 to {MAX_CLASSES:,}",
            hint=_how_to_declare(columns, [*sites_by_class]),
        )
    classes = reference_first(sorted_names(sites_by_class))
    _report_codings(name, shown, remarks.conflict)
    _report_classes(columns, sites_by_class, remarks.conflict)
    _check_further_classes(name, classes, columns, remarks.check)
    return ClassLabel(name=name, classes=classes)


def _how_to_declare(columns: BySite, named: Sequence[str]) -> str:
    """Return the hint for a label of which the summaries name too few classes."""
    kind = guessed_type(columns)
    if kind in ("", "date", "text") or len(named) > MAX_CLASSES:
        return "choose another --label. If noise hides the classes, name them with --classes"
    pair = with_opposite(dict.fromkeys(named, 0))
    example: Sequence[str] = ("0", "1") if kind == "number" else ("no", "yes")
    if len(pair) == 2:
        example = sorted(pair, key=lambda word: word.lower() in YES_CELLS)
    classes = shell_line(["--classes", ",".join(example)])
    as_number = ", or add --predict quantity for a number" if kind == "number" else ""
    return f"sites hide rare classes, so name all of them, the reference first, as in {classes}{as_number}"


def label_with_classes(name: str, classes: Sequence[str], columns: BySite, remarks: Remarks) -> ClassLabel:
    """Return a label with the classes that the analyst has named, and report those that only the sites name."""
    class_keys = {*map(_class_key, classes)}
    are_valid = all(0 < len(word) <= MAX_CLASS_NAME for word in classes)
    if not (are_valid and len(class_keys) == len(classes) and 2 <= len(classes) <= MAX_CLASSES):
        raise PreparationError(
            f"--classes takes 2 to {MAX_CLASSES:,} different names of up to {MAX_CLASS_NAME} characters",
            hint="write them with commas between them, as in --classes no,yes",
        )
    known = {*map(lookup_key, classes)}
    others = [word for word in sites_by_value(columns, lookup_key) if lookup_key(word) not in known]
    if others:
        remarks.conflict(f"--classes lacks {listed(map(quoted, others))}, which the summaries name")
    else:
        _check_further_classes(name, classes, columns, remarks.check)
    _report_codings(name, _shown(columns), remarks.conflict)
    return ClassLabel(name=name, classes=tuple(classes))


def _report_codings(name: str, shown: BySite, conflict: Note) -> None:
    if codings := other_codings(shown):
        conflict(f"the label {name} has {codings}; if these are codes for the same classes, the model will be wrong")
    report_reversed(name, shown, conflict)


def _check_further_classes(name: str, classes: Sequence[str], columns: BySite, check: Note) -> None:
    """Report classes that may be codes for missing values, and filled cells that surely have none of the classes."""
    codes = [code for code in shown_codes(columns) if code in classes]
    if codes:
        check(
            f"the label {name} has the class {listed(codes)}, far from its others; if that means a missing value, let "
            f'the sites join with --map "{name}:{codes[0]}="'
        )
    if has_unnamed_values(classes, columns) or any(column.invalid for column in columns.values()):
        as_number = " add --predict quantity for a count," if guessed_type(columns) == "number" else ""
        check(
            f"the label {name} has further values that no summary names, and a linear fit stops for them; name all "
            f'classes with --classes,{as_number} or add "misfits": "missing" to the label to leave these rows out'
        )


def merge_continuous(name: str, columns: BySite, remarks: Remarks, role: str = "label") -> ContinuousLabel:
    """Describe a numeric label by its pooled mean and deviation. Raise PreparationError if it has no numbers.

    Sites send no extremes, so `low` and `high` are estimates.
    """
    shown = _shown(columns)
    if differing := difference(shown):
        raise _disagreement(f"the {role} {name} has {differing}")
    if guessed_type(shown or columns) != "number":
        raise PreparationError(f"the {role} {name} has no numbers", hint="choose another --label")
    unit = mode(column.unit for column in (shown or columns).values())
    comparable = in_usual_unit(name, shown, remarks.conflict)
    mean, deviation = moments(sums for column in comparable.values() for sums in column.sums[:1])
    if not deviation:
        if not any(column.hidden for column in columns.values()):
            raise PreparationError(f"the {role} {name} has no numbers that differ", hint="choose another --label")
        remarks.check(
            f'no summary shows how {name} varies; set its "low" and "high" to the range of most of its numbers'
        )
        deviation = 1
    check_invalid_values(name, columns, remarks.check, last_way=_ANOTHER_LABEL)
    if codes := shown_codes(columns):
        remarks.check(
            f"the {role} {name} has {' and '.join(codes)}, far from its other values; if that means a missing value, "
            f'let the sites join with --map "{name}:{codes[0]}="'
        )
    # The levels are dense near the mean, and still reach rare, distant values.
    steps = np.sinh(np.linspace(-1, 1, MAX_LEVELS) * math.asinh(_LEVEL_REACH))
    return ContinuousLabel(
        name=name,
        low=mean - SPREAD * deviation,
        high=mean + SPREAD * deviation,
        levels=levels_of(mean + deviation * steps),
        unit=unit,
        bounds=True,
    )


def merge_times(name: str, columns: BySite, event: str, remarks: Remarks) -> ContinuousLabel:
    """Return the label of survival times. Raise PreparationError unless the sites have numbers that can be times.

    `event` names the column that says whether each time ended in the event or was censored.
    """
    label = merge_continuous(name, columns, remarks, role="time")
    if label.low + label.high < 0:
        raise PreparationError(
            f"the time {name} has negative numbers",
            hint="name a --label with the time from the start of follow-up to the event or to its end, such as days",
        )
    # Cox's model takes the exact times and does not round them. Two levels keep the schema short, which people edit.
    levels = levels_of(np.array([0, label.high]))
    # A time such as >60 is censored, which only the column of events can say.
    return label.model_copy(update={"event": event, "levels": levels, "bounds": False})


def check_events(name: str, columns: BySite, sites: Sequence[str], remarks: Remarks) -> None:
    """Raise PreparationError unless the column of events has only yes and no, and yes can mean an event."""
    hint = f"write 1 or yes for an event, and 0 or no for a censored row; {REPAIR}"
    odd = {site: values for site, column in _shown(columns).items() if (values := _other_than_yes_no(column))}
    if odd:
        raise PreparationError(f"the event {name} has {by_value(odd)}", hint=hint)
    named = [*sites_by_value(columns, str.lower)]
    names_events = any(word.lower() in YES_CELLS for word in named)
    may_hide_events = any(column.hidden or column.noise for column in columns.values())
    if not (names_events or may_hide_events):
        raise PreparationError(f"there are no events in {name}", hint=hint)
    _check_direction(name, named, remarks.check)
    if lacking := [site for site in sites if site not in columns]:
        remarks.conflict(f"the event {name} is missing at {listed(lacking)}, which cannot take part")
    if invalid := [site for site, column in columns.items() if column.invalid]:
        remarks.check(
            f"the event {name} has cells at {listed(invalid)} that are neither 1 nor 0, and a linear fit stops for "
            'them; add "misfits": "missing" to the label to leave these rows out, or let these sites use --map'
        )


def _other_than_yes_no(column: SiteColumn) -> str:
    """Describe the values of a site if they are not all yes and no, or 1 and 0. Otherwise return ""."""
    if column.frequent is None:
        return "many values"
    if not {word.lower() for word in column.frequent} <= YES_OR_NO:
        return listed(map(quoted, sorted(column.frequent)))
    return "" if column.has_only(0, 1) else "other numbers than 0 and 1"


def _check_direction(name: str, named: Sequence[str], check: Note) -> None:
    """Refuse a column whose name says that yes is no event, and ask about one whose name leaves that open."""
    no = next((word for word in named if word.lower() in NO_CELLS), "0")
    yes = next((word for word in named if word.lower() in YES_CELLS), "1")
    swap = f'--map "{name}:{no}={yes}" --map "{name}:{yes}={no}"'
    if names_opposite_of_event(name):
        raise PreparationError(
            f"1 or yes in {name} would count as the event, although its name says the opposite",
            hint=f'let each site join with --map "{name}=event" {swap}, and use --event event; if 1 is the event, '
            "only the first rule is needed",
        )
    if may_name_opposite_of_event(name):
        check(f"1 or yes in {name} counts as the event; if it marks censored rows, let each site join with {swap}")


def _shown(columns: BySite) -> BySite:
    return {site: column for site, column in columns.items() if column.shows_values}


def _class_key(word: str) -> str:
    """Return a class name without differences in case and blanks. A single letter stays, as a and A may differ."""
    return lookup_key(word) if len(word) > 1 else word


def _disagreement(message: str) -> PreparationError:
    return PreparationError(f"{message}; no schema was written", hint=f"agree on one way to write it; {REPAIR}")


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
    if words <= YES_OR_NO and len(sites_by_class) > 2:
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
    sites_by_lack = defaultdict[str, list[str]](list)
    for site in columns:
        own_classes = [quoted(word) for word, sites in sites_by_class.items() if sites == {site}]
        if own_classes and len(columns) > 1:
            conflict(f"only {site} names the class {listed(own_classes)}")
        if lacking := [quoted(word) for word in shared if site not in sites_by_class[word]]:
            sites_by_lack[listed(lacking)].append(site)
    for classes, sites in sites_by_lack.items():
        conflict(f"{sites_that(sites, 'has', 'have')} few or no examples of the class {classes}")
    hidden = {site: column.hidden for site, column in columns.items() if column.hidden}
    if hidden:
        examples = number_of(sum(hidden.values()), "examples")
        conflict(
            f"{sites_that(hidden, 'does', 'do')} not name the class of up to {examples}; by default, a site uses no "
            "class of which it has fewer than --min-count"
        )
