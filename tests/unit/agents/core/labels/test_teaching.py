"""Carrying a person's labels over, and the order of a review."""

import base64

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from scipy.special import softmax

from fedbus.agents.core.labels import similarity, teaching
from fedbus.agents.core.labels.teaching import NO_CLASS, Teaching
from fedbus.agents.core.learning.class_sums import ClassSums, HeadShape, unit_rows
from fedbus.agents.core.learning.label_weights import as_weights, weights_problem
from fedbus.agents.core.schemas.photo_labels import Answer
from fedbus.class_sums.memory import HeadMemory

WIDTH = 32


def clusters(truth, seed=0):
    noise = np.random.default_rng(seed).normal(size=(len(truth), WIDTH))
    return unit_rows(0.3 + np.eye(WIDTH)[truth] + 0.08 * noise)


def answers_of(embeddings, probabilities, rejected=()):
    return [
        Answer(
            guess=int(np.argmax(row)),
            is_rejected=index in rejected,
            probabilities=tuple((label, float(share)) for label, share in enumerate(row) if share),
            embedding=base64.b64encode(embedding.astype("<f2").tobytes()).decode(),
        )
        for index, (embedding, row) in enumerate(zip(embeddings, probabilities, strict=True))
    ]


def blind_to(truth, classes):
    """Return the teaching of a labeller that leans to the first class in all photos."""
    probabilities = np.full((len(truth), classes), 0.7 / classes) + 0.3 * np.eye(classes)[0]
    return Teaching.of(answers_of(clusters(truth), probabilities), classes)


def logits_of_new_photos(truth, weights):
    shape = HeadShape(weights.shape[1], WIDTH)
    sums = ClassSums.weighted(clusters(truth), weights.astype(float), with_gram=True)
    head = HeadMemory.first(shape).with_total(sums, 1).model(shape.classes * WIDTH, may_have_weights=True)
    return clusters(truth, seed=1) @ head.reshape(shape).T


def test_the_first_photos_cover_all_classes_and_their_labels_reach_all_others():
    truth = np.repeat(np.arange(5), [120, 60, 30, 20, 6])
    taught = blind_to(truth, 5)
    labels = {}
    for _ in range(8):
        photo, *_ = taught.after(labels).order()
        labels[photo] = int(truth[photo])
    lesson = taught.after(labels)
    assert lesson.unconfirmed == ()
    assert np.mean(lesson.guesses == truth) > 0.97
    assert set(truth[taught.after({}).order()[:8]]) == set(range(5)), "so do the first rows of a file"


def test_classes_that_cut_across_the_things_are_found_too():
    things, truth = np.arange(240) % 10, np.arange(240) // 10 % 2
    # The trait is much weaker than the difference between two things.
    embeddings = unit_rows(clusters(things) + 0.12 * np.outer(2 * truth - 1, np.arange(WIDTH) >= 30))
    taught = Teaching.of(answers_of(embeddings, np.full((240, 2), 0.5)), 2)
    labels = {}
    for _ in range(12):
        photo, *_ = taught.after(labels).order()
        labels[photo] = int(truth[photo])
    assert np.mean(taught.after(labels).guesses == truth) > 0.9


def test_more_photos_and_labels_than_the_samples_have_still_get_their_classes(monkeypatch):
    monkeypatch.setattr(similarity, "MOST_LANDMARKS", 60)
    monkeypatch.setattr(teaching, "MOST_CARRIED", 20)
    truth = np.arange(300) % 3
    lesson = blind_to(truth, 3).after({photo: int(truth[photo]) for photo in range(90)} | {99: 1})
    assert lesson.kernel.shape == (300, 20)
    assert lesson.guesses[99] == 1
    assert np.mean(lesson.guesses == truth) > 0.95


def test_the_order_of_the_answers_changes_no_weight():
    truth = np.arange(90) % 3
    answers = answers_of(clusters(truth), np.random.default_rng(0).dirichlet([1] * 3, 90))
    ahead = Teaching.of(answers, 3).after({0: 0, 1: 1, 2: 2})
    back = Teaching.of(answers[::-1], 3).after({89: 0, 88: 1, 87: 2})
    np.testing.assert_allclose(ahead.weights(ahead.guesses), back.weights(back.guesses)[::-1], atol=1e-5)


@pytest.mark.parametrize("known", [range(0, 90, 3), [1, 4, 7]], ids=["one class", "corrections"])
def test_one_sided_labels_leave_the_other_classes_to_a_good_labeller(known):
    truth = np.arange(90) % 3
    probabilities = 0.05 + 0.85 * np.eye(3)[truth]
    probabilities[[1, 4, 7]] = [0.6, 0.35, 0.05]
    lesson = Teaching.of(answers_of(clusters(truth), probabilities), 3).after({photo: truth[photo] for photo in known})
    assert np.mean(lesson.guesses == truth) > 0.95
    assert len(lesson.unconfirmed) == 2


@pytest.mark.parametrize("labels", [{}, {0: 0, 1: 1, 2: 2, 3: 0}], ids=["no review", "a review"])
def test_the_model_predicts_no_class_that_no_photo_shows(labels):
    truth = np.arange(60) % 3
    probabilities = np.random.default_rng(0).dirichlet([1] * 8, 60) * 0.3 + 0.7 * np.eye(8)[truth]
    lesson = Teaching.of(answers_of(clusters(truth), probabilities), 8).after(labels)
    weights = lesson.weights(lesson.guesses)
    assert not weights[:, 3:].any()
    assert (logits_of_new_photos(truth, weights).argmax(axis=1) == truth).all()
    assert lesson.weights(np.array([5]))[:, 5].any(), "another user's photo shows this one"


