"""Apply ``Teaching`` to a label list: the order of the review, and the guesses after a person's labels."""

from __future__ import annotations

from collections.abc import Mapping

import numpy as np

from fedbus.agents.core.labels.similarity import Indices
from fedbus.agents.core.labels.teaching import NO_CLASS, Lesson, Teaching
from fedbus.agents.core.schemas.photo_labels import Answer
from fedbus.data.class_names import ClassLookup
from fedbus.labels.listing import NO_CORRECTION, Correction, Entry, Listing
from fedbus.labels.messages import Advice, ListedPhoto, Review

LAST_LABELS = 5
"""The changes by this many labels are counted. A single label often changes nothing, although the next one does."""
_RUNNERS_UP = 5
"""Classes after the labeller's best that the page offers first."""
_KEPT_GUESSES = 4 * LAST_LABELS
_Labels = dict[int, int]
"""Classes by the index of their entry."""


class Adviser:
    """All about a listed run that does not depend on corrections. ``adviser_of`` keeps that of a stored list.

    Attributes:
        tests: the test photos. They have no part in the advice.
        runners_up: for each entry, the labeller's next classes, the likeliest first.
    """

    def __init__(self, listing: Listing, of_site: Teaching | None = None) -> None:
        """``of_site`` is the teaching of a site's training photos. Sharing it saves seconds and memory."""
        self.listing = listing.digest
        self.run = listing.run
        self.entries = listing.entries
        self.tests = listing.tests
        self._photos = {entry.photo for entry in self.entries}
        answers = [listing.answers[entry.photo] for entry in self.entries]
        self.runners_up = [self._runners_up(answer) for answer in answers]
        ids = [entry.photo for entry in self.entries]
        # A site teaches its photos in the order of their ids.
        self._entry_in_row = np.argsort(ids, kind="stable") if self.run.is_at_site else np.arange(len(ids))
        self._row_of_entry = np.argsort(self._entry_in_row)
        in_rows = [answers[index] for index in self._entry_in_row]
        self._teaching = of_site or Teaching.of(in_rows, len(self.run.classes), carries_over=self.run.carries_over)
        self._lookup = ClassLookup(self.run.classes)
        self._index_of = {name: index for index, name in enumerate(self.run.classes)}
        self._own = [self._index_of.get(entry.label or "") for entry in self.entries]
        self._in_folders = {
            index: own
            for index, (entry, own) in enumerate(zip(self.entries, self._own, strict=True))
            if entry.given_by == "folder" and own is not None
        }
        self._guesses: dict[frozenset[tuple[int, int]], Indices] = {}
        """Those of the last calls, by a person's labels. Later calls compare theirs with them."""

    def prepare(self) -> None:
        """Compare the photos now, so that the first label need not wait for that."""
        self._teaching.after({0: 0})

    def class_of(self, correction: Correction) -> str | None:
        """Return the listed run's name for the class of a correction, or None if the run lacks it."""
        found = self._lookup.find(correction.label) if correction.label else ()
        return found[0] if len(found) == 1 else None

    def advice(self, corrections: Mapping[str, Correction], looking_at: str | None = None) -> Advice:
        """Return what follows from the corrections. The photo at which the person is looking stays in front."""
        of_training = [(photo, newest) for photo, newest in corrections.items() if photo in self._photos]
        ordered = sorted(of_training, key=lambda pair: pair[1].number)
        corrected = [(photo, self._index_of[name]) for photo, newest in ordered if (name := self.class_of(newest))]
        given = self._by_index(dict(corrected))
        labels = self._in_folders | given
        in_front = [index for index, entry in enumerate(self.entries) if entry.photo == looking_at]
        lesson = self._after(given)
        first_rows = self._row_of_entry[in_front[:1]].tolist()
        order = self._entry_in_row[lesson.order(first_rows, self._entry_in_row)]
        carried = lesson.guesses[self._row_of_entry]
        guesses = list(self._own)
        changed = None
        if self._teaching.carries_over:
            for index, guess in enumerate(carried.tolist()):
                if index not in labels:
                    guesses[index] = None if guess == NO_CLASS else guess
            self._keep(given, carried)
            differs = carried != self._guesses_after(self._by_index(dict(corrected[:-LAST_LABELS])))
            changed = np.count_nonzero(np.delete(differs, list(labels)))
        return Advice(
            listing=self.listing,
            order=(*order.tolist(), *labels),
            guesses=tuple(guesses),
            unconfirmed=lesson.unconfirmed,
            last_labels=min(len(corrected), LAST_LABELS),
            changed=changed,
        )

    def review(self, corrections: Mapping[str, Correction], advice: Advice) -> Review:
        """Return all that the page shows, except for the fields about the CSV file."""

        def listed(entry: Entry, runners_up: tuple[str, ...] = ()) -> ListedPhoto:
            correction = corrections.get(entry.photo, NO_CORRECTION)
            return ListedPhoto(
                id=entry.photo,
                file=entry.file,
                label=entry.label,
                is_from_folder=entry.given_by == "folder",
                is_test=entry.given_by == "test",
                guess=entry.guess,
                probability=entry.probability,
                runners_up=runners_up,
                correction=self.class_of(correction) or correction.label,
                correction_number=correction.number,
            )

        return Review(
            run=self.run.name,
            file="",
            command="",
            is_at_site=self.run.is_at_site,
            classes=self.run.classes,
            photos=tuple(map(listed, self.entries, self.runners_up, strict=True)),
            tests=tuple(map(listed, self.tests)),
            advice=advice,
            problem="",
        )

    def is_complete(self, corrections: Mapping[str, Correction]) -> bool:
        """Return whether a person has labelled every photo."""
        checked = {photo for photo, newest in corrections.items() if self.class_of(newest)}
        return all(entry.given_by == "folder" or entry.photo in checked for entry in self.entries)

    def labels_of(self, advice: Advice) -> list[str | None]:
        """Return the names of the guesses."""
        return [None if guess is None else self.run.classes[guess] for guess in advice.guesses]

    def _by_index(self, corrected: Mapping[str, int]) -> _Labels:
        return {index: corrected[entry.photo] for index, entry in enumerate(self.entries) if entry.photo in corrected}

    def _after(self, given: _Labels) -> Lesson:
        """Return the lesson of a person's labels and of those of the folders, as the next run will find it."""
        rows = self._row_of_entry.tolist()
        labels = {rows[index]: label for index, label in (self._in_folders | given).items()}
        return self._teaching.after(labels, in_folders=[rows[index] for index in self._in_folders.keys() - given])

    def _guesses_after(self, labels: _Labels) -> Indices:
        kept = self._guesses.get(frozenset(labels.items()))
        guesses = self._after(labels).guesses[self._row_of_entry] if kept is None else kept
        self._keep(labels, guesses)
        return guesses

    def _keep(self, labels: _Labels, guesses: Indices) -> None:
        newest = list(self._guesses.items())[-_KEPT_GUESSES:]
        self._guesses = dict([*newest, (frozenset(labels.items()), guesses)])

    def _runners_up(self, answer: Answer) -> tuple[str, ...]:
        ranked = sorted(answer.probabilities, key=lambda pair: pair[1], reverse=True)
        return tuple(self.run.classes[label] for label, _ in ranked if label != answer.guess)[:_RUNNERS_UP]
