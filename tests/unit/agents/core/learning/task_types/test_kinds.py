"""The task types: their names, and how each handles datasets, outputs and labels."""

from __future__ import annotations

import zlib
from typing import Any

import numpy as np
import pytest
from numpy.typing import NDArray

from fedbus.agents.core.learning.augment import augment, default_augmentation
from fedbus.agents.core.learning.interfaces import Copies
from fedbus.agents.core.learning.scores import losses
from fedbus.agents.core.learning.task_types import TaskTypeUnknownError, check_task_type, open_task_type, task_types
from fedbus.agents.core.schemas.events import FROM_IMAGES, TaskAssigned
from fedbus.agents.core.schemas.run_config import RunConfig, TrainingSpec
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.artifacts.manifest import ArtifactManifest
from fedbus.artifacts.model_specs import ModelFacts
from fedbus.artifacts.pixels import pixel_table, to_pixel_values
from fedbus.artifacts.task_type_names import DEFAULT_TASK_TYPE
from fedbus.bus.schemas.values import Ref
from fedbus.data.errors import UserDatasetError
from fedbus.data.user_dataset import encode_examples
from tests.unit.agents.core.learning.models import GREY, LETTERS, MESSAGES, TABLE

KIND = open_task_type(DEFAULT_TASK_TYPE, GREY)
IMAGES = np.random.default_rng(3).integers(0, 256, (5, 6, 6, 1), np.uint8)
REF = Ref(name="sha256-" + "0" * 64, size=12, sha256="0" * 64)
TASK = TaskAssigned(run="r", round=1, user="u", shard=REF, labels=(0, 2, None, 1, 2), spec=REF, seed=77)
SPEC = TaskSpec(
    run="r",
    round=1,
    artifacts=REF,
    base_model=REF,
    learning_rate=0.1,
    epochs=1,
    augmentations=2,
    augmentation=default_augmentation(),
    encoding="float32",
)


def test_image_classification_is_the_default_task_type() -> None:
    assert DEFAULT_TASK_TYPE == ArtifactManifest.model_fields["kind"].default == "image-classification"
    assert DEFAULT_TASK_TYPE in task_types()


@pytest.mark.parametrize("name", ["", "image_classification", "contracts", "poetry", "../task"])
def test_an_unknown_task_type_is_rejected(name: str) -> None:
    with pytest.raises(TaskTypeUnknownError, match="image-classification"):
        check_task_type(name)
    with pytest.raises(TaskTypeUnknownError):
        open_task_type(name, GREY)


def test_the_default_task_type_is_not_written_to_configs_and_specs() -> None:
    """Otherwise their digests would change, and recordings of earlier versions would not replay."""
    config = RunConfig(training=TrainingSpec(augmentation=default_augmentation()))
    for value in (config, SPEC):
        assert "kind" not in value.model_dump_json()
        named = value.model_copy(update={"kind": "text"})
        assert type(value).model_validate_json(named.model_dump_json()) == named
    assert "optimizer" not in SPEC.model_dump_json()


def test_the_spec_of_an_old_run_still_names_its_optimizer() -> None:
    old = SPEC.model_copy(update={"optimizer": REF})
    assert TaskSpec.model_validate_json(old.model_dump_json()) == old


def test_a_dataset_has_images_and_optional_labels() -> None:
    labels = np.arange(5) % 3
    examples, found = KIND.decode(encode_examples(IMAGES, labels))
    assert np.array_equal(examples, IMAGES)
    assert found is not None
    assert np.array_equal(found, labels)
    assert KIND.decode(encode_examples(IMAGES)).labels is None
    with pytest.raises(UserDatasetError):
        KIND.decode(b"no shard")


def test_inputs_are_pixels_normalised_for_the_model() -> None:
    np.testing.assert_array_equal(KIND.inputs(IMAGES), to_pixel_values(IMAGES, pixel_table([0.5], [0.5])))


