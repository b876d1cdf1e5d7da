"""Hold a site's data, and the division of them into training data and held-out data."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from functools import cached_property

import numpy as np
from numpy.typing import NDArray

from fedbus.data.errors import PreparationError
from fedbus.data.example_groups import (
    Groups,
    are_equal_by_chance,
    copies_among,
    groups_of_numbers,
    groups_of_persons,
    in_groups_of,
    sizes_of,
)
from fedbus.data.examples import Examples
from fedbus.data.findings import Finding
from fedbus.data.formats.text_files import Texts
from fedbus.data.images.image_sources import ImageSource
from fedbus.data.person_counts import EACH_ROW, Persons
from fedbus.data.preparing.related import equal_cells
from fedbus.data.sites.content_keys import Keys, image_keys, key_columns, key_of, row_keys, text_keys, value_keys
from fedbus.data.sites.persons import find_persons, header_of_users, ids_in, table_of_users
from fedbus.data.sites.split import (
    Rows,
    divide_texts,
    shuffled_positions,
    side_keys,
    sides_by_content,
    sides_by_position,
)
from fedbus.data.sites.split_rule import Split
from fedbus.data.tables.content import Contents
from fedbus.data.tables.notation import find_notation
from fedbus.data.tables.questions import Ids
from fedbus.data.tables.spellings import folded
from fedbus.data.tables.table import Cells, Table
from fedbus.data.wording import Note, number_of

SitePart = Table | list[ImageSource] | Examples | Texts
"""A site's training data or its held-out data. `Examples` are prepared already."""
_NO_EXAMPLE = 0
"""Placeholder in `Split.first_keys` for a row of units such as "kg", which had a position but is no example."""


@dataclass(frozen=True)
class SiteSource:
    """A site's data, and its separate data for evaluation if it has any.

    Attributes:
        findings: warnings of the data checks, if the data are a prepared dataset that has recorded some.
        whole_table: the table before ``--without`` removed columns. An earlier run's keys may depend on those columns.
        has_unit_row: whether a row of units was removed from the top of the table. Earlier versions counted it.
        unmapped: the data before the rules of ``--map`` rewrote them. The keys come from these data, so that a new rule
            moves no row to the other side.
        as_read: `data` and `held_out` with all their columns, or None for a part that was not read as a table.
    """

    data: SitePart
    held_out: SitePart | None = None
    findings: tuple[Finding, ...] = ()
    whole_table: Table | None = None
    has_unit_row: bool = False
    unmapped: SiteSource | None = None
    as_read: tuple[Table | None, ...] = (None, None)
    _row_keys: dict[tuple[str, ...], Keys] = field(default_factory=dict, init=False, repr=False, compare=False)

    @cached_property
    def contents(self) -> Contents:
        """The contents of the columns. Only a table has them."""
        assert isinstance(self.data, Table)
        return Contents(self.data, find_notation(self.data, self.data.columns))

    @cached_property
    def persons(self) -> Persons:
        """The persons of the examples of `data`, followed by those of `held_out`."""
        parts = [part for part in (self.data, self.held_out) if part is not None]
        return find_persons([*map(_with_ids, parts, self.as_read, strict=False)])

    @property
    def ids(self) -> Ids:
        """How well the data name their persons."""
        return ids_in(self.with_all_columns, self.persons)

    @property
    def with_all_columns(self) -> Table:
        """A row for each example of `data`, also with the columns that the site leaves out or renames."""
        return _with_ids(self.data, self.as_read[0])

    def id_keys(self, rows: Rows) -> Keys:
        """Return the keys of the ids of the persons in some rows of `data`."""
        column = self.persons.column
        table = self.with_all_columns
        ids = table.with_columns({column: table.columns[column]}).at(rows)
        return text_keys(cell or "" for cell in ids.texts(column, "--user"))

    def equal_cells(self, columns: tuple[str, ...]) -> Iterator[Groups]:
        """Yield the groups of equal cells in each of these columns, if the examples are rows."""
        if isinstance(self.data, Examples):
            yield from equal_cells(self.data.values, self.data.table.columns if self.data.table else ())
        elif isinstance(self.data, Table):
            for name in columns:
                yield groups_of_numbers(self.keys_of(self.data, Split(columns=(name,))))

    @cached_property
    def key_columns(self) -> tuple[str, ...]:
        """The columns that make up the content of a table's row."""
        return tuple(key_columns(self.contents, self.row_keys))

    def row_keys(self, columns: tuple[str, ...]) -> Keys:
        """Return the keys of `data`, from these columns if it is a table. Callers share the array."""
        if columns not in self._row_keys:
            self._row_keys[columns] = self.keys_of(self.data, Split(columns=columns))
        return self._row_keys[columns]

    def divided(self, split: Split) -> Division:
        """Compute the keys, and complete a new `split` with the columns and positions that later calls must reuse.

        Raise PreparationError if there are no examples.
        """
        if self.unmapped is not None:
            return replace(self.unmapped.divided(split), source=self)
        if not len(self.data):
            raise PreparationError("the data have no examples", hint="add some")
        if split == Split():
            split = Split(by_person=True)
        # A new split has no columns yet. Choose those that are hashed once, so that a later column changes no key.
        if isinstance(self.data, Table) and not split.columns:
            split = split.model_copy(update={"columns": self.key_columns})
        keys = self.row_keys(split.columns)
        # Earlier versions chose the side by an example's position in the file, and runs that began then keep that
        # division.
        if split.by_position and not split.first_keys:
            skipped = [_NO_EXAMPLE] if self.has_unit_row else []
            split = split.model_copy(update={"first_keys": (*skipped, *keys.tolist())})
        return Division(self, split, keys)

    def keys_of(self, part: SitePart, split: Split) -> Keys:
        """Return the key of each example in a part, or of each running text."""
        if isinstance(part, Mapping):
            return text_keys(part.values())
        if isinstance(part, Examples):
            return value_keys(part.values)
        if isinstance(part, list):
            return image_keys(part)
        # `whole_table` belongs only to `data`. The test of identity tells that from a separate held-out table.
        table = self.whole_table if part is self.data and self.whole_table else part
        wanted = {folded(name) for name in split.columns}
        names = [name for name in table.columns if folded(name) in wanted]
        # Keep only the key columns, because an array that the site leaves out may have another length than the table.
        # If none of them exists any more, all columns of the part count.
        table = table.with_columns({name: table.columns[name] for name in names or part.columns})
        return row_keys(Contents(table, self.contents.notation), table.columns)


