"""The groups of a site, its update, and the head that a teacher and such updates give."""

from dataclasses import replace

import numpy as np
import pytest

from fedbus.agents.core.labels.caption_teacher import CaptionTeacher
from fedbus.agents.core.labels.teaching import Teaching
from fedbus.agents.core.learning.class_sums import HeadShape, ImpossibleSumsError, unit_rows
from fedbus.class_sums.groups import new_groups
from fedbus.class_sums.taught import TaughtSums, taught_head

CLASSES = ("ant", "bee", "cat", "other")
WIDTH = 32
SHAPE = HeadShape(len(CLASSES), WIDTH)
AXES = np.eye(WIDTH, dtype=np.float32)


def photos(counts, seed):
    """Each class has its own axis, beside a common one, as the features of real encoders have."""
    truth = np.repeat(np.arange(len(counts)), counts)
    noise = np.random.default_rng(seed).normal(0, 0.06, (len(truth), WIDTH))
    return 12 * unit_rows(0.5 * AXES[truth] + AXES[-1] + noise), truth


def teacher_with(axes):
    return CaptionTeacher(CLASSES, AXES[axes], AXES[[10]], scale=20.0, bias=-12.0)


def update(teacher, counts, seed, labels=0):
    features, truth = photos(counts, seed)
    probabilities = teacher.probabilities(features).astype(np.float32)
    teaching = Teaching(probabilities, np.ones(len(truth), bool), unit_rows(features).astype(np.float32), True)
    first = teaching.after({})
    groups = new_groups(features, first.weights(first.guesses), 10)
    labelled = np.linspace(0, len(truth) - 1, labels).astype(int)
    return TaughtSums.of(groups, teaching.after({int(photo): int(truth[photo]) for photo in labelled}))


def accuracy(teacher, *updates):
    total = TaughtSums.read(sum(sums.integers() for sums in updates), SHAPE)
    total.check(total.photos, len(updates))
    features, truth = photos([50] * len(CLASSES), seed=99)
    return np.mean((features @ taught_head(total, teacher, CLASSES).T).argmax(axis=1) == truth)


@pytest.mark.parametrize("size", [1, 3, 10])
@pytest.mark.parametrize("count", [0, 9, 10, 19, 20, 57, 431])
def test_each_photo_is_in_one_group_and_no_group_is_small(count, size):
    features, _ = photos([count], seed=count)
    groups = new_groups(features, np.zeros((count, 2)), size)
    assert len(groups) == count // size
    assert all(len(group.photos) >= size for group in groups)
    assert sorted(photo for group in groups for photo in group.photos) == list(range(count if groups else 0))


def test_equal_photos_can_be_grouped():
    groups = new_groups(np.ones((35, WIDTH)), np.zeros((35, 2)), 10)
    assert sorted(len(group.photos) for group in groups) == [10, 10, 15]


def test_a_small_class_stays_together():
    features, truth = photos([70, 10, 70], seed=1)
    groups = new_groups(features, np.eye(3)[truth], 10)
    assert all(len(set(truth[group.photos])) == 1 for group in groups)


def test_the_teacher_supplies_a_class_that_no_site_has_and_everything_else_is_learned():
    teacher = teacher_with([0, 1, 2])
    assert accuracy(teacher, update(teacher, [30, 30, 0, 30], seed=1)) > 0.95


@pytest.mark.parametrize("axes", [[1, 0, 2], [1, 0, 2, 3]], ids=["with a class for everything else", "without one"])
def test_labels_overrule_a_teacher_that_swaps_two_classes(axes):
    teacher = teacher_with(axes)
    assert accuracy(teacher, update(teacher, [20] * 4, seed=1)) < 0.55
    assert accuracy(teacher, update(teacher, [20] * 4, seed=1, labels=10)) > 0.95


def test_sites_without_labels_weigh_less_than_one_with_a_review(monkeypatch):
    teacher = teacher_with([1, 2, 0])

    def with_two_unreviewed():
        unreviewed = [update(teacher, [25] * 4, seed) for seed in (2, 3)]
        return accuracy(teacher, update(teacher, [20] * 4, seed=1, labels=10), *unreviewed)

    by_default = with_two_unreviewed()
    monkeypatch.setattr("fedbus.class_sums.taught._UNREVIEWED_WEIGHT", 1)
    assert by_default > with_two_unreviewed() + 0.25


@pytest.mark.parametrize(
    "change",
    [{"photos": 5}, {"photos": 5_000}, {"kept": 81.0}, {"kept": -1.0}, {"confirmed": np.full(4, 2.0)}],
    ids=str,
)
def test_counts_that_no_site_can_have_are_refused(change):
    sums = update(teacher_with([0, 1, 2]), [20] * 4, seed=1, labels=10)
    sums.check(10_000)
    with pytest.raises(ImpossibleSumsError):
        replace(sums, **change).check(10_000)
