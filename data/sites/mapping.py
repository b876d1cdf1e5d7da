"""Give a site's columns, classes and categories the names that the other sites use (``--map``).

Each cell is mapped by itself, so the result for one row does not depend on the others.

The rule ``Alter=age`` renames a column, and ``disease:1=yes`` replaces a value. The site's file stays unchanged. Only
tables and photos can be mapped.

`mapped` applies the rules, and keeps the original in its result as `unmapped`. Later checks and descriptions parse the
rules again against that original.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

from numpy.typing import NDArray

from fedbus.bus.process.systems import shell_line
from fedbus.data.checks.persons import has_person_number_name
from fedbus.data.errors import PreparationError
from fedbus.data.images.image_sources import ImageSource
from fedbus.data.preparing.table_use import TEXT_COLUMN
from fedbus.data.sites.column_kinds import has_plain_ids, id_kind, is_named_id
from fedbus.data.sites.source import SitePart, SiteSource
from fedbus.data.tables.column_arrays import object_column
from fedbus.data.tables.spellings import folded, plain, plain_label
from fedbus.data.tables.table import Table
from fedbus.data.tables.useless_columns import ID
from fedbus.data.wording import listed, quoted

_RULE = re.compile(r"(?P<old>.*?[^<>:])=(?P<new>.*)")
"""Divides a rule at its first equals sign, but not within a value such as ``<=50K``."""
_FORMS = 'write --map "Alter=age" for a column, or --map "disease:1=yes" for a value'
_PHOTO_LABEL = "label"
"""The column name under which rules address the classes of photos, as in ``label:Katze=cat``."""


@dataclass
class _Map:
    """The new name of each column, and its new values. Both have the site's own headers as keys."""

    names: dict[str, str] = field(default_factory=dict)
    values: dict[str, dict[str, str]] = field(default_factory=dict)

    def apply(self, part: SitePart) -> SitePart:
        """Return a copy of a table or of photos with the new names and values."""
        if isinstance(part, Table):
            return self._table(part.naming([*self.names, *self.values]))
        if isinstance(part, list):
            return [self._photo(photo) for photo in part]
        raise PreparationError("--map cannot change prepared data", hint="name the table or the photos themselves")

    def _photo(self, photo: ImageSource) -> ImageSource:
        return replace(photo, label=self._cell(_PHOTO_LABEL, photo.label) or None)

    def _cell(self, column: str, cell: str | None) -> str:
        """Return a cell's new value, or else the cell itself. The lookup ignores outer blanks, and takes 1.0 for 1."""
        return self.values.get(column, {}).get(plain_label(cell or ""), cell or "")

    def _column(self, table: Table, name: str) -> NDArray[Any]:
        """Return a column with its new values."""
        texts = table.texts(name, "--map")
        new_values = {text: self._cell(name, text) for text in set(texts)}
        cells: list[Any] = [new_values[text] for text in texts]
        if name not in table.classes:
            # A number that stays keeps its type. As a text, its point would not suit a table with decimal commas.
            originals = table.columns[name].ravel().tolist()
            for row, original in enumerate(originals):
                if isinstance(original, float) and cells[row] == texts[row]:
                    cells[row] = original
        return object_column(cells)

    def _table(self, table: Table) -> Table:
        """Map a table, and rename the columns in its metadata too. Replaced values lose their declared class names."""
        columns = dict(table.columns)
        value_labels = dict(table.value_labels)
        for name in self.values.keys() & columns.keys():
            columns[name] = self._column(table, name)
            if name in value_labels:
                labels = value_labels.pop(name).freeing(self.values[name].values())
                # If the rules have replaced all labels, the column is like one of a CSV file.
                if any(map(labels.find, set(columns[name].tolist()))):
                    value_labels[name] = labels
        classes = {name: classes for name, classes in table.classes.items() if name not in self.values}
        return replace(table.with_columns(columns), classes=classes, value_labels=value_labels).renamed(self.names)


