"""Run all checks on prepared examples, and rank their findings."""

from __future__ import annotations

from collections.abc import Sequence

from fedbus.data.checks.closeness import find_copies, find_neighbours, find_persons, person_column
from fedbus.data.checks.images import find_edited_copies, find_masks
from fedbus.data.checks.inputs import find_codes, find_emptiness, find_leaks, note_strongest
from fedbus.data.checks.labels import find_wrong_labels
from fedbus.data.checks.names import find_named_persons
from fedbus.data.checks.survey import MIN_PAIRS, Survey
from fedbus.data.examples import Examples
from fedbus.data.findings import MAX_FINDINGS, Finding
from fedbus.data.preparing.options import SourceOptions
from fedbus.data.splits import ROW
from fedbus.data.wording import Note


def check_examples(
    parts: Sequence[Examples],
    options: SourceOptions,
    *,
    are_files: bool = False,
    has_schema: bool = False,
    note: Note = lambda sentence: None,
) -> tuple[Finding, ...]:
    """Return the worst findings on the examples for training and, if there is a second part, the held-out ones.

    `options` are those with which they were prepared. `are_files` tells that each example is an image file.
    `has_schema` tells that an earlier schema has chosen columns and label. Windows of running text are not checked.
    `note` receives a sentence on the strongest inputs.
    """
    form = parts[0].form
    if (form.name == "tokens" and not form.vocabulary) or sum(map(len, parts)) < MIN_PAIRS:
        return ()
    survey = Survey(parts, options)
    persons = person_column(survey)
    masks = [*find_masks(survey)] if form.name == "images" else []
    labels, close = [*find_wrong_labels(survey)], list[Finding]()
    # Masks resemble each other, which would only repeat their finding.
    if survey.held[survey.sample].any() and not masks:
        exact = [*find_copies(survey)]
        in_names = [*find_named_persons(survey)] if persons is None and (are_files or survey.schema) else []
        close += (are_files and not in_names and [*find_edited_copies(survey)]) or exact
        times = [it for it in find_neighbours(survey, persons) if not (in_names and ROW in it.options)]
        close += _either([*find_persons(survey, None if close else persons), *in_names], times)
    named = [name for it in (*labels, *close) for option in it.options for name in option.split("+")]
    leaks = find_leaks(
        survey, [*named, *(column.name for column in survey.inputs if column.is_time and options.latest)]
    )
    found = (*masks, *labels, *find_emptiness(survey, persons), *leaks, *close, *find_codes(survey))[:MAX_FINDINGS]
    note_strongest(survey, note, "remove it from schema.json" if has_schema else "leave it out with --without")
    return tuple(map(_for_schema, found)) if has_schema else found


def _either(persons: list[Finding], times: list[Finding]) -> list[Finding]:
    """Return one finding on the split, because it cannot hold out both whole persons and the latest examples."""
    if not (persons and times):
        return persons[:1] or times
    advice = f"{persons[0].advice}, or for a forecast of the known ones, {times[0].advice} instead"
    return [persons[0].model_copy(update={"advice": advice})]


def _for_schema(finding: Finding) -> Finding:
    """Replace advice that has no effect on a table whose schema is given."""
    if {"--without", "--column", "--label", "--predict"}.isdisjoint(finding.options):
        return finding
    advice = "the schema chooses columns and label, so change its file schema.json"
    return finding.model_copy(update={"advice": advice, "options": ()})
