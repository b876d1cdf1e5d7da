"""A person's labels, the labeller's probabilities and its weight."""

import base64

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from fedbus.agents.core.labels.combining import Comparison, comparisons_of, labeller_weight, weighted, with_true_labels
from fedbus.agents.core.labels.doubt import doubts_of
from fedbus.agents.core.labels.labels import RawLabel, likeliest, settle
from fedbus.agents.core.labels.matching import LabelMatcher
from fedbus.agents.core.learning.class_sums import ClassSums, HeadShape, ImpossibleSumsError, unit_rows
from fedbus.agents.core.learning.label_weights import as_matrix, as_weights, weights_problem
from fedbus.agents.core.rounds.task_labels import with_task_labels
from fedbus.agents.core.schemas.photo_labels import MAX_WEIGHTS, WHOLE_WEIGHT, Answer, UserPhotos
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.labeller.providers import Provider
from fedbus.agents.labeller.true_labels import WithTrueLabels
from fedbus.class_sums.memory import HeadMemory
from fedbus.class_sums.parts import parts_of
from fedbus.data.catch_all import catch_all_of
from fedbus.data.partition import including
from tests.support.builders import config, labelled, run_started

CLASSES = ("apple", "leek", "plum")
LEAST = 0.4


def labels_of(*rows):
    return settle([likeliest(CLASSES, np.array(row), LEAST) for row in rows], LabelMatcher(CLASSES))


def photos_with(*true_labels, reviewed=()):
    return UserPhotos(files=("a.jpg",) * len(true_labels), true_labels=true_labels, reviewed=reviewed)


def test_each_photo_counts_by_its_probabilities_unless_it_shows_no_class_or_a_person_knows_better():
    sure, unsure, of_no_class = [0.75, 0.25, 0], [0.25, 0.375, 0.125], [0.125, 0, 0]
    labels = labels_of(sure, unsure, of_no_class, of_no_class)
    photos = photos_with(None, None, None, 2)
    assert labels.labels == (0, None, None, None)
    assert comparisons_of(labels, photos) == [Comparison(agrees=False, is_reviewed=False)]

    final = weighted(with_true_labels(labels, photos), photos, weight=0.5, classes=3, least=LEAST)
    assert (final.labels, final.by_person) == ((0, 1, None, 2), 1)
    assert [image.index for image in final.dropped] == [2]
    assert as_matrix(final.weights, 3).tolist() == [[0.375, 0.125, 0], [0.125, 0.1875, 0.0625], [0, 0, 0], [0, 0, 1]]
    assert (final.answers[3].guess, final.labeller_weight) == (0, 0.5)


