"""Find the persons and the copies in a source, so that the test set shares none of them with the training."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Any

import numpy as np
from numpy.typing import NDArray

from fedbus.data.errors import PreparationError
from fedbus.data.example_groups import (
    FEWEST_MISMATCHES,
    Groups,
    Related,
    copies_among,
    equal_examples,
    groups_of,
    groups_of_numbers,
    groups_of_persons,
    in_groups_of,
    sizes_of,
)
from fedbus.data.examples import Examples
from fedbus.data.images.image_sources import ImageSource, origin_of
from fedbus.data.person_counts import EACH_ROW
from fedbus.data.preparing.options import SourceOptions
from fedbus.data.preparing.panels import column_of_units, keys_of
from fedbus.data.split_defaults import MIN_USERS
from fedbus.data.splits import FindPersons
from fedbus.data.tables.encode import positions_of
from fedbus.data.tables.origin import Origin
from fedbus.data.tables.schema import Column, DateColumn
from fedbus.data.tables.table import Table
from fedbus.data.wording import Note, number_of

_SAME_LABEL = 0.9
"""Share of the rows that differ only in their dates which must have the same label, for them to be copies."""


def related_examples(
    values: NDArray[Any],
    columns: Sequence[Column],
    origin: Origin | None,
    options: SourceOptions,
    find_persons: FindPersons,
) -> Related:
    """Return the copies and the persons of encoded examples."""
    copies = copies_of(values, columns)
    if origin is not None:
        copies = _with_redated(copies, values, columns, origin)
    return _with_persons(copies, [origin], options, find_persons)


def users_to_hold_out(
    users: Sequence[str | None], origin: Origin | None, options: SourceOptions, find_persons: FindPersons
) -> Sequence[str | None]:
    """Return the users for the split, or None for each if persons recur at several users, and so must decide it.

    The numbers of persons may also begin again for each user. But then the labels of a number agree only by chance.
    """
    if options.split or origin is None or not any(users):
        return users
    found = persons_in([origin], options, find_persons)
    labels = label_keys(origin) if found else None
    if found is None or labels is None:
        return users
    persons = found[0]
    owners = groups_of(users)
    order = np.lexsort((owners, persons))
    is_pair = (np.diff(persons[order]) == 0) & (np.diff(owners[order]) != 0)
    if origin.contents[origin.label].has_fractions:
        labels = labels > np.median(labels)
    here = labels[order[:-1][is_pair]]
    there = labels[order[1:][is_pair]]
    mismatches = np.count_nonzero(here != there)
    by_chance = np.count_nonzero(here != np.random.default_rng(0).permutation(there))
    are_same_persons = by_chance >= FEWEST_MISMATCHES and 2 * mismatches < by_chance
    return [None] * len(users) if are_same_persons else users


def related_images(
    images: Sequence[ImageSource], keys: NDArray[np.uint64], options: SourceOptions, find_persons: FindPersons
) -> Related:
    """Return the copies among images by the `keys` of their files, and their persons if a table lists them."""
    copies = copies_among(groups_of_numbers(keys))
    return _with_persons(copies, [origin_of(images)], options, find_persons)


def column_of_persons(origin: Origin, options: SourceOptions, find_persons: FindPersons) -> str | None:
    """Return the column whose persons a split keeps whole, if there is one."""
    found = persons_in([origin], options, find_persons)
    return found[1] if found else None


def with_person_numbers(examples: Examples, options: SourceOptions, find_persons: FindPersons) -> Examples:
    """Return the rows of a table with a number for each entry's person, by which a linear model clusters its errors."""
    origin = examples.origin
    # Persons recur however the test set was chosen.
    options = replace(options, split=None)
    found = persons_in([origin], options, find_persons) if origin and examples.table else None
    if found is None:
        return examples
    users = users_to_hold_out([entry.user for entry in examples.entries], origin, options, find_persons)
    persons = groups_of(zip(users, found[0].tolist(), strict=True)).tolist()
    numbered = zip(examples.entries, persons, strict=True)
    return replace(examples, entries=[entry.model_copy(update={"person": person}) for entry, person in numbered])


