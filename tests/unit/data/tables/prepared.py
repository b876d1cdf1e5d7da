"""Prepare the content of a file for a test."""

from __future__ import annotations

from pathlib import Path
from typing import Any, NamedTuple

from fedbus.data.examples import Examples
from fedbus.data.preparing.conversion import examples_of
from fedbus.data.preparing.options import SourceOptions
from fedbus.data.preparing.sources import read_sources


class Prepared(NamedTuple):
    """Examples for users, those held out if there are any, and the notes on them."""

    users: Examples
    held_out: Examples | None
    notes: list[str]

    @property
    def labels(self) -> list[str | None]:
        return [entry.label for entry in self.users.entries]


def prepared(source: str | Path, folder: Path, *, held_out: str | float | None = None, **arguments: Any) -> Prepared:
    """Prepare a file, or the text of a CSV file, in the order of its rows.

    `arguments` are fields of `SourceOptions`, and `classes` and `values` of a model.
    """
    model = {name: arguments.pop(name) for name in ("classes", "values") if name in arguments}
    options = SourceOptions(**arguments)
    paths = []
    for name, content in (("table.csv", source), ("other.csv", held_out)):
        if isinstance(content, str):
            (folder / name).write_text(content)
        paths.append(folder / name if isinstance(content, str) else content if isinstance(content, Path) else None)
    notes: list[str] = []
    assert paths[0] is not None
    contents: list[Any] = read_sources(paths[0], paths[1], options, note=notes.append)
    share = held_out if isinstance(held_out, float) else None
    other = contents[1] if len(contents) > 1 else None
    users, *others = examples_of(contents[0], options, other=other, share=share, note=notes.append, **model)
    if share is None:
        rows = sorted(
            range(len(users)), key=lambda row: [int(part) for part in users.entries[row].id.split() if part.isdigit()]
        )
        users, skipped = users.at(rows), users.skipped
        users = Examples(**{**vars(users), "skipped": skipped})
    return Prepared(users, others[0] if others else None, notes)