def test_the_first_of_equal_logits_is_the_prediction() -> None:
    assert KIND.predictions(np.array([[1, 3, 3], [-1, -2, -1]], np.float32)).tolist() == [1, 0]


def test_a_step_is_the_image_itself_and_its_augmented_copies() -> None:
    copies = augment(IMAGES, np.array([1, 3]), copies=2, seed=77, spec=SPEC.augmentation)
    steps = list(KIND.batches(IMAGES, [1, 3], TASK, SPEC))
    assert [step.own.tolist() for step in steps] == [[1], [3]]
    assert [step.targets.tolist() for step in steps] == [[2, 2, 2], [1, 1, 1]]
    for step, images in zip(steps, copies, strict=True):
        np.testing.assert_array_equal(step.made, KIND.inputs(images[1:]))


def test_the_copies_of_an_image_can_be_the_same_in_every_task() -> None:
    task = TASK.model_copy(update={"seed": FROM_IMAGES})
    step, *_ = KIND.batches(IMAGES, [3], task, SPEC)
    moved, *_ = KIND.batches(IMAGES[::-1], [1], task, SPEC)
    assert isinstance(step.made, Copies)
    assert isinstance(moved.made, Copies)
    assert step.made.key == moved.made.key
    seed, alone = zlib.crc32(IMAGES[3].tobytes()), np.zeros(1, np.int64)
    (images,) = augment(IMAGES[3:4], alone, copies=2, seed=seed, spec=SPEC.augmentation)
    for made in (step.made.make(), moved.made.make()):
        np.testing.assert_array_equal(made, KIND.inputs(images[1:]))


def test_images_that_are_predicted_right_follow_without_copies_and_do_not_count() -> None:
    task = TASK.model_copy(update={"seed": FROM_IMAGES})
    first, *others = KIND.batches(IMAGES, [3], task, SPEC)
    assert not first.repeated
    assert [(step.own.tolist(), step.targets.tolist()) for step in others] == [([0], [0]), ([1], [2]), ([4], [2])]
    assert all(step.repeated == 1 for step in others)


def test_without_augmentation_there_are_no_copies() -> None:
    (step,) = KIND.batches(IMAGES, [1], TASK, SPEC.model_copy(update={"augmentations": 0}))
    assert len(step.made) == 0
    assert step.targets.tolist() == [2]


def test_images_may_be_trained_on_in_plain_batches() -> None:
    spec = SPEC.model_copy(update={"select": "all", "batch_size": 3, "augmentations": 0})
    steps = list(KIND.batches(IMAGES, [0, 1, 3, 4], TASK, spec))
    assert [len(step.own) for step in steps] == [3, 1]
    for step in steps:
        assert len(step.made) == 0
        assert step.targets.tolist() == [TASK.labels[at] for at in step.own]


def test_the_loss_of_the_scores_is_the_mean_of_the_losses() -> None:
    outputs = np.random.default_rng(1).normal(size=(5, 3)).astype(np.float32)
    labels = np.array([0, 1, 2, 0, 1])
    assert KIND.scores(outputs, labels).loss == losses(outputs, labels).mean()


def test_vectors_are_not_changed_for_the_model() -> None:
    kind, vectors = open_task_type("vectors", TABLE), np.array([[1, -2.5], [0, 3]], np.float32)
    examples, labels = kind.decode(encode_examples(vectors, np.array([1, 0])))
    np.testing.assert_array_equal(kind.inputs(examples), vectors)
    assert labels is not None
    assert kind.predictions(np.array([[0, 1], [2, 1]], np.float32)).tolist() == labels.tolist()


