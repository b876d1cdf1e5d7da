"""Give a new run the corrections that a person has made to the labels of its photos."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from pathlib import PurePosixPath

from fedbus.data.class_names import ClassLookup, FolderLookup
from fedbus.data.dataset import Dataset
from fedbus.data.wording import Note, listed, number_of
from fedbus.tools.review.label_list import LabelList
from fedbus.tools.review.photos import Recogniser, photo_id
from fedbus.tools.review.store import NO_CORRECTION, Entry, Store


def corrections_for(dataset: Dataset, note: Note) -> dict[int, str]:
    """Return the corrected class of photos, by their index in the users' dataset. Only its own classes occur.

    Edits of the CSV file are taken in first. ``note`` gets the number of used labels, and the unused ones. Without a
    label list, nothing is noted or created.

    Raises LabelListError for a mistake in the CSV file, such as a misspelt class.
    """
    labels = LabelList.of_folder(dataset.manifest.name)
    if dataset.manifest.image is None or not labels.exists():
        return {}
    with labels.opened() as store:
        read = labels.take_in_edits(store, note, dataset.classes)
        if not store.corrections():
            return {}
        photos = [photo_id(pixels) for pixels in dataset.images]
        with store.locked():
            carried = _carry_over(store, dataset, photos)
            _follow_moves(store, dataset, photos, note)
        labels.write_file(store, read, note)
        corrected = {photo: newest.label for photo, newest in store.corrections().items() if newest.label}
        files = store.files()
        entries = store.entries()

    lookup = ClassLookup(dataset.classes)
    used = {}
    without_class = []
    for index, photo in enumerate(photos):
        if photo not in corrected:
            continue
        found = lookup.find(corrected[photo])
        if len(found) == 1:
            used[index] = found[0]
        else:
            without_class.append(corrected[photo])
    if used:
        note(f"using {_by_kind(used, dataset, photos, entries)} from {labels.path}")
    if without_class:
        classes = listed(sorted(set(without_class)))
        note(f"{_not_used(len(without_class), labels)} for classes that this run lacks: {classes}")
    if absent := corrected.keys() - set(photos) - carried:
        names = listed(sorted(files.get(photo, photo) for photo in absent), 3)
        note(f"{_not_used(len(absent), labels)} for photos that have changed, or that this run lacks: {names}")
    return used


def _by_kind(used: Mapping[int, str], dataset: Dataset, photos: Sequence[str], entries: Sequence[Entry]) -> str:
    """Return a text such as "3 corrections and 1 confirmation"."""
    lookup = ClassLookup(dataset.classes)
    by_photo = {entry.photo: entry for entry in entries}
    # A photo that was prepared for another model has another id.
    by_file = {entry.file: entry for entry in entries}

    def kind_of(index: int) -> str:
        entry = by_photo.get(photos[index]) or by_file.get(dataset.manifest.entries[index].source)
        if entry is None:
            # The listed run lacks the photo, so the label that the person saw is unknown.
            return "earlier labels"
        seen = entry.label or entry.guess
        return "confirmations" if seen and used[index] in lookup.find(seen) else "corrections"

    counts = Counter(map(kind_of, used))
    kinds = (kind for kind in ("corrections", "confirmations", "earlier labels") if counts[kind])
    *first, last = (number_of(counts[kind], kind) for kind in kinds)
    return f"{', '.join(first)} and {last}" if first else last


def _not_used(count: int, labels: LabelList) -> str:
    return f"not used, but kept in {labels.store_path}: {count:,} of your labels"


def _carry_over(store: Store, dataset: Dataset, photos: Sequence[str]) -> set[str]:
    """Copy corrections to photos whose pixels were prepared for another model. Return the earlier ids of those."""
    index_of = {entry.source: index for index, entry in enumerate(dataset.manifest.entries)}
    corrections = store.corrections()
    files = store.files()
    gone = [photo for photo in corrections.keys() - set(photos) if files.get(photo) in index_of]
    if not gone:
        return set()
    recogniser = Recogniser(dataset.images)
    carried = set()
    # The newest correction is copied last, so that it counts.
    for earlier in sorted(gone, key=lambda photo: corrections[photo].number):
        index = index_of[files[earlier]]
        is_newer = corrections[earlier].number > corrections.get(photos[index], NO_CORRECTION).number
        if not is_newer:
            carried.add(earlier)
        elif (thumbnail := store.thumbnail(earlier)) and recogniser.shows(thumbnail, index):
            store.correct(photos[index], corrections[earlier].label)
            carried.add(earlier)
    return carried


def _follow_moves(store: Store, dataset: Dataset, photos: Sequence[str], note: Note) -> None:
    """Take back the correction of a photo that the person has since moved into the folder of another class."""
    lookup = FolderLookup(dataset.classes)
    corrections = store.corrections()
    files = store.files()
    sources = [entry.source for entry in dataset.manifest.entries]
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