@dataclass(frozen=True)
class Division:
    """A site's data with the side of each example. ``split`` has all that is needed to divide them alike again."""

    source: SiteSource
    split: Split
    keys: Keys

    @cached_property
    def _side_keys(self) -> Keys:
        if not self.split.by_person:
            return self.keys
        source = self.source
        cells = (source.unmapped or source).equal_cells(self.split.columns)
        by_chance = are_equal_by_chance(groups_of_numbers(self.keys), cells)
        indices = source.persons.indices
        persons = np.arange(len(self.keys)) if indices is None else groups_of_persons(indices)
        return side_keys(self.keys, by_chance, persons, source.id_keys)

    def rows(self) -> tuple[Rows, Rows]:
        """Return the indices of the training examples and of the held-out ones, both shuffled."""
        if self.source.held_out is None:
            if self.split.by_position:
                return sides_by_position(self.keys, self.split.first_keys)
            return sides_by_content(self._side_keys)
        # The site has separate data for evaluation, so all examples train. Sorting by hash shuffles them.
        if self.split.by_position:
            return shuffled_positions(len(self.keys)), np.empty(0, np.int64)
        return np.argsort(self.keys, kind="stable"), np.empty(0, np.int64)

    def parts(self) -> list[SitePart]:
        """Return the data for training, and those for evaluation unless there are none."""
        data = self.source.data
        held_out = self.source.held_out
        if isinstance(data, Mapping):
            return [*divide_texts(data, self.split)] if held_out is None else [data, held_out]
        parts = [_at(data, rows) for rows in self.rows() if len(rows)]
        return parts if held_out is None else [*parts, held_out]

    def persons(self) -> list[Persons]:
        """Return the persons of each of the `parts`."""
        source = self.source
        if isinstance(source.data, Mapping):
            return [EACH_ROW for _ in self.parts()]
        persons = [source.persons[rows] for rows in self.rows() if len(rows)]
        return persons if source.held_out is None else [*persons, source.persons[len(source.data) :]]

    def scored_parts(self, note: Note) -> tuple[list[SitePart], list[Persons]]:
        """Return `parts` and `persons`, without those of the site's own test examples that the training has seen."""
        parts = self.parts()
        persons = self.persons()
        held_out = self.source.held_out
        rows = np.flatnonzero(~self.known_test_examples())
        if not isinstance(held_out, Table | list) or len(rows) == len(held_out):
            return parts, persons
        count = number_of(len(held_out) - len(rows), "examples")
        note(f"left out {count} of --held-out, because --data has the same persons or equal examples")
        if not len(rows):
            return parts[:1], persons[:1]
        return [parts[0], _at(held_out, rows)], [persons[0], persons[1][rows]]

    def known_test_examples(self) -> NDArray[np.bool]:
        """Return which examples of the site's own `held_out` have a copy or their person in `data`.

        The cells decide before a run's schema reads them, so that no coordinator can probe with the count.
        """
        held_out = self.source.held_out
        # Stored splits stay, and `fedbus data prepare` has chosen the test set of prepared examples.
        is_checked = self.split.by_person and isinstance(held_out, Table | list)
        if not is_checked or type(held_out) is not type(self.source.data):
            return np.zeros(len(held_out or ()), bool)
        source = self.source.unmapped or self.source

        def equal_in(columns: tuple[str, ...]) -> Groups:
            parts = [part for part in (source.data, source.held_out) if part is not None]
            return groups_of_numbers(np.concatenate([source.keys_of(part, Split(columns=columns)) for part in parts]))

        trained = slice(len(self.keys))
        cells = (equal_in((name,)) for name in self.split.columns)
        is_trained = in_groups_of(copies_among(equal_in(self.split.columns), cells, only_sure=True), trained)
        indices = self.source.persons.indices
        if indices is not None:
            persons = groups_of_persons(indices)
            # An id that does not recur in the training may just number the rows of each file.
            if sizes_of(persons[trained]).max() > 1:
                is_trained |= in_groups_of(persons, trained)
        return is_trained[len(self.keys) :]

    def fingerprint(self) -> int:
        """Return a number that changes with the examples, but not with their order or their notation."""
        source = self.source.unmapped or self.source
        fingerprints = [np.sort(self.keys + label_keys(source.data)).tobytes()]
        if source.held_out is not None:
            keys = source.keys_of(source.held_out, self.split)
            fingerprints.append(np.sort(keys + label_keys(source.held_out)).tobytes())
        return key_of(b" ".join(fingerprints))


