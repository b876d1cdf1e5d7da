"""Apply `--user-pattern` to ids and file names, to find the user who owns an example, such as `S10` in `S10_3.png`."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from fedbus.data.dataset import MAX_ID
from fedbus.data.errors import PreparationError
from fedbus.data.formats.text_files import user_pattern
from fedbus.data.images.image_sources import ImageSource
from fedbus.data.tables.column_arrays import object_column
from fedbus.data.tables.table import Table
from fedbus.data.wording import quoted


def with_users_of_cells(table: Table, column: str, pattern: str) -> Table:
    """Return the table with each cell of `column` replaced by the user that the pattern finds in it."""
    users = _users_in([cell or "" for cell in table.texts(column, "--user")], pattern)
    return table.with_columns({**table.columns, column: object_column(users)})


def with_users_of_files(images: Sequence[ImageSource], pattern: str) -> list[ImageSource]:
    """Return images with the users that the pattern finds in the names of their files."""
    users = _users_in([image.name.rpartition("/")[2] for image in images], pattern)
    return [replace(image, user=user) for image, user in zip(images, users, strict=True)]


def _users_in(names: Sequence[str], pattern: str) -> list[str]:
    """Return the user in each name: the pattern's first group, or else all that it matches, or else the whole name.

    Raises PreparationError if the pattern matches no name.
    """
    compiled = user_pattern(pattern)
    group = 1 if compiled.groups else 0
    users = [match[group] if match else None for match in map(compiled.match, names)]
    if names and not any(users):
        hint = "write a pattern for the beginning of names: '(.+)_' finds S10 in S10_3"
        raise PreparationError(f"--user-pattern matches no name, such as {quoted(names[0])}", hint=hint)
    return [(user or name)[:MAX_ID] for user, name in zip(users, names, strict=True)]