@pytest.mark.parametrize(("weight", "expected"), [(1, ()), (0.25, (((1, WHOLE_WEIGHT // 4),), ()))])
def test_a_labeller_without_probabilities_needs_weights_only_if_it_counts_less(weight, expected):
    labels = settle([RawLabel("leek"), RawLabel("I don't know")], LabelMatcher(CLASSES))
    assert weighted(labels, photos_with(None, None), weight=weight, classes=3, least=0).weights == expected


@pytest.mark.parametrize(
    ("right", "wrong", "is_reviewed", "low", "high"),
    [
        pytest.param(0, 0, False, 1, 1, id="no true labels"),
        pytest.param(15, 0, False, 1, 1, id="a perfect labeller"),
        pytest.param(13, 2, False, 0.5, 0.6, id="a good one"),
        pytest.param(5, 10, False, 0.01, 0.01, id="one that guesses"),
        pytest.param(0, 1, False, 0.1, 0.2, id="one mistake"),
        pytest.param(0, 3, False, 6 / 297, 6 / 297, id="too few labels to replace it"),
        pytest.param(0, 15, True, 0.35, 0.45, id="corrections are no random sample"),
        pytest.param(0, 150, True, 0.01, 0.01, id="but half of all labels are"),
        pytest.param(0, 300, True, 1, 1, id="no label of the labeller is left"),
    ],
)
def test_the_weight_of_the_labeller_follows_from_the_true_labels(right, wrong, is_reviewed, low, high):
    comparisons = [Comparison(agrees, is_reviewed) for agrees in [True] * right + [False] * wrong]
    assert low <= labeller_weight(comparisons, photos=300, classes=3) <= high


@given(st.integers(0, 2**32), st.integers(2, 40), st.sampled_from([0.05, 1]))
def test_the_short_form_keeps_the_largest_weights_and_stays_within_one_example(seed, classes, concentration):
    matrix = np.random.default_rng(seed).dirichlet([concentration] * classes, 5)
    weights = as_weights(matrix)
    assert weights_problem(weights, 5, classes) == ""
    np.testing.assert_allclose(as_matrix(weights, classes).max(axis=1), matrix.max(axis=1), atol=1 / WHOLE_WEIGHT)


@pytest.mark.parametrize(("examples", "pairs"), [(MAX_WEIGHTS // 2, MAX_WEIGHTS), (MAX_WEIGHTS + 1, 0)])
def test_a_user_with_many_photos_keeps_fewer_weights_and_the_labeller_says_if_none(examples, pairs):
    assert sum(map(len, as_weights(np.full((examples, 4), 0.25)))) == pairs
    settings = RunConfig.model_validate(
        {**dict(config()), "strategy": "class-sums", "labelling": {"provider": "openai"}}
    )
    labeller = WithTrueLabels(Provider(None, 1), settings, 4, {"u0": photos_with(*[None] * examples)})
    assert ("divide the photos among more users" in labeller.notice) == (pairs == 0)


@pytest.mark.parametrize(
    ("weights", "problem"),
    [([[(0, 1)]] * 2, "2 examples"), ([[(3, 1)]], "above 2"), ([[(0, WHOLE_WEIGHT), (1, 1)]], "more than")],
)
def test_impossible_weights_are_named(weights, problem):
    assert problem in weights_problem(weights, examples=1, classes=3)


def test_a_hostile_user_loses_the_weights_of_its_honest_labels():
    event = labelled("u0", (0, 1)).model_copy(update={"weights": (((0, 5),), ((1, 5),))})
    attacked = RunConfig.model_validate({**dict(config()), "attack": {"kind": "label-flip"}})
    started = run_started(attacked).model_copy(update={"classes": 3})
    assert with_task_labels(started, event).weights == event.weights
    assert with_task_labels(started.model_copy(update={"attackers": ("u0",)}), event).weights == ()


def clusters(count):
    generator = np.random.default_rng(0)
    truth = np.arange(count) % 3
    return unit_rows(1 + np.eye(3, 16)[truth] + 0.1 * generator.normal(size=(count, 16))), truth


@pytest.mark.parametrize("with_gram", [True, False])
def test_a_head_finds_the_classes_that_a_biased_labeller_never_names(with_gram):
    features, truth = clusters(300)
    probabilities = np.array([0.6, 0.15, 0.15]) + 0.1 * np.eye(3)[truth]
    assert not probabilities.argmax(axis=1).any()
    weights = as_matrix(as_weights(probabilities), 3)
    memory = HeadMemory.first(HeadShape(3, 16))
    for user in np.split(np.arange(300), 10):
        sums = ClassSums.weighted(features[user], weights[user], with_gram=with_gram)
        sums.check(len(user), has_weights=True)
        memory = memory.with_total(sums, 1) if with_gram else memory.with_parts(parts_of(sums, 1))
    head = memory.model(48, may_have_weights=True).reshape(3, 16)
    assert np.mean((features @ head.T).argmax(axis=1) == truth) > 0.9
    with pytest.raises(ImpossibleSumsError, match="counts"):
        sums.check(len(user))


def test_a_sure_guess_is_doubted_if_similar_photos_have_another_class():
    embeddings, truth = clusters(60)
    guesses = [1, *truth[1:].tolist()]
    answers = []
    for index, (guess, embedding) in enumerate(zip(guesses, embeddings, strict=True)):
        best = 0.6 if index == 1 else 0.8
        probabilities = ((guess, best), ((guess + 2) % 3, 1 - best))
        encoded = base64.b64encode(embedding.astype("<f2").tobytes()).decode()
        answers.append(Answer(guess=guess, probabilities=probabilities, embedding=encoded))
    *doubts, of_no_answer = doubts_of([*answers, Answer(guess=None)], [None] * 61, 3)
    assert of_no_answer is None
    assert np.argsort(doubts)[-1] == 0
    assert doubts[0] > 0.5 > max(doubts[1:])
    without_embeddings = [answer.model_copy(update={"embedding": ""}) for answer in answers]
    assert np.argmax(doubts_of(without_embeddings, [None] * 60, 3)) == 1


@pytest.mark.parametrize(
    ("descriptions", "expected"),
    [({}, "Other"), ({"junk": "Everything else."}, "junk"), ({"Other": "a daisy or a lily"}, None)],
)
def test_a_name_or_a_description_declares_the_class_for_everything_else(descriptions, expected):
    assert catch_all_of(("rose", "junk", "Other"), descriptions) == expected


def test_photos_with_true_labels_take_the_place_of_others():
    assert including([[0, 1], [2, 3]], [2, 7, 8]) == [[7, 1], [2, 8]]