def test_a_review_takes_no_weight_from_the_other_photos():
    truth = np.arange(60) % 3
    taught = Teaching.of(answers_of(clusters(truth), 0.05 + 0.85 * np.eye(3)[truth]), 3)
    lesson = taught.after({0: 0, 1: 1})
    np.testing.assert_allclose(lesson.weights(lesson.guesses).sum(axis=1), 1, atol=1e-6)


def test_without_true_labels_the_model_is_about_as_sure_as_its_labeller():
    truth = np.arange(60) % 6
    lesson = Teaching.of(answers_of(clusters(truth), 0.06 + 0.64 * np.eye(6)[truth]), 6).after({})
    probabilities = softmax(logits_of_new_photos(truth, lesson.weights(lesson.guesses)), axis=1)
    assert probabilities.max(axis=1).mean() > 0.5


def test_stray_photos_do_not_crowd_the_first_places():
    truth = np.arange(180) % 3
    strays = unit_rows(np.random.default_rng(1).normal(size=(20, WIDTH)))
    probabilities = np.vstack([0.2 + 0.4 * np.eye(3)[truth], 0.3 + 0.1 * np.eye(3)[np.arange(20) % 3]])
    taught = Teaching.of(answers_of(np.vstack([clusters(truth), strays]), probabilities, range(180, 200)), 3)
    assert sum(photo >= 180 for photo in taught.after({}).order()[:20]) <= 2


def test_a_class_that_the_labeller_rejects_is_still_offered_early():
    truth = np.repeat(np.arange(3), [80, 80, 30])
    rejected = range(160, 190)
    taught = Teaching.of(answers_of(clusters(truth), 0.2 + 0.4 * np.eye(3)[truth], rejected), 3)
    assert any(photo in rejected for photo in taught.after({}).order()[:5])


def test_photos_of_no_class_get_one_only_from_a_label_on_a_similar_photo():
    kinds = np.arange(80) % 4
    rejected = set(np.flatnonzero(kinds >= 2).tolist())
    taught = Teaching.of(answers_of(clusters(kinds), 0.1 + 0.8 * np.eye(2)[kinds % 2], rejected), 2)
    lesson = taught.after({0: 0, 1: 1})
    assert (lesson.guesses[kinds >= 2] == NO_CLASS).all()
    assert not lesson.weights(lesson.guesses)[kinds >= 2].any()
    guesses = taught.after({0: 0, 1: 1, 2: 1}).guesses
    assert np.mean(guesses[kinds == 2] == 1) > 0.8
    assert (guesses[kinds == 3] == NO_CLASS).all()


@pytest.mark.parametrize(
    ("right", "wrong", "are_sorted", "low", "high"),
    [
        pytest.param(0, 0, True, 1, 1, id="no true labels"),
        pytest.param(15, 0, True, 1, 1, id="a perfect labeller"),
        pytest.param(13, 2, True, 0.4, 0.7, id="a good one"),
        pytest.param(5, 10, True, 0.01, 0.01, id="one that guesses"),
        pytest.param(0, 15, True, 0.01, 0.01, id="one that is always wrong"),
        pytest.param(0, 1, False, 0.9, 1, id="one correction"),
        pytest.param(0, 15, False, 0.4, 0.7, id="corrections are no random sample"),
        pytest.param(0, 150, False, 0.01, 0.01, id="but half of all labels are"),
    ],
)
def test_without_embeddings_the_labels_decide_on_the_weight_of_the_labeller(right, wrong, are_sorted, low, high):
    taught = Teaching.of([Answer(guess=photo % 3) for photo in range(300)], 3)
    labels = {photo: (photo + (photo >= right)) % 3 for photo in range(right + wrong)}
    lesson = taught.after(labels, in_folders=labels if are_sorted else ())
    assert low <= lesson.guess_weight <= high
    assert lesson.guesses[150:].tolist() == [0, 1, 2] * 50
    later = lesson.for_others(Teaching.of([Answer(guess=2)], 3))
    assert later.weights(lesson.guesses).tolist() == [[0, 0, pytest.approx(lesson.guess_weight)]]


@settings(max_examples=40)
@given(st.integers(0, 2**32), st.integers(0, 12), st.sampled_from([2, 1_000]), st.booleans(), st.booleans())
def test_any_answers_give_a_whole_order_and_possible_weights(seed, photos, classes, are_copies, has_embeddings):
    generator = np.random.default_rng(seed)
    embeddings = np.ones((photos, WIDTH)) if are_copies else generator.normal(size=(photos, WIDTH))
    answers = answers_of(embeddings, generator.dirichlet([0.3] * 2, photos))
    if not has_embeddings:
        answers = [Answer(guess=None if index % 3 else answer.guess) for index, answer in enumerate(answers)]
    shuffled = generator.permutation(photos).tolist()
    known, others = shuffled[: seed % (photos + 1)], shuffled[seed % (photos + 1) :]
    labels = {photo: int(generator.integers(classes)) for photo in known}
    lesson = Teaching.of(answers, classes).after(labels)
    order = lesson.order(first=others[:1])
    assert (order[:1], sorted(order)) == (others[:1], sorted(others))
    weights = lesson.weights(lesson.guesses)
    assert weights.min(initial=0) >= 0
    assert weights_problem(as_weights(weights.astype(np.float64)), photos, classes) == ""
    assert all(weights[photo, label] == 1 for photo, label in labels.items())
