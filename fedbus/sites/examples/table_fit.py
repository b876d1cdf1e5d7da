"""Check that the schema of a run matches a site's table, before its rows are used.

The site does not trust the schema. It refuses a column that it lacks or withholds (``--without``), one with ids or free
text (unless ``--allow`` names it), and one that it has in another type or unit. Each check raises SiteProblemError. The
coordinator learns the kind of each refusal, so none of them may depend on a value that only a few persons have.

A column's *name* is its spelling in the schema, and its *header* that in the site's table. They match if they are equal
when ``folded``, which ignores case and blanks.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Sequence

import numpy as np

from fedbus.bus.process.systems import shell_line
from fedbus.data.examples import Examples
from fedbus.data.images.image_sources import ImageSource
from fedbus.data.person_counts import EACH_ROW, Persons
from fedbus.data.preparing.table_use import TEXT_COLUMN
from fedbus.data.sites.column_kinds import ANY_WORD, has_ids, id_kind, is_free_text, is_own_text
from fedbus.data.sites.personal.columns import kind_of_content
from fedbus.data.sites.personal.examples import personal_columns
from fedbus.data.sites.rare_values import without_outliers
from fedbus.data.sites.region_columns import has_region_name
from fedbus.data.sites.summary import shared_codes
from fedbus.data.sites.units import has_other_scale
from fedbus.data.tables.content import Content, Contents
from fedbus.data.tables.encode import positions_of
from fedbus.data.tables.notation import unit_of
from fedbus.data.tables.schema import CategoryColumn, ClassLabel, ContinuousLabel, NumberColumn
from fedbus.data.tables.single_cells import Declared, Floats, ReadColumn, have_codes
from fedbus.data.tables.spellings import folded
from fedbus.data.tables.table import Table
from fedbus.data.tables.useless_columns import MANY_ROWS
from fedbus.data.wording import listed, number_of, quoted
from fedbus.sites.learner import SiteProblemError, SiteSetup

SCHEMA_HINT = "correct your data, or ask the coordinator to change the schema"
_MAP_HINT = f"if only the name differs, join again with --map; otherwise {SCHEMA_HINT}"
CLASS_HINT = (
    'if only the name differs, join again with --map; otherwise ask the coordinator to add it to "classes" in the '
    "schema, or to name all classes with fedbus site schema --classes"
)
_FEWEST_INVALID_VALUES = 10
"""Fewest cells that show another type. At a tiny site, most cells of a column can be like ``<5`` by chance."""
_FLOAT32_ERROR = 1e-6
"""Relative error of a number that was scaled and stored as float32, which has about seven digits."""


def with_columns(table: Table, names: Sequence[str], setup: SiteSetup) -> Table:
    """Return the table with its headers spelt as ``names``. Refuse a name that the site lacks or withholds."""
    table = table.naming(names)
    withheld = {*map(folded, setup.without)}
    for name in names:
        if folded(name) in withheld:
            raise _missing(name, "--without leaves it out", SCHEMA_HINT)
        if name not in table.columns:
            raise _missing(name, f"{table.source} has {table.names}", _MAP_HINT)
    return table


def check_names_once(names: Sequence[str]) -> None:
    """Refuse a schema that has a column twice.

    Two encodings of one column could differ in a single row. The difference of their gradients would reveal that row.
    """
    for name, count in Counter(names).items():
        if count > 1:
            message = f"the run's schema has the column {quoted(name)} {count} times"
            raise SiteProblemError("unfit_data", message, hint="ask the coordinator to keep one", column=name)


def check_allowed(contents: Contents, names: Sequence[str], setup: SiteSetup, persons: Persons) -> None:
    """Refuse to encode ids and free text, as an input or as the label, unless the site's operator allows the column."""
    for name, header in _headers(contents.table, names, setup).items():
        if kind := id_kind(header, contents, persons):
            raise _withheld(name, header, kind)
        # In a few cells, long names of categories do not recur either. The rules for rare values protect them.
        can_be_judged = header == TEXT_COLUMN or contents[header].filled >= MANY_ROWS
        if can_be_judged and is_free_text(header, contents[header]):
            raise _withheld(name, header, "free text")


def check_text_allowed(contents: Contents, text: str, label: str, setup: SiteSetup) -> None:
    """Refuse to train a text model on the column ``text``, unless these texts are what the table is about.

    Ids are refused, and so are remarks beside measurements, such as a doctor's notes.
    """
    label = next((header for header in contents if folded(header) == folded(label)), label)
    for name, header in _headers(contents.table, [text], setup).items():
        if kind := id_kind(header, contents):
            raise _withheld(name, header, kind)
        if not is_own_text(header, label, contents):
            raise _withheld(name, header, "one column of a table, and not as texts to learn from")


def check_prepared_allowed(examples: Examples, setup: SiteSetup) -> None:
    """Refuse an already encoded (*prepared*) table that contains ids.

    `data prepare --like` with an edited schema can write such a table.
    """
    assert examples.table is not None
    label = examples.table.label
    # Prepared data no longer have their words. With the placeholder ``ANY_WORD``, only a column's name can suggest ids.
    contents = {label.name: ANY_WORD} if isinstance(label, ClassLabel) else {}
    for column, positions in positions_of(examples.table.columns):
        if isinstance(column, CategoryColumn):
            contents[column.name] = ANY_WORD
        elif isinstance(column, NumberColumn) and column.width == 1:
            contents[column.name] = _restored_numbers(examples, positions.start)
    allowed = {*map(folded, setup.allowed)}
    for name, content in contents.items():
        kind = "an id" if has_ids(name, content) else kind_of_content(name, content)
        if kind and folded(name) not in allowed:
            raise _withheld(name, name, kind)


