"""Fill a label list with the photos of a run."""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterable, AsyncIterator, Mapping, Sequence
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.label_weights import weighs_labels
from fedbus.agents.core.schemas.events import ImagesLabelled, RunStarted
from fedbus.agents.core.schemas.photo_labels import Answer, Answers, UserPhotos
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.core.views.contents import contents_of
from fedbus.bus.errors import FedbusError, ObjectMissingError
from fedbus.bus.interface import EventBus, get_large, stored_events
from fedbus.bus.recording.documents import read_document
from fedbus.bus.schemas.subjects import filter_of
from fedbus.data.user_dataset import decode_examples
from fedbus.data.wording import Note
from fedbus.labels.errors import LabelListError
from fedbus.labels.label_list import LabelList
from fedbus.labels.listing import Entry, ListedRun, entry_of
from fedbus.labels.photos import photo_id, thumbnail_of
from fedbus.runs.lookup import first_event

_BATCH = 200
"""Photos that are in memory at once."""


class RunList(NamedTuple):
    """The label list for the photos of a run, and the run's dataset."""

    labels: LabelList
    dataset: RunDataset


class LabelledPhoto(NamedTuple):
    """One of the users' photos.

    Attributes:
        file: its path below the folder of photos.
        pixels: as the model and the labeller have seen it, [height, width, channels].
        label: the index of its class in the run, or None if it has no label.
        is_by_person: whether that label is from a class folder or a correction.
        answer: the labeller's own, even if it is unsure, or a person has chosen another class.
        is_in_class_folder: whether a folder gives it a true label, which a correction may have replaced.
    """

    file: str
    pixels: NDArray[np.uint8]
    label: int | None
    is_by_person: bool
    answer: Answer
    is_in_class_folder: bool = False


async def list_of_run(bus: EventBus, started: RunStarted) -> RunList | None:
    """Return where a run's labels are listed, or None if it has no labeller or does not know its photos' files."""
    has = contents_of(started)
    if not (has.labeller and has.images):
        return None
    dataset = await read_document(bus, started.dataset, RunDataset)
    if not any(user.photos for user in dataset.users):
        return None
    return RunList(LabelList.of_folder(dataset.name), dataset)


async def list_labels(bus: EventBus, started: RunStarted, note: Note) -> LabelList | None:
    """Write the labels that a run has so far into its list, and return the list. Without labels, return None.

    Raises:
        ObjectMissingError: the photos were deleted, or are not in the recording.
        LabelListError: the list cannot be written.
    """
    found = await list_of_run(bus, started)
    first = await first_event(bus, started.run)
    if found is None or first is None:
        return None
    labels, dataset = found
    # A simulation may be set in the future, and would then keep all real runs out of the list.
    now = time.time()
    started_at = min(first.event.time.timestamp(), now) if first.event.time else now
    carries_over = weighs_labels(started.config)
    run = ListedRun(name=started.run, started_at=started_at, classes=dataset.classes, carries_over=carries_over)
    has_photos = await fill_list(labels, run, labelled_photos(bus, started, dataset), note)
    return labels if has_photos else None


async def list_if_possible(bus: EventBus, started: RunStarted, note: Note) -> LabelList | None:
    """Call ``list_labels`` beside other work, for which its failure is only a note."""
    try:
        return await list_labels(bus, started, note)
    except ObjectMissingError:
        # Most recordings lack the photos. The list is from the run itself then.
        return None
    except (FedbusError, OSError) as error:
        reason = error.with_hint if isinstance(error, FedbusError) else error
        note(f"the list of labels was not written: {reason}")
        return None


async def fill_list(labels: LabelList, run: ListedRun, photos: AsyncIterable[LabelledPhoto], note: Note) -> bool:
    """Let a list show these photos, unless it shows a later run. Without photos, create nothing and return False."""
    entries: list[Entry] = []
    batch: list[LabelledPhoto] = []
    in_class_folders: set[str] = set()
    answers: dict[str, Answer] = {}
    async for photo in photos:
        batch.append(photo)
        answers[photo.file] = _answer_of(photo)
        if photo.is_in_class_folder:
            in_class_folders.add(photo.file)
        if len(batch) == _BATCH:
            entries += await asyncio.to_thread(_store_photos, labels, batch, run.classes)
            batch = []
    if batch:
        entries += await asyncio.to_thread(_store_photos, labels, batch, run.classes)
    if entries:
        in_folders = [entry for entry in entries if entry.file in in_class_folders]
        await asyncio.to_thread(_store_run, labels, run, entries, in_folders, answers, note)
    return bool(entries)


