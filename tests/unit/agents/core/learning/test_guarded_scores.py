"""Under a site's minimum, no table of scores has a small count, and the pooled scores are right or missing."""

import asyncio

import numpy as np
import pytest
from pydantic import ValidationError

from fedbus.agents.core.learning.calibration import calibration_groups, mean_of
from fedbus.agents.core.learning.score_sums import PooledSums, classifier_sums, fits_classes, sums_of_halves
from fedbus.agents.core.learning.scores import scores
from fedbus.agents.core.learning.small_cells import are_shown
from fedbus.agents.core.schemas.criterion import Criterion
from fedbus.agents.core.schemas.events import RunStarted, UserEvaluated
from fedbus.agents.core.schemas.real_users import POSITIONS, GuardedTables, UserSums
from fedbus.agents.runtime.pooling import pooled_evaluation
from fedbus.bus.interface import put_document
from fedbus.bus.memory.objects import MemoryObjects
from tests.support.planned_site import DEFAULTS

MINIMUM = 10


def outputs(counts, seed=0, scale=1.0, skill=1.0):
    """Return logits and labels of this many examples in each class."""
    random = np.random.default_rng(seed)
    labels = random.permutation(np.repeat(np.arange(len(counts)), counts))
    logits = scale * (skill * np.eye(len(counts))[labels] + random.normal(size=(len(labels), len(counts))))
    return logits.astype(np.float32), labels


def sent(logits, labels, minimum=MINIMUM, parts=1):
    return UserSums(parts=[classifier_sums(logits[part::parts], labels[part::parts], minimum) for part in range(parts)])


def joined(sites):
    return scores(*map(np.concatenate, zip(*sites, strict=True))).score


@pytest.mark.parametrize("seed", range(30))
def test_no_count_is_small_or_follows_from_the_others(seed):
    random = np.random.default_rng(seed)
    counts = random.choice([0, 1, 9, 10, 25, 300], random.integers(2, 5)) + np.eye(1, dtype=int)[0]
    (part,) = sent(*outputs(counts, seed)).parts

    assert part.cells == part.bins == part.parts_of_bins == ()
    in_spans = [count for _, own, others, _ in part.spans for count in (own, others)]
    hidden = part.examples - sum(own for _, own, *_ in part.spans)
    told = [*in_spans, *(count for *_, count in part.matrix)]
    assert all(count == 0 or count >= MINIMUM for count in told)
    assert hidden in (0, part.examples) or hidden >= MINIMUM
    assert ("auc" in part.guarded.left_out) == bool(hidden)
    assert ("matrix" in part.guarded.left_out) == (not part.matrix)


def test_a_hidden_count_takes_the_smallest_other_one_with_it():
    assert are_shown(np.array([50, 9, 0, 20]), MINIMUM).tolist() == [True, False, True, False]
    assert are_shown(np.array([50, 9, 1, 10]), MINIMUM).tolist() == [True, False, False, True]


def test_an_output_does_not_show_among_equal_ones():
    logits, labels = outputs([30, 30], scale=0)
    equal = sent(logits, labels).parts[0].spans
    logits[0, 1] = 3
    assert sent(logits, labels).parts[0].spans == equal


@pytest.mark.parametrize("scale", [0, 0.001, 1, 30])
@pytest.mark.parametrize("counts", [(900, 25), (60, 40), (100, 40, 30)])
@pytest.mark.parametrize("first_minimum", [1, MINIMUM], ids=["with a released site", "all guarded"])
def test_pooled_scores_are_right_or_missing(counts, scale, first_minimum):
    sites = [outputs(counts, seed, scale) for seed in range(4)]
    users = [sent(*sites[0], first_minimum), *(sent(*site) for site in sites[1:])]
    pooled, exact = PooledSums(len(counts), users).score(), joined(sites)

    assert (pooled.accuracy, pooled.loss) == pytest.approx((exact.accuracy, exact.loss), rel=1e-12)
    assert pooled.auc == pytest.approx(exact.auc, abs=0.01)
    assert pooled.f1 == (None if any(user.left_out for user in users) else exact.f1)


def test_a_few_wild_outputs_do_not_distort_their_groups():
    logits, labels = outputs([100, 100])
    logits[:4, 1] = np.nan, np.inf, -np.inf, 3e38
    auc = PooledSums(2, [sent(logits, labels)]).score().auc
    assert auc == pytest.approx(scores(logits, labels).score.auc, abs=0.01)


