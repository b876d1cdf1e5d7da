"""The head from class sums: it equals pooling, forgets on request, is calibrated, and withstands wrong sums."""

from __future__ import annotations

import hashlib
from contextlib import nullcontext
from dataclasses import replace

import numpy as np
import pytest
from scipy.special import softmax

from fedbus.agents.core.learning.class_sums import ClassSums, HeadShape, ImpossibleSumsError
from fedbus.agents.core.learning.integer_sums import UNIT
from fedbus.agents.core.schemas.class_sums import HeadCounts, Removal
from fedbus.bus.errors import ObjectCorruptError
from fedbus.class_sums import memory
from fedbus.class_sums.gate import doubted, with_limited_weight
from fedbus.class_sums.memory import HeadMemory
from fedbus.class_sums.parts import parts_of

SHAPE = HeadShape(classes=3, features=120)
WEIGHTS = SHAPE.classes * SHAPE.features
EMPTY = HeadMemory.first(SHAPE)
MEANS = np.random.default_rng(0).uniform(-1, 1, SHAPE)


def examples(count, seed=1, *, distance=0.5, shares=None):
    """Return features with a large common part, as those of encoders have, and their labels."""
    random = np.random.default_rng(seed)
    labels = random.choice(SHAPE.classes, count, p=shares)
    return 1 + distance * MEANS[labels] + random.uniform(-1.5, 1.5, (count, SHAPE.features)), labels