def test_a_text_model_is_trained_at_every_position_and_scored_at_the_last() -> None:
    kind, windows = open_task_type("text", LETTERS), np.array([[0, 2, 1], [1, 1, 0]], np.int32)
    examples, _ = kind.decode(encode_examples(windows))
    assert kind.inputs(examples).dtype == np.float32
    task = TASK.model_copy(update={"labels": (2, 0)})
    (step,) = kind.batches(examples, [0, 1], task, SPEC.model_copy(update={"batch_size": 10, "augmentations": 0}))
    wanted = {0: [2, 1, 2], 1: [1, 0, 0]}
    assert dict(zip(step.own.tolist(), step.targets.tolist(), strict=True)) == wanted
    outputs = np.random.default_rng(1).normal(size=(2, 3, 3)).astype(np.float32)
    labels, last = np.array([2, 0]), kind.output_slice(outputs)
    assert last.shape == (2, 1, 3)
    for given in (outputs, last):
        assert kind.predictions(given).tolist() == outputs[:, 2].argmax(axis=1).tolist()
        assert kind.scores(given, labels) == KIND.scores(outputs[:, 2], labels)


def test_texts_to_classify_end_with_the_models_own_padding() -> None:
    kind, texts = open_task_type("text-classification", MESSAGES), np.array([[8, 0, -1], [1, -1, -1]], np.int32)
    examples, labels = kind.decode(encode_examples(texts, np.array([1, 0])))
    assert labels is not None
    assert kind.inputs(examples).dtype == np.float32
    assert kind.inputs(examples).tolist() == [[8, 0, 5], [1, 5, 5]]
    spec = SPEC.model_copy(update={"batch_size": 10, "augmentations": 0})
    (step,) = kind.batches(examples, [0, 1], TASK.model_copy(update={"labels": (1, 0)}), spec)
    assert dict(zip(step.own.tolist(), step.targets.tolist(), strict=True)) == {0: 1, 1: 0}


def test_texts_with_many_outputs_are_predicted_in_small_batches() -> None:
    classes = tuple(f"token {at}" for at in range(8_192))
    assert open_task_type("text", LETTERS.model_copy(update={"classes": classes, "tokens": 128})).at_once == 16
    assert open_task_type("text", LETTERS.model_copy(update={"classes": classes, "tokens": 10_000})).at_once == 1
    assert open_task_type(DEFAULT_TASK_TYPE, GREY.model_copy(update={"classes": classes})).at_once == 2_048


@pytest.mark.parametrize(
    ("kind", "examples", "reason"),
    [
        ("vectors", np.zeros((2, 3), np.float32), r"3 values.*takes 2"),
        ("vectors", IMAGES, "vectors"),
        ("text", np.zeros((2, 2), np.int32), r"windows.* 2 tokens.*takes 3"),
        ("text", np.array([[0, 3, 0]], np.int32), "from 0 to 2"),
        ("text", np.array([[0, -1, 0]], np.int32), "from 0 to 2"),
        ("text", IMAGES, "tokens"),
        ("text-classification", np.zeros((2, 2), np.int32), r"texts.* 2 tokens.*takes 3"),
        ("text-classification", np.array([[0, 9, -1]], np.int32), "from 0 to 8, or -1 after it"),
        ("text-classification", np.array([[0, -2, 0]], np.int32), "from 0 to 8"),
    ],
)
def test_a_dataset_that_does_not_fit_the_model_is_rejected(kind: str, examples: NDArray[Any], reason: str) -> None:
    models: dict[str, ModelFacts] = {"vectors": TABLE, "text": LETTERS, "text-classification": MESSAGES}
    with pytest.raises(UserDatasetError, match=reason):
        open_task_type(kind, models[kind]).decode(encode_examples(examples))


@pytest.mark.parametrize(
    ("kind", "model"),
    [("vectors", GREY), ("text", MESSAGES), ("text-classification", LETTERS), (DEFAULT_TASK_TYPE, LETTERS)],
)
def test_a_model_for_other_data_is_rejected(kind: str, model: ModelFacts) -> None:
    with pytest.raises(UserDatasetError, match="does not take"):
        open_task_type(kind, model)
