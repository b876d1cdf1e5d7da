"""List the files below a folder, in the same order on every machine, however deep or tangled it is."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

from fedbus.bus.errors import FedbusError

MAX_DEPTH = 100
"""Most folders between the listed one and a file. Datasets have at most five or so."""
MAX_REPEATS = 100_000
"""Most names that are listed again because links lead to the same folders. A few links can multiply them endlessly."""
_SAFE_LENGTH = 200
"""Characters of a path that every system takes."""


class TangledLinksError(FedbusError):
    """Links below a folder lead to the same folders again and again. Remove them, or name a folder without them."""

    code = "tangled_links"


class ListedPath(NamedTuple):
    """A file if `problem` is empty. Otherwise a file or folder that is left out, for the reason in `problem`."""

    path: Path
    problem: str = ""


def walk(folder: Path, *, skips: Callable[[Path], bool], leave_out: Path | None = None) -> Iterator[ListedPath]:
    """Yield the files below a folder, sorted by name. The files of a folder come before those of its subfolders.

    Links to folders are followed. A link to one of its own parent folders is yielded with a problem instead, as are a
    folder beyond `MAX_DEPTH` and a path that is too long for the system.

    Args:
        skips: decides for each file and folder whether to pass over it.
        leave_out: a folder to pass over, under whatever name it appears.

    Raises:
        TangledLinksError: links repeat more than `MAX_REPEATS` names.
    """
    left_out = leave_out.resolve() if leave_out else None
    seen: set[Path] = set()
    repeats = 0
    # Each folder comes with its resolved path, and with those of the folders above it.
    waiting: list[tuple[Path, Path, tuple[Path, ...]]] = [(folder, folder.resolve(), ())]
    while waiting:
        path, real, parents = waiting.pop()
        if real == left_out:
            continue
        entries, problem = _entries(path, real, parents)
        if problem:
            yield ListedPath(path, problem)
        if real in seen:
            repeats += len(entries)
        if repeats > MAX_REPEATS:
            message = f"links below {folder} lead to the same folders again and again, such as to {real}"
            raise TangledLinksError(message, hint="remove these links, or name a folder without them")
        seen.add(real)
        below = []
        for entry in entries:
            inner = Path(entry.path)
            if skips(inner):
                continue
            if _is_folder(entry):
                target = inner.resolve() if entry.is_symlink() else real / entry.name
                below.append((inner, target, (*parents, real)))
            elif len(entry.path) > _SAFE_LENGTH and not os.path.lexists(inner):
                yield ListedPath(inner, "its path is too long for this system")
            else:
                yield ListedPath(inner)
        waiting += reversed(below)


def _entries(folder: Path, real: Path, parents: tuple[Path, ...]) -> tuple[list[os.DirEntry[str]], str]:
    """Return the sorted entries of a folder, or else why it is not listed."""
    if real in parents:
        return [], "a link to one of its parent folders"
    if len(parents) > MAX_DEPTH:
        return [], f"a folder more than {MAX_DEPTH} folders deep"
    try:
        with os.scandir(folder) as scan:
            return sorted(scan, key=lambda entry: entry.name), ""
    except OSError as error:
        return [], f"a folder that cannot be read: {error.strerror}"


def _is_folder(entry: os.DirEntry[str]) -> bool:
    try:
        return entry.is_dir()
    except OSError:
        # Yield a link to itself, or to a target without access rights, as a file. Reading it reports the problem.
        return False


def files_below(folder: Path) -> dict[str, Path]:
    """Return all files that ``walk`` finds below a folder, by their sorted relative names."""
    paths = (listed.path for listed in walk(folder, skips=lambda path: False))
    # Windows would compare whole paths without regard to case.
    ordered = sorted(paths, key=lambda path: path.parts)
    return {path.relative_to(folder).as_posix(): path for path in ordered if path.is_file()}
