"""Match the labels that a person has given with the photos and the classes of a run."""

from __future__ import annotations

from collections.abc import Sequence, Set
from pathlib import PurePosixPath

from fedbus.data.class_names import FolderLookup
from fedbus.data.wording import Note, listed
from fedbus.labels.label_list import LabelList
from fedbus.labels.listing import NO_CORRECTION, MatchedLabels
from fedbus.labels.store import Store


class GivenLabels(MatchedLabels):
    """The present labels of a list, for a run with these classes."""

    def __init__(self, labels: LabelList, store: Store, classes: Sequence[str]) -> None:
        super().__init__(store.corrections(), classes)
        self._labels = labels
        self._files = store.files()

    def note_unused(self, photos: Sequence[str], note: Note, *, carried: Set[str] = frozenset()) -> None:
        """Note the labels whose class or photo the run lacks. ``carried`` are earlier ids of its photos."""
        lacking = self.with_other_class(photos).values()
        if lacking:
            note(
                f"{self._not_used(len(lacking))} for classes that this run lacks: {listed(sorted(set(lacking)))}. "
                "If a class has a new name, move its labels on the review page"
            )
        if absent := self._given.keys() - set(photos) - carried:
            names = listed(sorted(self._files.get(photo, photo) for photo in absent), 3)
            note(f"{self._not_used(len(absent))} for photos that have changed, or that this run lacks: {names}")

    def _not_used(self, count: int) -> str:
        return f"not used, but kept in {self._labels.store_path}: {count:,} of your labels"


def follow_moves(
    store: Store, classes: Sequence[str], photos: Sequence[str], sources: Sequence[str], note: Note
) -> None:
    """Take back the correction of a photo that the person has since moved into the folder of another class.

    Args:
        sources: the present file of each photo.
    """
    lookup = FolderLookup(classes)
    corrections = store.corrections()
    files = store.files()
    present = set(sources)
    for photo, source in zip(photos, sources, strict=True):
        label = corrections.get(photo, NO_CORRECTION).label
        if label is None or photo not in files or files[photo] in present:
            continue
        folder = PurePosixPath(source).parent.name
        named = lookup.find(folder)
        if named and label not in named and folder != PurePosixPath(files[photo]).parent.name:
            store.correct(photo, None)
            note(f"{source} was moved after you gave it the class {label!r}, so its folder now gives its class")
        store.set_file(photo, source)