def taught(features, labels, start=EMPTY):
    """Give each answer its own visitor, and each round five."""
    for first in range(0, len(labels), 5):
        sums = {at: ClassSums.of([features[at]], [labels[at]], 3) for at in range(first, min(first + 5, len(labels)))}
        parts = [parts_of(each, first // 5 + 1, f"visitor-{at}") for at, each in sums.items()]
        start = HeadMemory.read(start.with_parts(np.concatenate(parts)).to_bytes())
    return start


def probabilities(head, features):
    return softmax(features @ head.model(WEIGHTS).reshape(SHAPE).T, axis=1)


def accuracy(head, **options):
    features, labels = examples(2_000, seed=9, **options)
    return (probabilities(head, features).argmax(1) == labels).mean()


def test_single_answers_give_the_head_of_the_pooled_examples_in_any_order():
    features, labels = examples(100)
    head = taught(features, labels).model(WEIGHTS)
    pooled = EMPTY.with_total(ClassSums.of(features, labels, 3, with_gram=True), 1)

    assert head.tobytes() == taught(features[::-1], labels[::-1]).model(WEIGHTS).tobytes()
    np.testing.assert_allclose(head, pooled.model(WEIGHTS), atol=0.01 * abs(head).max())
    assert accuracy(pooled) > 0.95


def test_the_head_has_the_same_bits_on_every_machine():
    head = taught(*examples(60), HeadMemory.first(SHAPE, 1 + MEANS)).model(WEIGHTS)
    assert hashlib.sha256(head.tobytes()).hexdigest()[:16] == "b114a855ec930214"


def test_names_alone_classify_and_nothing_is_uniform():
    assert accuracy(HeadMemory.first(SHAPE, 1 + MEANS)) > 0.95
    assert not EMPTY.model(WEIGHTS + 3).any()


def test_the_first_answer_makes_no_confident_head():
    features, labels = examples(50)
    shown = probabilities(taught(features[:1], labels[:1]), features)
    assert (shown.argmax(1) == labels[0]).all()
    assert shown.max() < 0.5


def test_a_frequent_class_is_not_split():
    shares = [0.9, 0.05, 0.05]
    assert accuracy(taught(*examples(300, shares=shares)), shares=shares) > 0.97


@pytest.mark.parametrize("distance", [0, 0.15, 0.3, 1])
def test_the_shown_percentage_is_about_the_accuracy(distance):
    head = taught(*examples(300, distance=distance))
    shown = probabilities(head, examples(2_000, seed=9, distance=distance)[0]).max(1).mean()
    assert shown == pytest.approx(accuracy(head, distance=distance), abs=0.1)


def test_taking_parts_out_gives_the_head_that_never_had_them():
    features, labels = examples(20)
    rest = taught(features, labels).without(Removal(rounds=(4,), visitors=("visitor-0",)))
    assert rest.model(WEIGHTS).tobytes() == taught(features[1:15], labels[1:15]).model(WEIGHTS).tobytes()
    assert rest.counts.answers == 14


@pytest.mark.parametrize("most_parts", [10, 14])
def test_old_rounds_are_merged_and_still_count(monkeypatch, most_parts):
    start = HeadMemory.first(SHAPE, 1 + MEANS)
    whole = taught(*examples(50), start)
    monkeypatch.setattr(memory, "MAX_PARTS", most_parts)
    merged = taught(*examples(50), start)

    assert (len(merged.parts), merged.counts.answers, merged.counts.first_removable) == (10, 50, 9)
    assert merged.model(WEIGHTS).tobytes() == whole.model(WEIGHTS).tobytes()


def test_trusted_examples_keep_wrong_labels_out_and_cannot_be_removed():
    start = EMPTY.with_trusted(*examples(30, seed=2, distance=1))
    features, labels = examples(100, distance=1)
    lied_to = taught(features, (labels + 1) % 3, start)

    assert taught(features, labels, start).counts.doubted == 0
    assert lied_to.counts.doubted > 95
    assert accuracy(lied_to, distance=1) > 0.95
    assert start.without(Removal(rounds=(0,))).to_bytes() == start.to_bytes()


def test_with_trusted_examples_a_visitor_weighs_as_four_answers_at_most():
    def parts(labels):
        return with_limited_weight(parts_of(ClassSums.of(MEANS[labels], labels, 3), 1))

    assert parts([0, 0, 1])["weight"].tolist() == [2, 1]
    assert parts([0] * 15 + [1] * 5)["weight"].tolist() == [3, 1]
    assert EMPTY.with_parts(parts([0] * 20)).counts.answers == 20


@pytest.mark.parametrize(
    "change",
    [
        {"counts": np.array([-1.0, 1, 1])},
        {"counts": np.array([1.5, 1, 1])},
        {"counts": np.array([19.0, 1, 1])},
        {"by_class": np.ones(SHAPE)},
        {"length": 0.0},
        {"gram": 4 * np.eye(SHAPE.features)},
        {"gram": np.eye(SHAPE.features)},
        {"gram": np.zeros((SHAPE.features, SHAPE.features))},
        {"gram": -ClassSums.of(MEANS, [0, 1, 2], 3, with_gram=True).gram},
    ],
)
def test_sums_that_no_examples_can_have_are_refused(change):
    honest = ClassSums.of(MEANS, [0, 1, 2], 3, with_gram=True)
    honest.check(20)
    with pytest.raises(ImpossibleSumsError):
        replace(honest, **change).check(20)


@pytest.mark.parametrize("with_gram", [False, True])
def test_an_update_has_its_stated_size_and_is_possible_without_some_classes(with_gram):
    sums = ClassSums.of(MEANS, [0, 2, 2], 3, with_gram=with_gram)
    assert len(sums.integers()) == SHAPE.sums(with_gram=with_gram)
    read = ClassSums.read(sums.integers() / UNIT, SHAPE)
    read.check(3)
    np.testing.assert_allclose(read.values(), sums.values(), atol=1e-6)


@pytest.mark.parametrize(
    ("sum_length", "mean_length", "is_possible"),
    [(4, 1e-3, True), (4, 1e5, True), (4.01, 1, False), (4, 0.9e-3, False), (4, 1.1e5, False)],
)
def test_the_limits_of_sums_grow_with_their_examples(sum_length, mean_length, is_possible):
    sums = ClassSums(np.array([4.0, 0]), np.diag([sum_length, 0]), 4 * mean_length)
    with nullcontext() if is_possible else pytest.raises(ImpossibleSumsError):
        sums.check(4)


def test_only_the_fractions_of_a_labeller_change_the_calibration():
    features, labels = examples(40)
    whole = taught(features, labels)
    halves = ClassSums.weighted(features[:1], np.array([[0.5, 0.5, 0]]))
    for head, is_same in ((whole, True), (whole.with_parts(parts_of(halves, 9)), False)):
        assert np.array_equal(head.model(WEIGHTS), head.model(WEIGHTS, may_have_weights=True)) == is_same


@pytest.mark.parametrize("data", [b"", b"\xff" * 64, bytes(64)])
def test_another_server_state_is_refused(data):
    with pytest.raises(ObjectCorruptError):
        HeadMemory.read(data)


def test_counts_and_sums_stay_right_through_merges_totals_removals_and_a_new_run(monkeypatch):
    monkeypatch.setattr(memory, "MAX_PARTS", 4)
    gate = 3 * np.eye(3)[:2] * [[1], [2]]
    head = replace(HeadMemory.first(HeadShape(2, 3)), gate=gate)
    # The gate doubts the label 0 for the second of these, and no other.
    plausible, suspect = 5 * np.eye(3)[:2]

    def check(by_class, doubts, first_removable):
        stored = HeadMemory.read(head.to_bytes())
        assert stored.counts == HeadCounts(
            answers=sum(by_class), trusted=0, doubted=doubts, first_removable=first_removable
        )
        assert (stored.total.counts.tolist(), stored.total.length) == (by_class, 5 * sum(by_class))
        np.testing.assert_allclose(stored.total.gram, np.diag([sum(by_class), 0, 0]))
        assert stored.classes_without_examples == tuple(label for label in (0, 1) if not by_class[label])

    def add(number, visitor, features, label, count):
        sums = ClassSums.of([features] * count, [label] * count, 2)
        return head.with_parts(parts_of(sums, number, visitor))

    head = add(1, "eve", suspect, 0, 2)
    check([0, 0], doubts=2, first_removable=1)
    for number, visitor, features, count in (
        (1, "ann", plausible, 3),
        (2, "eve", suspect, 5),
        (3, "bob", plausible, 7),
    ):
        head = add(number, visitor, features, 0, count)
    check([10, 0], doubts=7, first_removable=1)
    head = add(4, "ann", plausible, 0, 11)
    check([21, 0], doubts=7, first_removable=2)
    head = head.without(Removal(visitors=("ann",)))
    check([10, 0], doubts=7, first_removable=2)
    head = head.with_total(ClassSums.of([plausible] * 13, [1] * 13, 2, with_gram=True), 5)
    check([10, 13], doubts=7, first_removable=6)
    head = head.for_new_run().without(Removal(rounds=(2, 3)))
    check([10, 13], doubts=7, first_removable=1)
    assert head.merged_vectors == 2 + 13


def test_a_new_run_keeps_the_trusted_examples_apart_and_the_same_head():
    head = taught(*examples(10, distance=1), EMPTY.with_trusted(*examples(30, seed=2, distance=1)))
    continued = head.for_new_run()
    assert (len(continued.parts), continued.counts) == (30, head.counts)
    assert (head.counts.answers + head.counts.doubted, head.counts.trusted) == (10, 30)
    np.testing.assert_allclose(continued.model(WEIGHTS), head.model(WEIGHTS), atol=0.01)


def test_the_gate_doubts_a_label_whose_logit_is_more_than_four_below_the_best():
    logits = np.array([[9, 5, 0], [9, 4.99, 0], [-9, -5, -20]])
    assert doubted(np.eye(3), logits, np.array([1, 1, 0])).tolist() == [False, True, False]


@pytest.mark.parametrize("names", [None, 1 + MEANS], ids=["no names", "names"])
def test_the_probabilities_do_not_depend_on_the_scale_of_the_encoder(names):
    features, labels = examples(30)
    short, long = (
        probabilities(
            taught(scale * features, labels, HeadMemory.first(SHAPE, None if names is None else scale * names)),
            scale * features,
        )
        for scale in (1, 8)
    )
    np.testing.assert_allclose(long, short, atol=1e-5)


def test_weighted_sums_are_those_of_repeated_examples():
    features, _ = examples(3)
    weights = np.array([[2, 1, 0], [0, 0, 0], [0, 3, 1]])
    rows, labels = (np.repeat(indices.ravel(), weights.ravel()) for indices in np.indices(weights.shape))
    repeated = ClassSums.of(features[rows], labels, 3, with_gram=True)
    np.testing.assert_allclose(
        ClassSums.weighted(features, weights / 4, with_gram=True).values(), repeated.values() / 4
    )
