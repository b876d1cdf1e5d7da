"""List the files of an input, which is a folder or a single file."""

from __future__ import annotations

from functools import partial
from pathlib import Path

from fedbus.bus.process.folder_listing import ListedPath
from fedbus.data.file_access import files_below
from fedbus.data.images.image_sources import ImageSource, image_file
from fedbus.data.wording import printable


def files_of(source: Path, *, leave_out: Path | None) -> list[ImageSource]:
    """Return the files, named by their paths below a folder. ``leave_out`` is the file for the predictions."""
    folder = source if source.is_dir() else source.parent
    listed = files_below(source) if source.is_dir() else [ListedPath(source)]
    own_file = leave_out.resolve() if leave_out else None
    return [
        ImageSource(printable(path.relative_to(folder).as_posix()), None, partial(image_file, path, problem))
        for path, problem in listed
        if own_file is None or path.name != own_file.name or path.resolve() != own_file
    ]