def test_frequent_equal_outputs_give_the_exact_auc():
    logits, labels = outputs([100, 100])
    logits = np.sign(logits) * np.float32([0, 1])
    assert PooledSums(2, [sent(logits, labels)]).score().auc == pytest.approx(scores(logits, labels).score.auc)


def test_groups_that_would_misstate_the_auc_are_left_out():
    logits, labels = outputs([15, 15])
    sums = sent(np.sign(logits) * np.float32([0, 1]), labels)
    assert "auc" in sums.left_out
    assert PooledSums(2, [sums]).score().auc is None


@pytest.mark.parametrize(("others", "has_auc"), [(41, True), (42, False)])
def test_an_auc_needs_two_thirds_of_the_examples(others, has_auc):
    large, small = outputs([60, 40]), outputs([others, 9])
    auc = PooledSums(2, [sent(*large), sent(*small)]).score().auc
    assert auc == (pytest.approx(joined([large]).auc, abs=0.01) if has_auc else None)


def test_halves_that_are_too_small_for_an_auc_are_grouped_together():
    logits, labels = outputs([45, 15])
    halves = np.split(np.arange(60), 2)
    sums = sums_of_halves(lambda rows: classifier_sums(logits[rows], labels[rows], MINIMUM), halves)
    pool = PooledSums(2, [sums])

    assert sums.left_out == ("matrix", "auc_of_halves")
    assert not any(part.spans for part in sums.parts)
    assert pool.score().auc == pytest.approx(scores(logits, labels).score.auc, abs=0.03)
    assert pool.halves(Criterion(), ()).report.auc is None
    assert not fits_classes(sums, 1)


def test_spans_are_checked():
    assert not fits_classes(sent(*outputs([20, 20, 20], skill=0)), 2)
    for limits in (range(9, 0, -1), [POSITIONS] * 9, [1, 2]):
        with pytest.raises(ValidationError):
            GuardedTables(spans=[(0, 10, 0, tuple(limits))])


def evaluation(counts, **settings):
    """Return the pooled evaluation of one site with halves."""
    objects = MemoryObjects()
    started = RunStarted.model_construct(run="run", config=DEFAULTS.model_copy(update=settings))

    async def pooled():
        sums = await put_document(objects, sent(*outputs(counts), parts=2))
        events = [UserEvaluated(run="run", round=0, user="lyon", model="0" * 64, sums=sums)]
        return await pooled_evaluation(objects, started, ("well", "ill"), events, events)

    return asyncio.run(pooled())


@pytest.mark.parametrize(
    ("counts", "settings", "deciding"),
    [
        ((400, 400), {"best_by": "recall:ill"}, "recall:ill"),
        ((400, 400), {"best_by": "f1", "stop_after": 3}, "loss"),
        ((40, 40), {"best_by": "f1"}, "loss"),
        ((60, 60), {"best_by": "auc:ill", "stop_after": 3}, "auc:ill"),
        ((40, 9), {"best_by": "auc"}, "loss"),
        ((40, 9), {"best_by": "accuracy"}, "accuracy"),
    ],
)
def test_the_loss_decides_if_the_criterion_is_withheld(counts, settings, deciding):
    event = evaluation(counts, **settings)
    assert event.best_by == deciding
    assert Criterion.parse(deciding).value(event.updated_halves.selection) is not None
    assert (event.details is not None) == (counts == (400, 400))


def test_a_target_keeps_its_measure():
    assert evaluation((40, 40), best_by="f1", stop_at=0.9).best_by == "f1"


@pytest.mark.parametrize("events", [1, 9, 10, 35, 100, 195])
def test_calibration_groups_have_the_minimum_with_and_without_the_event(events):
    random = np.random.default_rng(events)
    predicted = random.random(200)
    has_event = np.argsort(np.argsort(-predicted + random.normal(0, 0.3, 200))) < events
    groups = list(calibration_groups(predicted, mean_of(has_event), MINIMUM, has_event=has_event))

    observed = [round(group.rows * group.observed) for group in groups]
    assert all(MINIMUM <= count <= group.rows - MINIMUM for count, group in zip(observed, groups, strict=True))
    assert sum(observed) == (events if MINIMUM <= events <= 200 - MINIMUM else 0)
    assert len(list(calibration_groups(predicted, mean_of(has_event), 1, has_event=has_event))) == 10
