"""List the files below a folder in a fixed order, without hidden and system files."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from pathlib import Path

from fedbus.bus.process.folder_listing import ListedPath, walk
from fedbus.bus.process.folder_locks import LOCK_PREFIX
from fedbus.data.wording import Note, printable, short

SHOWN_PATH = 200
"""Characters of a skipped path that a message shows."""

_SYSTEM_NAMES = {
    *("__macosx", "@eadir", "@recycle", "#recycle", "$recycle.bin", "system volume information", "lost+found"),
    *("thumbs.db", "ehthumbs.db", "desktop.ini", "icon\r"),
}
"""Lower-case names of files and folders that macOS, Windows, Linux and network drives add to people's folders."""


def is_hidden(name: str) -> bool:
    """Return whether a file or folder name begins with a dot, or is one that an operating system adds."""
    # While a workbook is open, Excel keeps a file with ~$ before its name beside it.
    return name.startswith((".", "~$")) or name.lower() in _SYSTEM_NAMES


def files_below(
    folder: Path, *, leave_out: Path | None = None, hidden: Callable[[Path], None] = lambda path: None
) -> Iterator[ListedPath]:
    """Yield what `walk` does, without hidden and system files and folders.

    `hidden` is called with the path of each of these, but not with the content of such a folder. The name of `folder`
    itself does not matter.
    """

    def skips(path: Path) -> bool:
        # The running command may have put its own lock here.
        if is_hidden(path.name) and not path.name.startswith(LOCK_PREFIX):
            hidden(path)
        return is_hidden(path.name)

    return walk(folder, skips=skips, leave_out=leave_out)


def listable_files(folder: Path, *, leave_out: Path | None, note: Note) -> Iterator[Path]:
    """Yield the files of `files_below` that have no problem, and pass a sentence on each other path to `note`."""
    for path, problem in files_below(folder, leave_out=leave_out):
        if problem:
            note(f"skipped {short(printable(path.relative_to(folder).as_posix()), SHOWN_PATH)}: {problem}")
        else:
            yield path
