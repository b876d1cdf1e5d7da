"""Do a site's work in a tab: advise the review, add up the groups, and score the shared models."""

from __future__ import annotations

import hashlib
import io
from collections.abc import Sequence
from functools import cached_property
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.schemas.events import UserEvaluated
from fedbus.class_sums.taught import TaughtSums
from fedbus.labels.advice import Adviser
from fedbus.labels.listing import Correction, ListedRun, Listing, MatchedLabels, digest_of
from fedbus.labels.messages import Advice, Review
from fedbus.sites.approvals.task_checks import check_round
from fedbus.sites.learner import SiteProblemError
from fedbus.sites.photos.group_record import DAMAGED, encoder_name, load_groups, save_groups
from fedbus.sites.photos.grouping import Grouping, KeptGroup, PresentPhotos, grouping_of
from fedbus.sites.photos.own_labels import Labelled, OwnLabels, entries_of
from fedbus.sites.photos.scores import PhotoScorer
from fedbus.sites.photos.sided_photos import BothSides
from fedbus.sites.tab.messages import AskedScores, Labels, Outlook, OwnLabel, Scored, Summed
from fedbus.sites.tab.photos import TabPhotos
from fedbus.sites.tab.run import CHOICES, TabRun
from fedbus.sites.tab.wording import outlook_of, score_lines

_GROUPS = "the record of your groups in this browser"


class Sums(NamedTuple):
    """A site's update. ``groups`` is the new record, which has to be stored first, or None if it is unchanged."""

    summed: Summed
    integers: NDArray[np.int64]
    groups: bytes | None


class TabSite:
    """A tab in one run. The page stores the corrections and the record of the groups, and passes them to each call."""

    def __init__(self, run: TabRun) -> None:
        self.run = run
        self.photos = TabPhotos(run)
        self._advised: tuple[BothSides, Adviser] | None = None
        self._moment: _Moment | None = None

    def review(self, labels: Labels) -> Review:
        """Return all that the review page shows."""
        adviser = self._adviser()
        review = adviser.review(_by_photo(labels.corrections), self.advise(labels))
        if adviser.entries:
            adviser.prepare()
        return review

    def advise(self, labels: Labels) -> Advice:
        """Return the order and the guesses after these labels."""
        return self._adviser().advice(_by_photo(labels.corrections), labels.looking_at)

    def outlook(self, labels: Labels, record: bytes) -> Outlook:
        """Say what ``sums`` would return."""
        return self._at(labels.corrections, record).outlook

    def sums(self, labels: Labels, record: bytes) -> Sums:
        """Return the sums of the groups in a record, and of the new ones that the photos can form."""
        moment = self._at(labels.corrections, record)
        grouping = moment.grouping
        if not grouping.sent:
            message = f"your photos fill no group of {CHOICES.min_count}"
            raise SiteProblemError("few_photos", message, hint="add more photos")
        taught = TaughtSums.of(grouping.sent, moment.labelled.lesson)
        changed = None
        if grouping.kept != moment.kept:
            save_groups(file := io.BytesIO(), grouping.kept)
            changed = file.getvalue()
        return Sums(Summed(examples=max(1, taught.photos), outlook=moment.outlook), taught.integers(), changed)

    def scores(self, asked: AskedScores, model: bytes, record: bytes) -> Scored:
        """Score a shared model, beside the teacher and the site's own model."""
        run = self.run
        check_round(run.started, asked.round)
        scores = self._at(asked.corrections, record).scorer.scores(run.head_of(model))
        sha256 = hashlib.sha256(model).hexdigest()
        event = UserEvaluated(run=run.started.run, round=asked.round, user=run.opening.site, model=sha256)
        unconfirmed = [name for index, name in enumerate(run.classes) if index in asked.unconfirmed]
        return Scored(
            digest=hashlib.sha256(f"{asked.round} {sha256}".encode()).hexdigest(),
            message=scores.message(event, CHOICES).model_dump_json(),
            counts=scores.accuracy or scores.agreement,
            lines=tuple(score_lines(scores, len(self.photos.listed.held_out), unconfirmed)),
        )

    def _adviser(self) -> Adviser:
        photos = self.photos.listed
        if self._advised is None or self._advised[0] is not photos:
            training = photos.training
            run = ListedRun(name=self.run.started.run, classes=training.classes, carries_over=True, is_at_site=True)
            entries, tests = entries_of(photos)
            entries.sort(key=lambda entry: entry.file)
            # A photo's answer never changes in a run, so the digest needs none.
            digest = digest_of(run, [*entries, *tests], answers={})
            answers = dict(zip(training.ids, training.answers, strict=True))
            self._advised = photos, Adviser(Listing(digest, run, entries, tests, answers), training.teaching)
        return self._advised[1]

    def _at(self, corrections: Sequence[OwnLabel], record: bytes) -> _Moment:
        """Return the present state, and keep what has been computed for it."""
        photos = self.photos.listed
        labels = OwnLabels.of(photos, MatchedLabels(_by_photo(corrections), self.run.classes))
        moment = self._moment
        if moment is None or moment.labelled.collection is not photos or moment.labelled.labels != labels:
            moment = _Moment(self, Labelled(photos, labels), record)
        elif moment.record != record:
            moment = _Moment(self, moment.labelled, record)
        self._moment = moment
        return moment


class _Moment:
    """A site's photos, labels and stored groups at one moment. An empty record has no groups."""

    def __init__(self, site: TabSite, labelled: Labelled[BothSides], record: bytes) -> None:
        self._run = site.run
        self._sketches = site.photos.sketches
        self.labelled = labelled
        self.record = record
        self.kept = _groups_in(record)

    @cached_property
    def grouping(self) -> Grouping:
        """The groups that the next sums have."""
        return grouping_of(self.kept, self._present(), CHOICES.min_count)

    @cached_property
    def outlook(self) -> Outlook:
        """What these groups would send."""
        labelled = self.labelled
        labels = len(labelled.lesson.known)
        return outlook_of(self._run.started.config, labelled.collection.training, self.grouping, labels)

    @cached_property
    def scorer(self) -> PhotoScorer:
        """It counts only stored groups, because a group that nobody stores could be formed in another way later."""
        labelled = self.labelled
        groups = grouping_of(self.kept, self._present(), CHOICES.min_count, forms_new=False).sent if self.kept else []
        return PhotoScorer(labelled.collection, labelled.lesson, groups, labelled.labels.tests)

    def _present(self) -> PresentPhotos:
        photos, lesson = self.labelled.collection.training, self.labelled.lesson
        return PresentPhotos(
            photos.ids,
            encoder_name(self._run.manifest, self._run.teacher.width),
            photos.features,
            lesson.weights(lesson.guesses),
            lambda index: self._sketches[photos.ids[index]],
            photos.persons,
        )


def _by_photo(corrections: Sequence[OwnLabel]) -> dict[str, Correction]:
    oldest_first = sorted(corrections, key=lambda correction: correction.number)
    return {correction.photo: Correction(correction.number, correction.label) for correction in oldest_first}


def _groups_in(record: bytes) -> list[KeptGroup]:
    try:
        return load_groups(io.BytesIO(record), _GROUPS) if record else []
    except DAMAGED as error:
        message = f"{_GROUPS} is damaged, so nothing more is sent: new groups could reveal single photos"
        raise SiteProblemError("failed", message, hint="tell the coordinator") from error
