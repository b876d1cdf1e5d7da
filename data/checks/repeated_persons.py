"""Find persons with several rows that a site has not recognised. Its intervals are then too narrow.

`persons.py` asks whether persons are on both sides of the split. Here the split does not matter, nor the table's size.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from fedbus.data.checks.advice import finding
from fedbus.data.checks.persons import Naming, naming_of
from fedbus.data.checks.survey import Column, Survey
from fedbus.data.findings import REPEATED_PERSONS, Finding
from fedbus.data.person_counts import Persons, has_many_repeats
from fedbus.data.tables.content import Content

_TELLING = (Naming.NUMBER, Naming.KEY)
"""A column with such a name decides, also if its values do not recur."""


def find_repeated_persons(
    survey: Survey, known: Persons, guessed: Column | None, contents: Mapping[str, Content]
) -> Iterator[Finding]:
    """Yield at most one finding. It has a `column` if the persons' number is an input.

    Evidence: the values of the column that `person_column` has `guessed` recur. The site allows for `known` persons.
    Limits: under an unknown name, it misses persons whose rows are not alike. It cannot see a person at two sites.

    Args:
        contents: all rows of the site's table, also with the columns that it leaves out, as it often does with ids.
    """
    if known.recur or guessed is None or not _is_open(guessed, contents):
        return
    name = guessed.name
    content = contents[name] if name in {*contents} else guessed.content
    rows = content.filled
    persons = content.distinct
    if not has_many_repeats(rows, persons):
        return
    evidence = f"{rows:,} rows have only {persons:,} different values in {name}"
    advice = "if these are persons, keep one row for each, or give their column a name such as patient_id"
    is_input = any(column.name == name for column in survey.inputs)
    found = finding(REPEATED_PERSONS, evidence, advice, doubtful=False)
    yield found.model_copy(update={"column": name if is_input else ""})


def _is_open(guessed: Column, contents: Mapping[str, Content]) -> bool:
    """Return whether the guess adds evidence. The site has already ruled out a column whose header proposes it."""
    is_decided = any(naming_of(header) in _TELLING for header in contents)
    return naming_of(guessed.name) is Naming.NONE and not is_decided
