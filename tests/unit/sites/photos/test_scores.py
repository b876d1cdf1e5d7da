"""A site scores three models on the same photos, calls only random true labels accuracy, and sends four counts."""

from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest

from fedbus.agents.core.labels.teaching import NO_CLASS
from fedbus.agents.core.schemas.events import UserEvaluated
from fedbus.agents.core.schemas.photo_labels import Answer
from fedbus.agents.core.schemas.side_by_side import SideBySide
from fedbus.class_sums.groups import Group
from fedbus.data.person_counts import Persons
from fedbus.sites.learner import SiteSetup
from fedbus.sites.photos.collection import Collection
from fedbus.sites.photos.scores import PhotoScorer, random_sample
from fedbus.sites.photos.sided_photos import Photos

CLASSES = ("red", "lime", "blue")
RIGHT = np.eye(3, 4)
"""A shared model that is always right."""
EVENT = UserEvaluated(run="parts", round=1, user="bern", model="a" * 64)
SETUP = SiteSetup(Path("photos"))


def photos(count, *, in_folders=False, is_rejected=False):
    """Return photos of the class ``index % 3``. The teacher takes blue ones for red."""
    truth = np.arange(count) % 3
    features = (np.eye(3, 4)[truth] + np.random.default_rng(count).normal(0, 0.02, (count, 4))).astype(np.float32)
    guesses = (truth % 2).tolist()
    answers = tuple(Answer(guess=guess, probabilities=((guess, 0.9),), is_rejected=is_rejected) for guess in guesses)
    ids = tuple(f"{index:04}" for index in range(count))
    labels = dict(enumerate(truth.tolist())) if in_folders else {}
    return Photos(Path("photos"), ids, ids, labels, features, answers, CLASSES)


def scores_of(training, held_out, *, grouped=30, reviewed=(), tested=(), renamed=()):
    lesson = training.teaching.after({photo: photo % 3 for photo in reviewed})
    groups = [Group(np.arange(grouped), np.zeros(4), 1.0)] if grouped else []
    collection = Collection(training, held_out, None, lambda _: b"")
    labels = {photo: NO_CLASS if photo in renamed else photo % 3 for photo in tested}
    return PhotoScorer(collection, lesson, groups, labels).scores(RIGHT)


def sent(scores, setup=SETUP):
    event = scores.message(EVENT, setup).event
    return event.side_by_side or event.problem


def test_true_labels_of_held_out_photos_give_the_accuracy():
    scores = scores_of(photos(30), photos(60, in_folders=True))
    message = scores.message(EVENT, SETUP)
    counts = {"measure": "accuracy", "photos": 60, "teacher": 40, "own": 40, "shared": 60}
    assert message.model_dump(exclude_none=True) == {"event": {**EVENT.model_dump(), "side_by_side": counts}}
    assert scores.lines(["blue"], message) == [
        "accuracy on 60 test photos: teacher 66.7%, own model 66.7%, shared model 100.0%",
        "In accuracy, the shared model is 33.3 points above the teacher, and 33.3 points above the own model.",
        "Nobody has confirmed these classes with a label, so the model knows them only from the teacher: blue.",
    ]


def test_a_difference_on_few_photos_is_within_chance():
    _, remark = scores_of(photos(30), photos(30), tested=range(12)).lines()
    assert remark.endswith("too few test photos to tell whether the shared model beats the teacher or the own model.")


def test_an_owner_whose_own_model_is_ahead_gets_advice():
    counts = SideBySide(measure="accuracy", photos=40, teacher=4, own=21, shared=16)
    scores = replace(scores_of(photos(30), photos(40, in_folders=True)), accuracy=counts)
    _, comparison, reason, alone = scores.lines()
    assert comparison == (
        "In accuracy, the shared model is 30.0 points above the teacher. "
        "There are too few test photos to tell whether the shared model beats the own model."
    )
    assert "mix of classes" in reason
    assert "fedbus demo --data" in alone


def test_a_label_of_a_class_that_the_run_lacks_is_no_skip():
    scores = scores_of(photos(30), photos(20), tested=range(20), renamed=range(0, 20, 3))
    assert (sent(scores).photos, scores.truth.skipped, scores.truth.picked) == (13, 0, 0)
    assert scores.lines()[-1].startswith("Not counted: 7 test photos with a class that this run lacks.")


