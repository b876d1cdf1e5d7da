"""Count the rows and the persons in which two versions of a site's data differ.

A site sends only sums over its rows. But if it sent sums over two nearly equal versions of its data, their difference
would reveal the changed rows. To notice that, it keeps the key of each row of every version from which it has sent
results.

`Keys | int` stands for the keys of some rows, or only for their number if a table lacks the columns to compare.
"""

from __future__ import annotations

import math
from collections.abc import Collection, Mapping, Sequence

import numpy as np

from fedbus.data.person_counts import Persons
from fedbus.data.sites.content_keys import Keys, exact_row_keys, paired_keys, row_keys, text_keys
from fedbus.data.sites.source import SitePart, SiteSource, label_keys
from fedbus.data.sites.split_rule import Split
from fedbus.data.tables.content import Contents
from fedbus.data.tables.spellings import folded
from fedbus.data.tables.table import Table


def compared_columns(source: SiteSource, allowed: Collection[str]) -> tuple[str, ...]:
    """Return the columns of a table by which versions are compared: all but ids, unless the site has `allowed` those.

    An export may renumber the ids. All rows would then seem to differ, although the sums differ in only a few.
    """
    if not isinstance(source.data, Table):
        return ()
    used = {*source.key_columns, *allowed}
    return tuple(name for name in source.data.columns if name in used)


def version_keys(source: SiteSource, columns: Sequence[str]) -> list[Keys | int]:
    """Return two entries: the keys of the site's data, and those of its separate held-out file, which may be empty."""
    # `whole_table` includes the columns that the site now leaves out, by which an earlier version may be compared.
    has_whole_table = isinstance(source.data, Table) and source.whole_table is not None
    parts = (source.whole_table if has_whole_table else source.data, source.held_out)
    return [_keys_of(part, source, columns) for part in parts]


def _keys_of(part: SitePart | None, source: SiteSource, columns: Sequence[str]) -> Keys | int:
    if part is None:
        return np.empty(0, np.uint64)
    if isinstance(part, Mapping):
        # Running text for a language model is compared line by line.
        lines = (line for text in part.values() for line in text.splitlines())
        return text_keys(line for line in lines if line.strip())
    if not isinstance(part, Table):
        # For images and prepared examples, a new label is a change too. The `Split` matters only for tables.
        return paired_keys(source.keys_of(part, Split()), label_keys(part))
    table = part.naming(columns)
    if not columns or any(name not in table.columns for name in columns):
        return len(table)
    table = table.with_columns({name: table.columns[name] for name in columns})
    contents = Contents(table, source.contents.notation)
    # The split has usually hashed the same columns already. It also takes those whose names differ only in case.
    has_clear_names = len({*map(folded, part.columns)}) == len(part.columns)
    is_hashed = part is not source.held_out and tuple(columns) == source.key_columns and has_clear_names
    return exact_row_keys(contents, source.row_keys(source.key_columns) if is_hashed else row_keys(contents, contents))


def differing_rows(before: Keys | int, now: Keys | int) -> int:
    """Return the fewest rows to add, remove or edit between two versions. An int is a version's number of rows."""
    if isinstance(before, int) or isinstance(now, int):
        return abs(_length(now) - _length(before))
    # Count for each distinct key how many more rows have it now than before.
    _, groups = np.unique(np.concatenate([before, now]), return_inverse=True)
    surplus = np.bincount(groups, weights=np.repeat([-1, 1], [len(before), len(now)]))
    added = surplus[surplus > 0].sum()
    removed = -surplus[surplus < 0].sum()
    # An edited row appears as one added and one removed, and must count only once.
    return int(max(added, removed))


def person_keys(keys: Keys | int, persons: Persons) -> Keys | int:
    """Return a key for each person, from those of their rows. It does not depend on their id, nor on any order."""
    if not persons.recur:
        return keys
    if isinstance(keys, int):
        return persons.total(keys)
    assert persons.indices is not None
    # The rows without an id count as one person. The sums wrap around.
    _, owners = np.unique(persons.indices, return_inverse=True)
    sums = np.zeros(owners.max(initial=-1) + 1, np.uint64)
    np.add.at(sums, owners, keys)
    return sums


def differing_persons(before: Keys | int, of_persons: Keys | int | None, now: Keys | int, persons: Persons) -> int:
    """Return the fewest persons whose rows differ between two versions.

    Args:
        before, now: the keys of the rows. Those of today are in the order of `persons`.
        of_persons: the `person_keys` of the earlier version, or None if it is not known to have had recurring persons.
    """
    rows = differing_rows(before, now)
    if not rows or (of_persons is None and not persons.recur):
        return rows
    with_new_rows = 0
    if not (isinstance(before, int) or isinstance(now, int)):
        with_new_rows = persons.count(~np.isin(now, before))
    if of_persons is None:
        changed = math.ceil(rows / persons.most_rows)
    else:
        changed = differing_rows(of_persons, person_keys(now, persons))
    return min(rows, max(1, changed, with_new_rows))


def _length(keys: Keys | int) -> int:
    return keys if isinstance(keys, int) else len(keys)
