"""Run all data checks on prepared examples, the most serious first.

One fault can trigger several rules, so this module also decides which finding replaces which.
"""

from __future__ import annotations

from collections.abc import Sequence

from fedbus.data.checks.closeness import find_neighbours
from fedbus.data.checks.codes import find_codes, find_codes_by_column
from fedbus.data.checks.copies import find_copies
from fedbus.data.checks.images import find_edited_copies
from fedbus.data.checks.inputs import find_poor_inputs
from fedbus.data.checks.labels import find_wrong_labels
from fedbus.data.checks.leaks import find_leaks
from fedbus.data.checks.masks import find_masks
from fedbus.data.checks.names import find_named_persons
from fedbus.data.checks.persons import find_shared_persons, find_shared_users, person_column
from fedbus.data.checks.repeated_persons import find_repeated_persons
from fedbus.data.checks.survey import MIN_PAIRS, Column, Survey, chance_margin
from fedbus.data.examples import Examples
from fedbus.data.findings import MAX_FINDINGS, Finding
from fedbus.data.person_counts import Persons
from fedbus.data.preparing.options import SourceOptions
from fedbus.data.splits import ROW
from fedbus.data.tables.content import Contents
from fedbus.data.wording import Note, one_line

_MIN_INPUTS = 3
"""Fewest inputs that have a meaningful median."""
_MAX_LISTED = 8
"""Most inputs in the note on the strongest ones, which keeps it short."""
_TIMES_MEDIAN = 2
"""A listed input explains this many times as much as the median one, so equally useful inputs get no note."""
_MIN_EXPLAINED = 0.05
"""Share of the label's variation, beyond chance, below which an input could not flatter a score much."""


def check_examples(
    parts: Sequence[Examples],
    options: SourceOptions,
    *,
    are_files: bool = False,
    has_schema: bool = False,
    note: Note = lambda sentence: None,
) -> tuple[Finding, ...]:
    """Return the most serious findings, at most `MAX_FINDINGS`. Running text and tiny datasets are not checked.

    Args:
        parts: the examples for training, followed by the held-out ones if there are any.
        options: the options with which they were prepared.
        are_files: whether each example is an image file.
        has_schema: whether an existing schema has chosen the columns and the label, so that options cannot.
        note: receives a sentence on the inputs that explain most of the label.
    """
    if not _can_be_checked(parts):
        return ()
    survey = Survey(parts, options)
    ranked = (*_find_faults(survey, person_column(survey), are_files=are_files), *find_codes(survey))
    return _most_serious(survey, ranked, note, has_schema=has_schema)


def check_site_table(parts: Sequence[Examples], contents: Contents, known: Persons, note: Note) -> tuple[Finding, ...]:
    """Return the findings of `check_examples` for rows that a site has encoded with a schema.

    Codes and repeated persons falsify estimates. So they are sought in a table of any size, each column with a code
    gets a finding of its own, and no other finding displaces them.

    Args:
        contents: the site's whole table, also with the columns of `--without`.
        known: the persons of its rows.
    """
    survey = Survey(parts, SourceOptions())
    persons = None
    findings: tuple[Finding, ...] = ()
    if _can_be_checked(parts):
        persons = person_column(survey)
        findings = _most_serious(survey, _find_faults(survey, persons, are_files=False), note, has_schema=True)
    return *findings, *find_repeated_persons(survey, known, persons, contents), *find_codes_by_column(survey)


def _can_be_checked(parts: Sequence[Examples]) -> bool:
    form = parts[0].form
    is_running_text = form.name == "tokens" and not form.vocabulary
    return not is_running_text and sum(map(len, parts)) >= MIN_PAIRS


def _find_faults(survey: Survey, persons: Column | None, *, are_files: bool) -> tuple[Finding, ...]:
    """Run all rules but those on codes. `persons` is the column that seems to identify persons, if any does."""
    masks = list(find_masks(survey))
    wrong_labels = list(find_wrong_labels(survey))
    # Segmentation masks resemble each other, so the checks of the split would report them again, as copies.
    split_faults = [] if masks else _check_split(survey, persons, are_files=are_files)
    return (
        *masks,
        *wrong_labels,
        *find_poor_inputs(survey, persons),
        *find_leaks(survey, ignored=_accounted_for(survey, wrong_labels + split_faults)),
        *split_faults,
    )