def _answer_of(photo: LabelledPhoto) -> Answer:
    # The answers in earlier recordings do not say whether they were rejected.
    is_rejected = photo.label is None and photo.answer.guess is not None
    return photo.answer.model_copy(update={"is_rejected": True}) if is_rejected else photo.answer


def _store_photos(labels: LabelList, photos: Sequence[LabelledPhoto], classes: Sequence[str]) -> list[Entry]:
    """Store the missing thumbnails, and return the photos' entries. All labels of a person count as their folder's."""
    by_id = [(photo_id(photo.pixels), photo) for photo in photos]
    with labels.opened() as store:
        stored = store.with_thumbnails()
        thumbnails = {id_: thumbnail_of(photo.pixels) for id_, photo in by_id if id_ not in stored}
        with store.locked():
            store.add_thumbnails(thumbnails)

    return [
        entry_of(photo.file, id_, _answer_of(photo), photo.label if photo.is_by_person else None, classes)
        for id_, photo in by_id
    ]


def _store_run(
    labels: LabelList,
    run: ListedRun,
    entries: Sequence[Entry],
    in_folders: Sequence[Entry],
    answers: Mapping[str, Answer],
    note: Note,
) -> None:
    with labels.opened() as store:
        earlier = store.run()
        if earlier.started_at > run.started_at and earlier.name != run.name:
            note(f"{labels.path} keeps the labels of the later run {earlier.name}")
            return
        with store.locked():
            corrected = store.all_corrected_labels()
            from_folders = _folder_labels(in_folders, store.entries(), run.classes)
            uncorrected = [_uncorrected(entry, answers[entry.file], corrected, from_folders) for entry in entries]
            store.list_run(run, uncorrected, {entry.photo: answers[entry.file] for entry in entries})
        try:
            # Edits that were made during the run may name classes of the earlier one.
            labels.update_file(store, note, earlier.classes)
        except LabelListError as error:
            note(f"the CSV file keeps your edits, and lacks this run's labels: {error.with_hint}")


def _folder_labels(
    in_folders: Sequence[Entry], earlier: Sequence[Entry], classes: Sequence[str]
) -> dict[str, str | None]:
    """Return the class of each file's folder. A correction hides it from the run, but the earlier list has it."""
    known = {entry.file: entry.label for entry in earlier if entry.given_by == "folder" and entry.label in classes}
    return {entry.file: known.get(entry.file, entry.label) for entry in in_folders}


def _uncorrected(
    entry: Entry, answer: Answer, corrected: set[tuple[str, str | None]], from_folders: dict[str, str | None]
) -> Entry:
    """Return an entry with the label that its photo has if the person takes the correction back."""
    if entry.given_by != "folder" or (entry.photo, entry.label) not in corrected:
        return entry
    if entry.file in from_folders:
        return entry._replace(label=from_folders[entry.file])
    return entry._replace(label=None if answer.is_rejected else entry.guess, given_by="labeller")


async def labelled_photos(bus: EventBus, started: RunStarted, dataset: RunDataset) -> AsyncIterator[LabelledPhoto]:
    """Yield the photos that have been labelled so far. Only runs whose dataset has a ``name`` know their files.

    Raises:
        ObjectMissingError: the photos were deleted, or are not in the recording.
    """
    photos_of = {user.user: user.photos for user in dataset.users}
    async for stored in stored_events(bus, filter_of(ImagesLabelled, run=started.run)):
        event = stored.event.data
        assert isinstance(event, ImagesLabelled)
        # Only the first labels of a user count.
        ref = photos_of.pop(event.user, None)
        if ref is None:
            continue
        photos = await read_document(bus, ref, UserPhotos)
        answers = await _answers(bus, event)
        images, _ = decode_examples(await get_large(bus.objects, event.shard))
        reviewed = set(photos.reviewed)
        for index, (image, answer) in enumerate(zip(images, answers, strict=True)):
            label = event.labels[index]
            is_by_person = label is not None and label == photos.true_labels[index]
            in_class_folder = is_by_person and index not in reviewed
            yield LabelledPhoto(photos.files[index], image, label, is_by_person, answer, in_class_folder)


async def _answers(bus: EventBus, event: ImagesLabelled) -> tuple[Answer, ...]:
    if event.answers is None:
        return tuple(Answer(guess=label) for label in event.labels)
    return (await read_document(bus, event.answers, Answers)).photos
