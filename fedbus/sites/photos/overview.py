"""Say what a site finds in its folder of photos before any run has named the classes, for ``--show``."""

from __future__ import annotations

from collections import Counter
from contextlib import ExitStack
from pathlib import PurePosixPath

from fedbus.data.errors import ImageFileError
from fedbus.data.images.decoding import read_shape
from fedbus.data.sites.photo_files import PhotoListing, with_reasons
from fedbus.data.wording import number_of, some_of
from fedbus.sites.examples.data_files import data_errors_as_problems
from fedbus.sites.learner import SiteSetup

_SHOWN_NAMES = 20


def found_lines(setup: SiteSetup) -> list[str]:
    """Describe the photos, their folders and their labels. Only the beginning of each file is read."""
    notes: list[str] = []
    photos = []
    unreadable = {}
    with data_errors_as_problems(), ExitStack() as stack:
        listing = PhotoListing((), setup.without, setup.mapping, notes.append)
        for file in listing.of(setup.data, setup.held_out, stack).files:
            try:
                read_shape(file.source.open())
                photos.append(file)
            except ImageFileError as error:
                unreadable[file.source.name] = error.message
    lines = [f"found {number_of(len(photos), 'photos')}"]
    if set_aside := sum(file.is_held_out for file in photos):
        lines[0] += f", of which {set_aside:,} are set aside for scores"
    labels = Counter(file.source.label for file in photos if file.source.label)
    if labels:
        lines.append(f"labels: {_with_counts(labels)}")
    folders = Counter(PurePosixPath(file.source.name).parent.name for file in photos)
    del folders[""]
    if folders:
        lines.append(f"folders, which give labels if a run has a class of their name: {_with_counts(folders)}")
    if unreadable:
        lines.append(f"skipped {number_of(len(unreadable), 'files')}: {with_reasons(unreadable)}")
    return [*lines, *notes]


def _with_counts(counts: Counter[str]) -> str:
    return some_of([f"{name} ({count:,})" for name, count in counts.most_common()], _SHOWN_NAMES)