def test_easy_test_photos_that_are_sorted_into_folders_give_no_accuracy():
    easy = {photo: photo % 3 for photo in range(30) if photo % 3 != 2}
    held_out = replace(photos(30), labels=easy, once_loose=frozenset(range(30)))
    picked = scores_of(photos(30), held_out)
    assert sent(picked).measure == "agreement"
    assert picked.lines()[-1].startswith("Not counted: 16 labelled test photos")
    completed = scores_of(photos(30), held_out, tested=range(2, 30, 3))
    assert sent(completed) == SideBySide(measure="accuracy", photos=30, teacher=20, own=20, shared=30)


def test_the_minimum_counts_persons_if_the_site_knows_them():
    of_nine = replace(photos(30, in_folders=True), persons=Persons(np.arange(30) % 9))
    of_ten = replace(of_nine, persons=Persons(np.arange(30) % 10))
    assert sent(scores_of(of_ten, of_ten)).measure == "accuracy"
    assert sent(scores_of(of_ten, of_nine)).measure == "agreement"
    assert sent(scores_of(of_nine, of_nine)) == "few_labels"


def test_the_labels_of_a_review_give_only_agreement():
    scores = scores_of(photos(30), photos(30), reviewed=range(30), tested=range(9))
    assert sent(scores) == SideBySide(measure="agreement", photos=30, teacher=20, own=30, shared=30)
    figures, caveat, advice, lack = scores.lines()
    assert figures == "agreement on 30 training photos: teacher 66.7%, own model 100.0%, shared model 100.0%"
    assert "favours the own model" in caveat
    assert "test/CLASS/" in advice
    assert lack == "Accuracy needs 10 labelled test photos, and has 9."


def test_a_photo_outside_of_groups_is_in_no_count_that_leaves():
    grown = scores_of(photos(31), photos(0))
    assert sent(grown) == sent(scores_of(photos(30), photos(0)))
    assert grown.agreement.photos == 31


@pytest.mark.parametrize(
    ("pattern", "size"),
    [("", 0), ("....", 0), ("xxx..", 3), ("xxxx.x", 6), (".xxxx", 5), ("x.x.x.x.x", 1), ("xxxx......x", 4)],
)
def test_only_the_first_test_photos_are_a_random_sample(pattern, size):
    assert random_sample([mark == "x" for mark in pattern]) == size


def test_test_photos_that_the_owner_has_picked_give_no_accuracy():
    scores = scores_of(photos(30), photos(60), tested=range(0, 60, 3))
    assert sent(scores).measure == "agreement"
    assert scores.lines()[-1].startswith("Not counted: 19 labelled test photos after too many skipped ones.")
    with_skip = scores_of(photos(30), photos(60), tested={*range(12)} - {5})
    assert sent(with_skip).photos == 11
    assert with_skip.lines()[-1].startswith("The accuracy leaves out 1 skipped test photo.")


def test_the_minimum_decides_what_leaves_and_not_what_the_site_sees():
    scores = scores_of(photos(30), photos(12, in_folders=True))
    assert sent(scores, SiteSetup(Path(), min_count=12)).measure == "accuracy"
    assert sent(scores, SiteSetup(Path(), min_count=13)).measure == "agreement"
    assert sent(scores, SiteSetup(Path(), min_count=31)) == "few_labels"
    kept = scores.message(EVENT, SiteSetup(Path(), keeps_scores=True))
    assert kept.event == EVENT.model_copy(update={"problem": "kept"})
    first, *_, last = scores.lines(sent=kept)
    assert first.startswith("accuracy on 12 test photos")
    assert last == "The site sends no scores, because it keeps its scores to itself."


@pytest.mark.parametrize("training", [photos(0), photos(6), photos(6, is_rejected=True)])
def test_a_site_without_a_group_sends_no_number(training):
    scores = scores_of(training, photos(30, in_folders=True), grouped=0)
    assert sent(scores) == "few_photos"
    assert scores.accuracy == SideBySide(measure="accuracy", photos=30, teacher=20, own=20, shared=30)
