from __future__ import annotations

from dataclasses import replace

import numpy as np
import pytest

from fedbus.agents.core.labels.labels import RawLabel, UserLabels, images_labelled, reconstruct_raw_labels, settle
from fedbus.agents.core.labels.matching import LabelMatcher
from fedbus.agents.core.labels.simulated import simulated_labels
from fedbus.agents.core.schemas.run_config import LabellingSpec
from fedbus.agents.core.schemas.run_dataset import UserShard
from tests.support.builders import ANY_REF, RUN, config, labelled, run_started


def test_simulated_errors_depend_only_on_seed_user_and_image():
    truth = [index % 10 for index in range(40)]
    labels = simulated_labels(truth, 10, error_rate=0.3, seed=4, user="user-001")
    assert labels == simulated_labels(truth, 10, error_rate=0.3, seed=4, user="user-001")
    assert labels[:25] == simulated_labels(truth[:25], 10, error_rate=0.3, seed=4, user="user-001")
    assert labels != simulated_labels(truth, 10, error_rate=0.3, seed=5, user="user-001")
    assert labels != simulated_labels(truth, 10, error_rate=0.3, seed=4, user="user-002")


def test_errors_have_their_rate_and_are_uniform_over_the_wrong_classes():
    truth = [3] * 20_000
    labels = np.array(simulated_labels(truth, 5, error_rate=0.2, seed=0, user="u"))
    counts = np.bincount(labels, minlength=5)
    assert counts[3] / len(truth) == pytest.approx(0.8, abs=0.01)
    assert counts[[0, 1, 2, 4]] / len(truth) == pytest.approx(0.05, abs=0.007)


@pytest.mark.parametrize(("rate", "right"), [(0.0, 50), (1.0, 0)])
def test_the_extreme_rates_change_nothing_or_everything(rate: float, right: int):
    truth = [index % 3 for index in range(50)]
    labels = simulated_labels(truth, 3, error_rate=rate, seed=1, user="u")
    assert sum(a == b for a, b in zip(labels, truth, strict=True)) == right
    assert set(labels) <= {0, 1, 2}


def test_answers_become_labels_or_reasons_and_tokens_are_summed():
    matcher = LabelMatcher(["cat, kitten", "dog", "cot"])
    answers = [
        RawLabel("kitten", prompt_tokens=5, completion_tokens=1),
        RawLabel(None, "refused", prompt_tokens=7, completion_tokens=2),
        RawLabel("x" * 900),
        RawLabel("dog, cat"),
    ]
    result = settle(answers, matcher)
    assert result.labels == (0, None, None, None)
    assert [(image.index, image.reason) for image in result.dropped] == [
        (1, "refused"),
        (2, "not_a_class"),
        (3, "ambiguous"),
    ]
    assert len(result.dropped[1].answer) == 500
    assert (result.prompt_tokens, result.completion_tokens) == (12, 3)


ANSWERS = [
    RawLabel("kitten"),
    RawLabel(None, "refused"),
    RawLabel("x" * 900),
    RawLabel("cat, dog"),
    RawLabel("dog"),
    RawLabel("\ud800"),
]


def test_the_event_has_the_labels_of_a_user_and_the_provider():
    started = run_started(
        config().model_copy(update={"labelling": LabellingSpec(provider="openai", model="gpt-5", error_rate=0.0)})
    )
    labels = UserLabels((0, None), prompt_tokens=5, completion_tokens=2)
    result = images_labelled(started, UserShard(user="u0", shard=ANY_REF), labels, prompt_version="v1")
    assert (result.run, result.user, result.shard, result.labels) == (RUN, "u0", ANY_REF, (0, None))
    assert (result.provider, result.model, result.prompt_version) == ("openai", "gpt-5", "v1")
    assert (result.prompt_tokens, result.completion_tokens) == (5, 2)
    offline = run_started(config())
    assert images_labelled(offline, UserShard(user="u0", shard=ANY_REF), labels).model is None


def test_answers_reconstructed_from_an_event_give_the_same_labels():
    classes = ["cat, kitten", "dog", "cot"]
    matcher = LabelMatcher(classes)
    labels = replace(settle(ANSWERS, matcher), prompt_tokens=12, completion_tokens=3)
    result = images_labelled(run_started(config()), UserShard(user="u0", shard=ANY_REF), labels)
    assert [image.reason for image in result.dropped] == ["refused", "not_a_class", "ambiguous", "unknown"]
    assert settle(reconstruct_raw_labels(result, classes), matcher) == labels


@pytest.mark.parametrize("label", [3, -1])
def test_a_label_outside_the_classes_gives_no_answer(label: int):
    classes = ["cat", "dog", "cot"]
    result = labelled("u0", (label, 1))
    assert settle(reconstruct_raw_labels(result, classes), LabelMatcher(classes)).labels == (None, 1)
