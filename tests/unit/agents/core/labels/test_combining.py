"""A person's labels, the labeller's probabilities and its weight."""

from dataclasses import replace

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from fedbus.agents.core.labels.labels import RawLabel, likeliest, settle
from fedbus.agents.core.labels.matching import LabelMatcher
from fedbus.agents.core.learning.class_sums import ClassSums, HeadShape, ImpossibleSumsError, unit_rows
from fedbus.agents.core.learning.label_weights import as_matrix, as_weights, weights_problem
from fedbus.agents.core.rounds.task_labels import with_task_labels
from fedbus.agents.core.schemas.photo_labels import MAX_WEIGHTS, WHOLE_WEIGHT, UserPhotos
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.schemas.run_dataset import UserShard
from fedbus.agents.labeller.providers import Provider
from fedbus.agents.labeller.true_labels import WithTrueLabels
from fedbus.class_sums.memory import HeadMemory
from fedbus.class_sums.parts import parts_of
from fedbus.data.catch_all import catch_all_of
from fedbus.data.partition import including
from tests.support.builders import config, labelled, run_started

CLASSES = ("apple", "leek", "plum")
LEAST = 0.4
WITH_WEIGHTS = RunConfig.model_validate(
    {**dict(config()), "strategy": "class-sums", "labelling": {"provider": "openai"}}
)


def labels_of(*rows):
    return settle([likeliest(CLASSES, np.array(row), LEAST) for row in rows], LabelMatcher(CLASSES))


def photos_with(*true_labels, reviewed=()):
    return UserPhotos(files=("a.jpg",) * len(true_labels), true_labels=true_labels, reviewed=reviewed)


async def final_labels(by_user, photos, *, least=LEAST):
    """Return each user's final labels, and the users that were asked before the first was published."""
    asked = []

    async def label(user):
        asked.append(user.user)
        return by_user[user.user]

    users = [UserShard(user=name, shard=None) for name in by_user]
    labeller = WithTrueLabels(Provider(label, 1, min_probability=least), WITH_WEIGHTS, 3, photos)
    await labeller.measure(users)
    ahead = list(asked)
    final = {user.user: await labeller.label(user) for user in users}
    assert sorted(asked) == sorted(by_user)
    return final, ahead


async def test_each_photo_counts_by_its_probabilities_unless_it_shows_no_class_or_a_person_knows_better():
    sure, unsure, of_no_class = [0.75, 0.25, 0], [0.25, 0.375, 0.125], [0.125, 0, 0]
    labels = labels_of(sure, unsure, of_no_class, of_no_class)
    assert labels.labels == (0, None, None, None)
    by_user, _ = await final_labels({"u0": labels}, {"u0": photos_with(None, None, None, 2, reviewed=(3,))})
    final = by_user["u0"]
    assert (final.labels, final.by_person) == ((0, 1, None, 2), 1)
    assert [image.index for image in final.dropped] == [2]
    assert [answer.is_rejected for answer in final.answers] == [False, False, True, True]
    guessed = final.labeller_weight * np.array([[0.75, 0.25, 0], [1 / 3, 1 / 2, 1 / 6], [0, 0, 0]])
    np.testing.assert_allclose(as_matrix(final.weights, 3), [*guessed, [0, 0, 1]], atol=1e-3)


@pytest.mark.parametrize(("true", "weight"), [(None, 1), (1, 1), (0, 0.06)])
async def test_a_labeller_without_probabilities_needs_weights_only_if_it_counts_less(true, weight):
    labels = settle([RawLabel("leek"), RawLabel("I don't know")], LabelMatcher(CLASSES))
    photos = {"u0": photos_with(None, None), "u1": photos_with(true, None)}
    final, ahead = await final_labels(dict.fromkeys(photos, labels), photos, least=None)
    assert ahead == ([] if true is None else ["u1"]), "paid labels are published as they come"
    assert final["u0"].labeller_weight == pytest.approx(weight, abs=0.02)
    assert bool(final["u0"].weights) == (weight < 1)


@pytest.mark.parametrize("has_true_labels", [False, True])
async def test_one_users_labels_reach_the_photos_of_all_others(has_true_labels):
    embeddings, truth = clusters(900)
    guess = likeliest(CLASSES, np.array([0.5, 0.25, 0.25]), LEAST)
    raw_labels = [replace(guess, embedding=embedding.astype("<f2").tobytes()) for embedding in embeddings]
    by_user = {f"u{user}": settle(raw_labels[user * 300 :][:300], LabelMatcher(CLASSES)) for user in range(3)}
    photos = dict.fromkeys(by_user, photos_with(*[None] * 300))
    if has_true_labels:
        photos["u1"] = photos_with(*truth[:9].tolist(), *[None] * 291)
    final, ahead = await final_labels(by_user, photos)
    assert ahead == (["u1", "u0", "u2"] if has_true_labels else ["u0", "u1"])
    expected = truth[600:] if has_true_labels else 0
    assert np.mean(np.array(final["u2"].labels) == expected) > 0.95
    assert final["u2"].labeller_weight == 1


@given(st.integers(0, 2**32), st.integers(2, 40), st.sampled_from([0.05, 1]))
def test_the_short_form_keeps_the_largest_weights_and_stays_within_one_example(seed, classes, concentration):
    matrix = np.random.default_rng(seed).dirichlet([concentration] * classes, 5)
    weights = as_weights(matrix)
    assert weights_problem(weights, 5, classes) == ""
    np.testing.assert_allclose(as_matrix(weights, classes).max(axis=1), matrix.max(axis=1), atol=1 / WHOLE_WEIGHT)


@pytest.mark.parametrize(("examples", "pairs"), [(MAX_WEIGHTS // 2, MAX_WEIGHTS), (MAX_WEIGHTS + 1, 0)])
def test_a_user_with_many_photos_keeps_fewer_weights_and_the_labeller_says_if_none(examples, pairs):
    assert sum(map(len, as_weights(np.full((examples, 4), 0.25)))) == pairs
    labeller = WithTrueLabels(Provider(None, 1), WITH_WEIGHTS, 4, {"u0": photos_with(*[None] * examples)})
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


@pytest.mark.parametrize(
    ("descriptions", "expected"),
    [({}, "Other"), ({"junk": "Everything else."}, "junk"), ({"Other": "a daisy or a lily"}, None)],
)
def test_a_name_or_a_description_declares_the_class_for_everything_else(descriptions, expected):
    assert catch_all_of(("rose", "junk", "Other"), descriptions) == expected


def test_photos_with_true_labels_take_the_place_of_others():
    assert including([[0, 1], [2, 3]], [2, 7, 8]) == [[7, 1], [2, 8]]
