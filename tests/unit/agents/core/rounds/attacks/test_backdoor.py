"""The patch of a backdoor, the images that get it, and how often a model falls for it."""

from __future__ import annotations

import numpy as np
import pytest

from fedbus.agents.core.rounds.attacks.backdoor_patch import patched_examples, with_patch
from fedbus.agents.core.rounds.task_labels import with_task_labels
from fedbus.agents.core.schemas.attacks import AttackSpec
from fedbus.agents.evaluator.scoring import HeldOutScorer
from tests.support.builders import config, labelled, run_started


@pytest.mark.parametrize("colour", [0, 255])
@pytest.mark.parametrize("side", [1, 8, 28, 224])
def test_the_patch_changes_a_small_corner_of_any_image(side: int, colour: int) -> None:
    images = np.full((2, side, side + 3, 3), colour, np.uint8)
    patched = with_patch(images)
    changed, size = (patched != images).any(axis=(0, 3)), 2 * max(1, side // 7)
    assert changed.any() or side == 1
    assert not changed[: max(0, side - size)].any()
    assert not changed[:, : max(0, side + 3 - size)].any()
    assert (images == colour).all()


def test_only_images_with_the_patch_are_trained_as_the_target_class() -> None:
    spec = AttackSpec(kind="backdoor", strength=0.25, target=3)
    settings = config().model_copy(update={"attack": spec})
    started = run_started(settings).model_copy(update={"attackers": ("u0",)})
    patched = patched_examples(settings, spec, "u0", 8)
    assert len(patched) == 2
    labels = with_task_labels(started, labelled("u0", [1] * 8)).labels
    assert {index for index, label in enumerate(labels) if label == 3} == patched
    assert with_task_labels(started, labelled("u1", [1] * 8)).labels == (1,) * 8


def test_a_backdoor_is_scored_on_the_images_of_the_other_classes():
    images = np.zeros((4, 28, 28, 1), np.uint8)
    scorer = HeldOutScorer(None, None, images, np.array([0, 1, 2, 0]), classes=("a", "b", "c"), backdoor=1)
    assert scorer._patched.labels.tolist() == [1, 1, 1]