def mapped(source: SiteSource, rules: Sequence[str], allowed: Collection[str], *, by_names: bool = False) -> SiteSource:
    """Return a site's data with the rules applied. Raise PreparationError or TableError if a rule is wrong.

    `allowed` are the columns that the site lets a model read, even if they look like ids or free text. With
    `by_names`, only its name makes a column one of ids, so that no cell can cause an error.
    """
    if not rules:
        return source
    changes = _read_rules(source, rules)
    if isinstance(source.data, Table):
        _check_kinds(source, changes, allowed, by_names=by_names)
    held_out = None if source.held_out is None else changes.apply(source.held_out)
    return replace(source, data=changes.apply(source.data), held_out=held_out, unmapped=source)


def check_values(source: SiteSource, rules: Sequence[str]) -> None:
    """Raise PreparationError for a rule whose old value no row has.

    Call this before the site connects. A single row can decide the result, so a later failure could reveal that row.
    """
    original = source.unmapped or source
    tables = [_as_table(part) for part in (original.data, original.held_out) if part is not None]
    for column, values in _read_rules(original, rules).values.items():
        cells: set[str] = set()
        for table in tables:
            if column in table.columns:
                cells.update(plain_label(cell) for cell in table.texts(column, "--map") if cell)
        if missing := sorted(values.keys() - cells):
            message = f"no row has {quoted(missing[0])} in {column}; it has {listed(map(quoted, sorted(cells)), 10)}"
            raise PreparationError(message, hint="correct --map, which takes your own value first")


def new_names(names: Iterable[str], rules: Sequence[str]) -> tuple[str, ...]:
    """Return the names that some of the site's own columns have after the rules."""
    renamed = dict(map(old_and_new, rules))
    return tuple(renamed.get(name, name) for name in names)


def label_column(rules: Sequence[str]) -> str | None:
    """Return the column that a rule such as ``answer=label`` makes the label of a table of photos."""
    pairs = map(old_and_new, rules)
    columns = (old for old, new in pairs if new == _PHOTO_LABEL and ":" not in old)
    return next(columns, None)


def photo_classes(rules: Sequence[str]) -> dict[str, str]:
    """Return the new name of each class of photos that a rule such as ``label:Katze=cat`` renames."""
    pairs = map(old_and_new, rules)
    return {old.partition(":")[2]: new for old, new in pairs if ":" in old}


def own_headers(source: SiteSource, rules: Sequence[str]) -> dict[str, str]:
    """Return the header in the site's file for each name that a rule has given."""
    if source.unmapped is None:
        return {}
    return {new: old for old, new in _read_rules(source.unmapped, rules).names.items()}


def value_changes(source: SiteSource, rules: Sequence[str]) -> list[str]:
    """Return the rules for values in words, such as "'m' by 'male' in sex"."""
    if source.unmapped is None:
        return []
    columns = _read_rules(source.unmapped, rules).values
    return [f"{old!r} by {new!r} in {column}" for column, values in columns.items() for old, new in values.items()]


def old_and_new(rule: str) -> tuple[str, str]:
    """Return the two sides of a rule. Raise PreparationError if it has none."""
    if (parts := _RULE.fullmatch(rule)) is None:
        raise PreparationError(f"cannot read --map {rule!r}", hint=_FORMS)
    return plain(parts["old"]), plain(parts["new"])


def _as_table(part: SitePart) -> Table:
    """Return a table as the same object, and photos as a new table whose only column has their classes."""
    if isinstance(part, Table):
        return part
    if isinstance(part, list):
        return Table("the list of photos", {_PHOTO_LABEL: object_column([photo.label for photo in part])})
    raise PreparationError("--map cannot change prepared data or running text", hint="leave it out")


