"""Find persons with several rows in a site's table. Intervals assume independent rows, and are then too narrow.

`persons.py` asks whether persons are on both sides of the split. Here the split does not matter, nor the table's size.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from fedbus.data.checks.advice import finding
from fedbus.data.checks.persons import MIN_GROUPS, has_person_name
from fedbus.data.checks.survey import Column, Survey, words_of
from fedbus.data.findings import REPEATED_PERSONS, Finding
from fedbus.data.tables.content import Content

_ID_NAMES = ("id", "record id", "study id")
"""Names of a table's own key. Other ids, such as `ward_id`, recur although the persons do not."""
_HARMLESS_SHARE = 0.01
"""Share of further rows that cannot change a standard error by more than half a percent."""
_FEWEST_PERSONS = 3
"""Two values under a name such as `patient` are more likely patients and controls."""


def find_repeated_persons(survey: Survey, persons: Column | None, contents: Mapping[str, Content]) -> Iterator[Finding]:
    """Yield at most one finding. It has a `column` if the persons' number is an input.

    Evidence: the values of a column recur, and its name or `person_column` says that they are persons.
    Limits: under an unknown name, it misses persons whose rows are not alike. It cannot see a person at two sites.

    Args:
        persons: the result of `person_column`.
        contents: all rows of the site's table, also with the columns that it leaves out, as it often does with ids.
    """
    candidates = _named_as_persons(contents)
    # A column with a telling name decides, also if its values do not recur.
    if persons is not None and not candidates:
        candidates = {persons.name: contents[persons.name] if persons.name in {*contents} else persons.content}
    name = _with_repeats(candidates)
    if name is None:
        return
    content = candidates[name]
    evidence = f"{content.filled:,} rows have only {content.distinct:,} different values in {name}"
    advice = "if these are persons, the intervals of a fit are too narrow; keep one row for each"
    is_input = any(column.name == name for column in survey.inputs)
    found = finding(REPEATED_PERSONS, evidence, advice, doubtful=False)
    yield found.model_copy(update={"column": name if is_input else ""})


def repeated_persons_in(contents: Mapping[str, Content]) -> str | None:
    """Return the column whose name says that it has persons, if they recur. This needs no label."""
    return _with_repeats(_named_as_persons(contents))


def has_many_repeats(rows: int, persons: int) -> bool:
    """Return whether so many rows of so many persons make intervals too narrow."""
    return rows - persons > _HARMLESS_SHARE * rows


def _named_as_persons(contents: Mapping[str, Content]) -> dict[str, Content]:
    named = [name for name in contents if has_person_name(name) or words_of(name) in _ID_NAMES]
    return {name: contents[name] for name in named if _has_names(contents[name])}


def _with_repeats(candidates: Mapping[str, Content]) -> str | None:
    if not candidates:
        return None
    # `id` may number the visits beside a `patient`, so the column with the fewest values counts.
    name = min(candidates, key=lambda name: candidates[name].distinct)
    return name if has_many_repeats(candidates[name].filled, candidates[name].distinct) else None


def _has_names(content: Content) -> bool:
    """Return whether the cells can tell persons apart, unlike "inpatient" and "outpatient"."""
    if content.distinct < _FEWEST_PERSONS:
        return False
    if content.kind != "words" or content.cells is None:
        return content.kind == "number" and content.numbers.ndim == 1 and not content.has_fractions
    if content.distinct >= MIN_GROUPS:
        return True
    return all(any(map(str.isdigit, str(word))) for word in content.cells.values)