def without_related(
    training: Examples, held_out: Examples, options: SourceOptions, find_persons: FindPersons, note: Note
) -> Examples:
    """Return the held-out examples without copies of training examples, and without the persons of the training.

    This is for sides that something else has chosen: a second source, the users or the time. Raises PreparationError
    if nothing remains.
    """
    columns = training.table.columns if training.table else ()
    related = Related(copies_of(np.concatenate([training.values, held_out.values]), columns, only_sure=True))
    trained = slice(len(training))
    # The numbers of persons may begin again for each user. The latest examples have lost the known ones already.
    if not options.latest and not any(entry.user for entry in training.entries):
        related = _with_persons(related.copies, [training.origin, held_out.origin], options, find_persons)
    is_left_out = in_groups_of(related.copies, trained)[len(training) :]
    reason = "equal training examples"
    hint = "hold out a fraction of one source instead: --held-out 0.2"
    # An id that does not recur in the training may just number the rows of each file.
    if related.persons is not None and sizes_of(related.persons[trained]).max() > 1:
        is_known = in_groups_of(related.persons, trained)[len(training) :]
        if (is_known & ~is_left_out).any():
            is_left_out |= is_known
            reason = f"share their {related.column} with training examples, or equal them"
            hint += "; if the model is for the same persons, add --split within-users"
    if is_left_out.all():
        raise PreparationError(f"all test examples {reason}, so no score would be honest", hint=hint)
    if not is_left_out.any():
        return held_out
    note(f"test examples that {reason} are left out: {number_of(int(is_left_out.sum()), 'examples')}")
    return held_out.divided([np.flatnonzero(~is_left_out).tolist()])[0]


def copies_of(values: NDArray[Any], columns: Sequence[Column], *, only_sure: bool = False) -> Groups:
    """Return the groups of copies among encoded examples. `columns` are those of a table's vectors."""
    return copies_among(equal_examples(values), equal_cells(values, columns), only_sure=only_sure)


def equal_cells(values: NDArray[Any], columns: Sequence[Column]) -> Iterator[Groups]:
    """Yield the groups of each column. Pixels and tokens depend too much on each other to count as columns."""
    if values.dtype.kind != "f":
        return
    spans = [span for _, span in positions_of(columns)]
    if not columns:
        spans = [slice(position, position + 1) for position in range(values.shape[1])]
    for span in spans:
        yield equal_examples(values[:, span])


def _with_redated(copies: Groups, values: NDArray[Any], columns: Sequence[Column], origin: Origin) -> Groups:
    """Add the copies that differ only in their dates, as those of repeated exports do."""
    undated = [column for column in columns if not isinstance(column, DateColumn)]
    labels = label_keys(origin) if 0 < len(undated) < len(columns) else None
    if labels is None:
        return copies
    parts = [values[:, span] for column, span in positions_of(columns) if not isinstance(column, DateColumn)]
    redated = copies_of(np.hstack(parts), undated)
    is_later = redated != np.arange(len(redated))
    # If the label changes with the date, the rows are a series of observations.
    if not is_later.any() or np.mean((labels == labels[redated])[is_later]) < _SAME_LABEL:
        return copies
    return np.where(sizes_of(redated) > 1, redated, copies)


def label_keys(origin: Origin) -> NDArray[Any] | None:
    """Return a number for each example's label, if one column has the labels."""
    if origin.label not in origin.contents.table.columns:
        return None
    keys = keys_of(origin.contents[origin.label])
    return keys[origin.rows] if keys.ndim == 1 else None


def _with_persons(
    copies: Groups, origins: Sequence[Origin | None], options: SourceOptions, find_persons: FindPersons
) -> Related:
    known = [origin for origin in origins if origin is not None]
    found = persons_in(known, options, find_persons) if len(known) == len(origins) else None
    return Related(copies, *found) if found else Related(copies)


def persons_in(
    origins: Sequence[Origin], options: SourceOptions, find_persons: FindPersons
) -> tuple[Groups, str] | None:
    """Return the persons of the examples of all origins and their column, unless an option asks for known persons."""
    tables = [*map(_other_columns, origins)]
    if options.split == "within-users" or not tables[0].columns:
        return None
    column = options.person_column
    persons = find_persons(tables) if column is None else EACH_ROW
    if persons.indices is not None:
        column = persons.column
        of_rows = groups_of_persons(persons.indices)
    else:
        # In a second table, the numbers of units may begin again.
        if column is None and len(origins) == 1:
            column = column_of_units(origins[0])
        if column is None:
            return None
        of_rows = groups_of(cell for table in tables for cell in table.texts(column, "--user"))
    starts = np.cumsum([0, *map(len, tables)])
    rows = np.concatenate([origin.rows + start for origin, start in zip(origins, starts, strict=False)])
    return (groups_of_numbers(of_rows[rows]), column) if len(np.unique(of_rows)) >= MIN_USERS else None


def _other_columns(origin: Origin) -> Table:
    """Return the table without its labels and its texts or images. A model may have to recognise the person."""
    table = origin.contents.table
    others = {name: cells for name, cells in table.columns.items() if name not in (origin.label, origin.subject)}
    # A file of arrays can contain shorter ones, which do not belong to the rows.
    return table.with_columns({name: cells for name, cells in others.items() if len(cells) == len(table)})
