"""Which photos a person is asked to label first."""

import numpy as np
import pytest

from fedbus.agents.core.labels.ordering import CHOSEN, covering, doubts_of, needs_of, relevance_of
from fedbus.agents.core.labels.similarity import Similarity


def test_the_doubt_grows_as_the_two_best_classes_come_closer():
    scores = np.float32([[0.1, 0.7, 0.2], [0.4, 0.2, 0.4], [0, 0, 1]])
    np.testing.assert_allclose(doubts_of(scores), np.square([0.5, 1, 0.02]), rtol=1e-5)


def test_a_rejected_photo_is_as_relevant_as_rejections_are_frequent_in_its_best_class():
    teacher = np.float32([[0, 0.3, 0]] * 4 + [[0, 0, 0.2]] * 3 + [[0, 0, 0], [0.9, 0, 0]])
    is_rejected = np.array([1, 0, 0, 0, 1, 1, 0, 1, 0], bool)
    np.testing.assert_allclose(relevance_of(teacher, is_rejected), [1 / 4, 1, 1, 1, 2 / 3, 2 / 3, 1, 1, 1])


def test_novel_photos_and_the_likeliest_of_an_unconfirmed_class_need_a_label_most():
    teacher = np.float32([[0.1, 0.2, 0.3, 0.4], [0.3, 0.6, 0.1, 0]])
    needs = needs_of(np.float32([0.8, 0.3]), np.float32([0.5, 1]), teacher, unconfirmed=[1, 2, 3])
    np.testing.assert_allclose(needs, np.array([1 / 4, 3 / 4]) + 0.5 * np.array([2, 1]) / 4, rtol=1e-5)


@pytest.mark.parametrize("photos", [12, 80])
def test_each_chosen_photo_covers_most_of_what_seen_and_earlier_ones_have_left(photos):
    random = np.random.default_rng(0)
    similarity = Similarity(random.normal(size=(photos, 6)).astype(np.float32))
    needs = random.random(photos).astype(np.float32)
    closeness = similarity.to_landmarks(np.arange(photos))
    known = [3, 7]
    chosen = covering(similarity, needs, np.array(known))
    assert len(chosen) == len(set(chosen) - set(known)) == min(CHOSEN, photos - len(known))
    for photo in chosen:
        coverage = np.maximum(closeness, closeness[known].max(axis=0)) @ needs
        assert coverage[photo] == pytest.approx(coverage.max(), abs=1e-4)
        known.append(photo)