def _most_serious(survey: Survey, ranked: Sequence[Finding], note: Note, *, has_schema: bool) -> tuple[Finding, ...]:
    """Return the first findings with advice that can be followed, and note the strongest inputs."""
    findings = tuple(ranked[:MAX_FINDINGS])
    _note_strongest(survey, note, "remove it from schema.json" if has_schema else "leave it out with --without")
    return tuple(map(_for_schema, findings)) if has_schema else findings


def _check_split(survey: Survey, persons: Column | None, *, are_files: bool) -> list[Finding]:
    """Find held-out examples that are too close to training examples: copies, the same persons, or neighbours in time.

    `persons` is the column that seems to identify persons. Without one, they are sought in the names of files or rows.
    """
    if not len(survey.held_out_sample):
        return []
    named_persons: list[Finding] = []
    if persons is None and (are_files or survey.schema):
        named_persons += find_named_persons(survey)

    copies: list[Finding] = []
    # Photos of one person can look like edited copies.
    if are_files and not named_persons:
        copies += find_edited_copies(survey)
    if not copies:
        copies += find_copies(survey)

    neighbours = list(find_neighbours(survey, persons))
    if named_persons:
        # Drop the advice `--latest row`, which treats the order of the source as time. Adjacent examples are alike here
        # because they belong to one person.
        neighbours = [finding for finding in neighbours if ROW not in finding.options]

    shared_persons = list(find_shared_users(survey))
    # Copied rows share all their values, so any column would seem to name persons.
    if persons is not None and not copies:
        shared_persons += find_shared_persons(survey, persons)
    return copies + _one_way_to_split(shared_persons + named_persons, neighbours)


def _accounted_for(survey: Survey, findings: Sequence[Finding]) -> list[str]:
    """Return names that must not be reported as leaks, because other advice or `--latest` already covers them.

    With `--latest`, the newest examples are held out, so columns of times are dealt with. The result also contains the
    flags of the advice, which match no column.
    """
    names = []
    for finding in findings:
        for option in finding.options:
            # A label such as cat+dog+fox names several columns.
            names += option.split("+")
    if survey.options.latest:
        names += [column.name for column in survey.inputs if column.is_time]
    return names


def _one_way_to_split(persons: list[Finding], times: list[Finding]) -> list[Finding]:
    """Return at most one finding, because a split cannot hold out both whole persons and the latest examples."""
    if not persons:
        return times
    if not times:
        return persons[:1]
    advice = f"{persons[0].advice}, or for a forecast of the known ones, {times[0].advice} instead"
    return [persons[0].model_copy(update={"advice": advice})]


def _for_schema(finding: Finding) -> Finding:
    """Replace advice to choose other columns with options. These have no effect if a schema file fixes the columns."""
    if {"--without", "--column", "--label", "--predict"}.isdisjoint(finding.options):
        return finding
    advice = "the schema chooses columns and label, so change its file schema.json"
    return finding.model_copy(update={"advice": advice, "options": ()})


def _note_strongest(survey: Survey, note: Note, remedy: str) -> None:
    """Pass `note` a sentence on the strongest inputs, if any stand out. `remedy` says how to leave one out.

    They may show a leak that no rule finds. This is a note and not a warning, because only those who know the data can
    tell whether an input is measured after the outcome.
    """
    ranked = sorted(survey.inputs, key=lambda column: -column.explained)
    # The positions of an array have no names by which anybody could judge them or leave them out.
    if len(ranked) < _MIN_INPUTS or any(column.is_in_array for column in ranked):
        return
    median = ranked[len(ranked) // 2].explained
    least = max(_TIMES_MEDIAN * median, _MIN_EXPLAINED + chance_margin(len(survey.sample)))
    strongest = [column for column in ranked[:_MAX_LISTED] if column.explained > least]
    if strongest:
        shares = one_line(", ".join(f"{column.name} {column.explained:.0%}" for column in strongest))
        note(f"inputs that explain most of {survey.label}: {shares}; if one is known only afterwards, {remedy}")
