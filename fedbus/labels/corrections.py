"""Give a new run the corrections that a person has made to the labels of its photos."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from functools import cached_property

from PIL import Image

from fedbus.data.class_names import ClassLookup
from fedbus.data.dataset import Dataset, StoredImages
from fedbus.data.wording import Note, number_of
from fedbus.labels.given_labels import GivenLabels, follow_moves
from fedbus.labels.known_photos import other_lists
from fedbus.labels.label_list import LabelList
from fedbus.labels.listing import NO_CORRECTION, Entry
from fedbus.labels.photos import Recogniser, photo_id, thumbnail_of
from fedbus.labels.sketches import Form, Sketch, recognise, sketch_of
from fedbus.labels.store import Store


def corrections_for(dataset: Dataset, note: Note) -> dict[int, str]:
    """Return the corrected class of photos, by their index in the users' dataset. Only its own classes occur.

    Edits of the CSV file are taken in first, and so are the labels that other lists have for these photos. ``note``
    gets the number of used labels, and the unused ones. Without a label list, nothing is noted or created.

    Raises LabelListError for a mistake in the CSV file, such as a misspelt class.
    """
    labels = LabelList.of_folder(dataset.manifest.name)
    if dataset.manifest.image is None:
        return {}
    finder = _Finder(dataset)
    for other in other_lists(labels):
        _take_over(other, labels, dataset, finder, note)
    if not labels.exists():
        return {}
    with labels.opened() as store:
        read = labels.take_in_edits(store, note, dataset.classes)
        if not store.corrections():
            return {}
        photos = finder.photos
        with store.locked():
            carried = _carry_over(store, finder)
            sources = [entry.source for entry in dataset.manifest.entries]
            follow_moves(store, dataset.classes, photos, sources, note)
        labels.write_file(store, read, note)
        given = GivenLabels(labels, store, dataset.classes)
        entries = store.entries()

    used = given.of(photos)
    if used:
        note(f"using {_by_kind(used, dataset, photos, entries)} from {labels.path}")
    given.note_unused(photos, note, carried=carried)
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


class _Finder:
    """Finds the photos of label lists in a run's dataset, also if they were prepared for another model."""

    def __init__(self, dataset: Dataset) -> None:
        self._dataset = dataset

    @cached_property
    def photos(self) -> list[str]:
        """The id of each photo of the dataset."""
        return [photo_id(pixels) for pixels in StoredImages(self._dataset)]

    def find(self, store: Store) -> dict[str, int]:
        """Return the index in the dataset of each photo that has a correction, by its id in the store."""
        index_of = {photo: index for index, photo in enumerate(self.photos)}
        at_path = {entry.source: index for index, entry in enumerate(self._dataset.manifest.entries)}
        corrections = store.corrections()
        files = store.files()
        found = {photo: index_of[photo] for photo in corrections if photo in index_of}
        thumbnails = {photo: jpeg for photo in corrections.keys() - found.keys() if (jpeg := store.thumbnail(photo))}
        for photo, thumbnail in thumbnails.items():
            index = at_path.get(files.get(photo, ""))
            if index is not None and self._recogniser.shows(thumbnail, index):
                found[photo] = index
        if renamed := {photo: jpeg for photo, jpeg in thumbnails.items() if photo not in found}:
            times = store.correction_times()
            for earlier, photo in recognise(renamed, self._sketches).items():
                # Two photos that were both listed are different ones, unless a correction was carried over.
                is_outdated = times.get(photo, "") >= times[earlier]
                if photo not in files or is_outdated or store.have_shared_correction(photo, earlier):
                    found[earlier] = index_of[photo]
        return found

    @cached_property
    def _recogniser(self) -> Recogniser:
        return Recogniser(StoredImages(self._dataset))

    def _sketches(self, form: Form) -> dict[str, Sketch]:
        pairs = zip(self.photos, StoredImages(self._dataset), strict=True)
        return {photo: sketch_of(Image.fromarray(pixels.squeeze()), form) for photo, pixels in pairs}


def _carry_over(store: Store, finder: _Finder) -> set[str]:
    """Copy corrections to photos whose pixels were prepared for another model. Return their earlier ids."""
    corrections = store.corrections()
    times = store.correction_times()
    found = finder.find(store)
    # The newest correction is copied last, so that it counts.
    for earlier in sorted(found, key=lambda photo: corrections[photo].number):
        photo = finder.photos[found[earlier]]
        if corrections[earlier].number > corrections.get(photo, NO_CORRECTION).number:
            store.correct(photo, corrections[earlier].label, times[earlier])
    return set(found)


def _take_over(other: LabelList, labels: LabelList, dataset: Dataset, finder: _Finder, note: Note) -> None:
    """Copy the newer corrections of the dataset's photos from the list of a folder with another name."""
    with other.opened() as source:
        # A mistake in the CSV file of other photos must not stop this run.
        if not {entry.photo for entry in source.entries()}.isdisjoint(finder.photos):
            other.update_file(source, note, dataset.classes)
        corrections = source.corrections()
        found = finder.find(source) if corrections else {}
        if not found:
            return
        times = source.correction_times()
        files = source.files()
        lookup = ClassLookup(dataset.classes)
        other_lookup = ClassLookup(source.run().classes or dataset.classes)
        taken = set()
        with labels.opened() as store, store.locked():
            own = store.corrections()
            own_times = store.correction_times()
            for earlier in sorted(found, key=lambda photo: corrections[photo].number):
                photo = finder.photos[found[earlier]]
                label = corrections[earlier].label
                own_label = own.get(photo, NO_CORRECTION).label
                # The same photos may have been labelled for another task.
                is_same_task = lookup.find(label) if label else own_label and other_lookup.find(own_label)
                if not is_same_task or times[earlier] <= own_times.get(photo, ""):
                    continue
                store.correct(photo, label, times[earlier])
                store.set_file(photo, files.get(earlier, dataset.manifest.entries[found[earlier]].source))
                store.add_thumbnails({photo: thumbnail_of(StoredImages(dataset)[found[earlier]])})
                taken.add(photo)
    if taken:
        note(f"taking {len(taken):,} of your labels from {other.path}, which lists the same photos")