def check_words_allowed(data: list[ImageSource] | Examples, setup: SiteSetup) -> None:
    """Refuse photos and prepared data whose classes or categories are personal, such as folders named after persons."""
    allowed = {*map(folded, setup.allowed)}
    for name, kind in personal_columns(data).items():
        if folded(name) not in allowed:
            raise _withheld(name, name, kind)


def _restored_numbers(examples: Examples, position: int) -> Content:
    """Undo the scaling of a prepared column. Round the numbers if all are whole but for rounding errors, as ids are."""
    numbers = examples.values[:, position].astype(np.float64)
    if examples.scaling is not None:
        numbers = numbers * examples.scaling.deviation[position] + examples.scaling.mean[position]
    rounding = _FLOAT32_ERROR * np.abs(numbers).max(initial=1)
    if np.allclose(numbers, numbers.round(), rtol=0, atol=rounding):
        numbers = numbers.round()
    return Content("number", numbers)


def _headers(table: Table, names: Sequence[str], setup: SiteSetup) -> dict[str, str]:
    """Return the headers of the columns to check, by name. Those that ``--allow`` names are exempt."""
    renamed = with_columns(table, names, setup)
    # Renaming keeps the order of the columns, so this pairs each name with its header.
    headers = dict(zip(renamed.columns, table.columns, strict=False))
    allowed = {*map(folded, setup.allowed)}
    checked = [name for name in names if folded(name) not in allowed]
    # A sparse table has no header for a column of zeros.
    return {name: headers[name] for name in checked if name in headers}


def _withheld(name: str, header: str, kind: str) -> SiteProblemError:
    """Return the error for a sensitive column. To the coordinator, it looks the same as that for a missing column."""
    option = shell_line(["--allow", header])
    hint = f"ask the coordinator to remove it from the schema; if it is harmless, join again with {option}"
    return _missing(name, f"this site regards it as {kind}", hint)


def _missing(name: str, reason: str, hint: str) -> SiteProblemError:
    message = f"the run needs the column {quoted(name)}, but {reason}"
    return SiteProblemError("missing_column", message, hint=hint, column=name)


def invalid_values_in_words(name: str, cells: Counter[str], location: str) -> str:
    """Describe the cells of a column that do not fit, for the site's operator."""
    examples = listed(quoted(cell) for cell, _ in cells.most_common())
    rows = number_of(cells.total(), "rows")
    return f"{quoted(name)} does not fit the study in {rows} ({examples}), first in {location}"


def check_width(table: Table, column: Declared) -> None:
    """Refuse a column whose cells have more or fewer numbers than the schema declares."""
    declared = column.width if isinstance(column, NumberColumn) else 1
    found = math.prod(table.columns[column.name].shape[1:])
    if found != declared:
        message = f"{table.source}: {column.name} has {number_of(found, 'values')} in each row, and the run {declared}"
        raise SiteProblemError("unreadable_column", message, hint=SCHEMA_HINT, column=column.name)


def check_type(table: Table, column: Declared, read: ReadColumn, min_count: int, persons: Persons = EACH_ROW) -> None:
    """Refuse a column of numbers, dates or yes/no values that the table has in another type or unit."""
    if isinstance(column, CategoryColumn | ClassLabel):
        return
    invalid_values = np.flatnonzero(read.is_invalid)
    is_mostly_invalid = len(invalid_values) > read.fitting and len(invalid_values) >= _FEWEST_INVALID_VALUES
    if is_mostly_invalid and persons.count(invalid_values) >= min_count:
        raise _other_type(table, column, read.texts(invalid_values), int(invalid_values[0]))
    if isinstance(column, NumberColumn | ContinuousLabel) and (column.low or column.high):
        _check_scale(column, read.values, min_count, persons)


def _other_type(table: Table, column: Declared, cells: Counter[str], first_row: int) -> SiteProblemError:
    """Return the error for a column in which most filled cells are the invalid values ``cells``."""
    name = column.name
    units = {unit_of(cell) for cell in cells}
    if isinstance(column, NumberColumn | ContinuousLabel) and "" not in units:
        message = f"{name} is in {listed(sorted(units))} here, and the run has {column.unit or 'no unit'}"
        return SiteProblemError("other_unit", message, hint=SCHEMA_HINT, column=name)
    kind = "number" if isinstance(column, ContinuousLabel) else column.type
    first_cell = next(iter(cells))
    location = f"{table.source}, {table.row(first_row)}"
    message = f"{location}: {name} is {quoted(first_cell)}, and the run needs the type {kind}"
    return SiteProblemError("unreadable_column", message, hint=SCHEMA_HINT, column=name)


def _check_scale(column: NumberColumn | ContinuousLabel, values: Floats, min_count: int, persons: Persons) -> None:
    """Refuse a column whose numbers lie so far from the schema's range that they seem to have another unit."""
    name = column.name
    # `fedbus site schema` compares the scales too, but not those of a site that has joined later. Outliers are left
    # out, so that a few persons cannot cause the refusal.
    is_code = have_codes(values, shared_codes(values, persons, min_count))
    numbers = without_outliers(np.where(is_code, np.nan, values), min_count, persons)
    # A column called "hospital", "state" or the like has codes, which are expected to differ between sites.
    if has_other_scale(numbers, column) and not has_region_name(name) and "differences" not in column.accept:
        raise SiteProblemError(
            "other_unit",
            f"{name} has the mean {numbers.mean():.4g} here, and the run expects about {column.low:.4g} to "
            f"{column.high:.4g}, so it seems to have another unit",
            hint='convert it; if it is right, ask the coordinator to add "accept": ["differences"] to it in the schema',
            column=name,
        )