def _with_ids(part: SitePart, as_read: Table | None) -> Table:
    """Return a table with a row for each example of a part, and with all columns that may name its person."""
    if isinstance(part, Mapping):
        # Running texts get their persons once they are cut into examples.
        return table_of_users([None] * len(part))
    if as_read is None and isinstance(part, Table):
        return part
    if as_read is None:
        assert not isinstance(part, Table)
        entries = part if isinstance(part, list) else part.entries
        schema = None if isinstance(part, list) else part.table
        return table_of_users([entry.user for entry in entries], schema.user if schema else None)
    if isinstance(part, list):
        return as_read.at(np.array([image.row for image in part], np.int64))
    if isinstance(part, Examples):
        return as_read.at(part.origin.rows) if part.origin else as_read
    # A column that `--map` has renamed counts under both names.
    columns = {**as_read.columns, **part.columns}
    if as_read.user:
        users = as_read.cells(as_read.user)
        names = users.values if isinstance(users, Cells) else ()
        columns[header_of_users(names, as_read.user)] = as_read.columns[as_read.user]
    return part.with_columns(columns)


def _at(data: Table | list[ImageSource] | Examples, rows: Rows) -> SitePart:
    if isinstance(data, list):
        return [data[row] for row in rows]
    return data.at(rows)


def label_keys(part: SitePart) -> Keys:
    """Return a hash of each example's label, to add to its key so that a changed label changes the fingerprint.

    Tables and running texts have no separate labels. They get a single 0, which broadcasts to all keys.
    """
    if isinstance(part, Table | Mapping):
        return np.zeros(1, np.uint64)
    entries = part if isinstance(part, list) else part.entries
    return text_keys(entry.label or "" for entry in entries)