def _read_rules(source: SiteSource, rules: Sequence[str]) -> _Map:
    """Parse the rules. One whose left side is a header renames that column, and any other replaces a value."""
    usable = _as_table(source.data)
    # With `whole_table`, a rule for a column that --without removed gets a precise error below. The identity check is
    # true if the data are a table, and false for photos.
    table = source.whole_table if source.whole_table and usable is source.data else usable
    pairs = [old_and_new(rule) for rule in rules]
    if isinstance(source.data, list):
        pairs = _for_photos(pairs, source.data)
    changes = _Map()
    for old, new in pairs:
        if old in table.columns:
            _add(changes.names, old, new)
    _check_names(table, changes.names)
    # A rule for a value may call its column by either name.
    headers = {new: old for old, new in changes.names.items()} | {name: name for name in table.columns}
    for old, new in pairs:
        if old not in table.columns:
            # Names and values may contain colons themselves, so the longest matching name wins.
            matching = [name for name in headers if old.startswith(f"{name}:")]
            name = max(matching, key=len, default=old.partition(":")[0])
            # This raises an error with a suggestion if there is no such column.
            table.column(headers.get(name, name), "--map")
            old_value = plain_label(old.removeprefix(f"{name}:"))
            _add(changes.values.setdefault(headers[name], {}), old_value, new)
    for name in (*changes.names, *changes.values):
        if name not in usable.columns:
            raise PreparationError(f"--map names {name}, which the site leaves out", hint="drop --map or --without")
    return changes


def _for_photos(pairs: Sequence[tuple[str, str]], photos: Sequence[ImageSource]) -> list[tuple[str, str]]:
    """Reword rules that call the classes of photos by the column of their table. The reader has chosen that column."""
    origin = photos[0].origin if photos else None
    if origin is None or not origin.label:
        return list(pairs)
    own = re.compile(f"^{re.escape(origin.label)}:")
    return [(own.sub(f"{_PHOTO_LABEL}:", old), new) for old, new in pairs if (old, new) != (origin.label, _PHOTO_LABEL)]


def _add(changes: dict[str, str], old: str, new: str) -> None:
    if changes.setdefault(old, new) != new:
        raise PreparationError(f"--map turns {old!r} into both {changes[old]!r} and {new!r}", hint="keep one")


def _check_names(table: Table, names: dict[str, str]) -> None:
    """Refuse a new name that is empty, or that equals another column's name apart from case and blanks."""
    all_names = [folded(names.get(name, name)) for name in table.columns]
    for old, new in names.items():
        if not new:
            raise PreparationError(f"--map gives {old} no name", hint="to leave a column out, use --without")
        if all_names.count(folded(new)) > 1:
            raise PreparationError(f"--map would give two columns the name {new!r}", hint="rename the other one too")


def _check_kinds(source: SiteSource, changes: _Map, allowed: Collection[str], *, by_names: bool) -> None:
    """Refuse rules that could disguise a column of ids or free text, unless the column is `allowed`.

    The site withholds such columns, and recognises them partly by their names. A renamed one could slip through.
    """
    for old in (*changes.names, *changes.values):
        new = changes.names.get(old, old)
        # `TEXT_COLUMN` is the name that marks free text, so a rule may neither give it nor take it away.
        renames_text = old != new and TEXT_COLUMN in (old.casefold(), new.casefold())
        if old != new and has_person_number_name(new):
            # Under a name such as `patient_id`, the column stays withheld.
            kind = ""
        elif by_names:
            kind = ID if is_named_id(source.contents.table, old) else ""
        elif old == new:
            # A rule may replace a person's name with a harmless word. The site judges the cells again afterwards.
            kind = ID if has_plain_ids(old, source.contents) else ""
        else:
            kind = id_kind(old, source.contents, source.persons)
        if new not in allowed and (renames_text or kind):
            message = f"--map names {old}, which this site regards as {'free text' if renames_text else kind}"
            raise PreparationError(message, hint=f"if a model may read it, add {shell_line(['--allow', old])}")
