"""Keep a site's label list, in which its operator labels photos. ``review_page.py`` serves its page.

The list outlasts runs, and nothing in it leaves the site. It shows the newest run that is open.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import batched
from pathlib import Path

from fedbus.bus.process.private import private_folder
from fedbus.data.wording import Note
from fedbus.labels.errors import LabelListError
from fedbus.labels.given_labels import GivenLabels, follow_moves
from fedbus.labels.label_list import LabelList
from fedbus.labels.listing import ListedRun
from fedbus.labels.store import Store
from fedbus.sites.photos.collection import Collection
from fedbus.sites.photos.own_labels import OwnLabels, entries_of
from fedbus.sites.photos.review_page import list_file
from fedbus.sites.records.study_book import Request, StudyBook

_BATCH = 200
"""Thumbnails that are in memory at once."""


class SiteReview:
    """The site's label list, as one run uses it."""

    def __init__(self, site_folder: Path, run: str, note: Note) -> None:
        self._list = LabelList(list_file(site_folder))
        self._book = StudyBook(site_folder)
        self._run = run
        self._note = note
        self._noted: list[str] = []
        self._listed: tuple[Collection, str] | None = None
        """The collection that was last listed, and the store's ``listing`` after that."""

    def labels(self, collection: Collection) -> OwnLabels:
        """List the photos, and return their present labels. A mistake in the CSV file is only noted.

        Raises LabelListError if the SQLite file cannot be used.
        """
        notes: list[str] = []
        classes = collection.training.classes
        private_folder(self._list.path.parent)
        with self._list.opened() as store:
            self._update(store, collection, notes.append)
            given = GivenLabels(self._list, store, classes)
        given.note_unused([*collection.training.ids, *collection.held_out.ids], notes.append)
        self._note_news(notes)
        return OwnLabels.of(collection, given)

    def _update(self, store: Store, collection: Collection, note: Note) -> None:
        # Edits come first, because they may name the classes of the run that was listed before.
        read = self._take_in_edits(store, collection.training.classes, note)
        listed_run = store.run().name
        if self._gives_way_to(listed_run):
            note(f"the review shows the later run {listed_run}; a label counts in each run that has its class")
        elif len(collection.training) and self._listed != (collection, store.listing()):
            self._list_photos(store, collection, note)
            self._listed = (collection, store.listing())
        if read is not None:
            self._list.write_file(store, read, note)

    def _take_in_edits(self, store: Store, classes: Sequence[str], note: Note) -> bytes | None:
        try:
            return self._list.take_in_edits(store, note, classes)
        except LabelListError as error:
            note(f"no edit of the CSV file is used until you correct this: {error.with_hint}")
            return None

    def _gives_way_to(self, run: str) -> bool:
        """Return whether a run has reached the site after this one, and the site still takes part in it."""
        if run in ("", self._run):
            return False
        own, other = (self._book.load(name, Request) for name in (self._run, run))
        if own is None or other is None or other.is_over:
            return False
        return other.time > own.time and self._book.verdict(other) != "declined"

    def _list_photos(self, store: Store, collection: Collection, note: Note) -> None:
        training = collection.training
        entries, tests = entries_of(collection)
        missing = {entry.photo for entry in (*entries, *tests)} - store.with_thumbnails()
        for batch in batched(sorted(missing), _BATCH, strict=False):
            thumbnails = {photo: collection.thumbnail(photo) for photo in batch}
            with store.locked():
                store.add_thumbnails(thumbnails)
        run = ListedRun(name=self._run, classes=training.classes, carries_over=True, is_at_site=True)
        with store.locked():
            follow_moves(store, training.classes, training.ids, training.files, note)
            store.set_folder(training.folder)
            store.list_run(run, entries, dict(zip(training.ids, training.answers, strict=True)), tests)

    def _note_news(self, notes: list[str]) -> None:
        for sentence in notes:
            if sentence not in self._noted:
                self._note(sentence)
        self._noted = notes
