"""List the files below a folder in a fixed order, without hidden and system files."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

_SYSTEM_NAMES = {
    *("__macosx", "@eadir", "@recycle", "#recycle", "$recycle.bin", "system volume information", "lost+found"),
    *("thumbs.db", "ehthumbs.db", "desktop.ini", "icon\r"),
}
"""Lower-case names of files and folders that macOS, Windows, Linux and network drives add to people's folders."""


class ListedPath(NamedTuple):
    """A file if `problem` is empty. Otherwise a folder whose files could not be listed, for the reason in `problem`."""

    path: Path
    problem: str = ""


def is_hidden(name: str) -> bool:
    """Return whether a file or folder name begins with a dot, or is one that an operating system adds."""
    # While a workbook is open, Excel keeps a file with ~$ before its name beside it.
    return name.startswith((".", "~$")) or name.lower() in _SYSTEM_NAMES


def files_below(
    folder: Path, *, leave_out: Path | None = None, hidden: Callable[[Path], None] = lambda path: None
) -> Iterator[ListedPath]:
    """Yield the files below a folder, sorted by name. The files of a folder come before those of its subfolders.

    Links to folders are followed. A link to one of its own parent folders is yielded with a problem instead. The folder
    `leave_out` is skipped.

    Hidden and system files and folders are skipped as well. `hidden` is called with the path of each, but not with the
    content of such a folder. The name of `folder` itself does not matter.
    """
    yield from _below(folder, leave_out.resolve() if leave_out else None, (), hidden)


def _below(
    folder: Path, leave_out: Path | None, parents: tuple[Path, ...], hidden: Callable[[Path], None]
) -> Iterator[ListedPath]:
    """List a folder recursively. `parents` are the resolved folders above it, which reveal a cycle of links."""
    real = folder.resolve()
    if real == leave_out:
        return
    if real in parents:
        yield ListedPath(folder, "a link to one of its parent folders")
        return
    try:
        with os.scandir(folder) as scan:
            entries = sorted(scan, key=lambda entry: entry.name)
    except OSError as error:
        yield ListedPath(folder, f"a folder that cannot be read: {error.strerror}")
        return
    folders = []
    for entry in entries:
        path = Path(entry.path)
        if is_hidden(entry.name):
            hidden(path)
        elif _is_folder(entry):
            folders.append(path)
        else:
            yield ListedPath(path)
    for path in folders:
        yield from _below(path, leave_out, (*parents, real), hidden)


def _is_folder(entry: os.DirEntry[str]) -> bool:
    try:
        return entry.is_dir()
    except OSError:
        # Yield a link to itself, or to a target without access rights, as a file. Reading it reports the problem.
        return False
