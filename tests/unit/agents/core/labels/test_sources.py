from __future__ import annotations

import json

import numpy as np
import pytest

from fedbus.agents.core.labels.errors import LabelsFileError, TruthMissingError
from fedbus.agents.core.labels.label_file import LabelFile
from fedbus.agents.core.labels.labels import RawLabel, UserLabels
from fedbus.agents.core.labels.matching import LabelMatcher
from fedbus.agents.core.labels.simulated import SimulatedLabeller, simulated_labels
from fedbus.agents.core.labels.sources import RecordedLabels, image_digest

CLASSES = ("cat", "dog", "cot")
IMAGES = np.arange(2 * 4 * 4, dtype=np.uint8).reshape(2, 4, 4, 1)


def recorded(content: object, user: str = "u0") -> UserLabels:
    return RecordedLabels(json.dumps(content).encode(), "labels.json").label(user, IMAGES, LabelMatcher(CLASSES))


def simulated(truth: bytes) -> SimulatedLabeller:
    return SimulatedLabeller(truth, classes=3, error_rate=0.5, seed=4)


def test_the_simulated_labeller_returns_the_truth_with_errors():
    labels = simulated(b'{"u0": [0, 1, 2, 2, 1, 0]}').label("u0")
    assert labels.labels == simulated_labels([0, 1, 2, 2, 1, 0], 3, error_rate=0.5, seed=4, user="u0")
    assert labels.dropped == ()


@pytest.mark.parametrize("truth", [b"", b"[]", b'{"u0": "cat"}', b'{"u0": [0.5]}', b"\xff"])
def test_a_malformed_ground_truth_is_rejected(truth: bytes):
    with pytest.raises(TruthMissingError):
        simulated(truth)


@pytest.mark.parametrize("truth", [b"{}", b'{"u0": [3]}', b'{"u0": [0, -1]}'])
def test_a_user_without_a_valid_ground_truth_is_rejected(truth: bytes):
    labeller = simulated(truth)
    with pytest.raises(TruthMissingError, match="u0"):
        labeller.label("u0")


def test_answers_by_user_come_before_answers_by_image():
    by_image = {image_digest(image): "cot" for image in IMAGES}
    assert recorded({"u0": ["Dog", "a cat"], **by_image}).labels == (1, 0)
    assert recorded({"u0": ["Dog", "a cat"], **by_image}, "u1").labels == (2, 2)


def label_file(*ids: str, **more: object) -> dict[str, object]:
    """Return a file that labels the first id as ``dog`` and has no class for the second."""
    aside = {"answer": "zeppelin", "reason": "not_a_class", "candidates": []}
    rejected = dict.fromkeys(ids[1:], aside)
    return {"matched": {ids[0]: "dog"}, "ambiguous": {}, "rejected": rejected, "classes": CLASSES, **more}


@pytest.mark.parametrize("by_id", [True, False])
def test_a_label_file_is_read_with_the_reasons_for_missing_labels(by_id: bool):
    digests = [image_digest(image) for image in IMAGES[::-1]]
    images = dict(zip(("a", "b"), digests, strict=True))
    labels = recorded(label_file(*images, images=images) if by_id else label_file(*digests))
    assert labels.labels == (None, 1)
    assert [(image.index, image.reason, image.answer) for image in labels.dropped] == [(0, "not_a_class", "zeppelin")]


@pytest.mark.parametrize(
    "content", [label_file("a" * 64), {"u1": ["cat", "dog"]}, {image_digest(IMAGES[0]): "cat"}, {}]
)
def test_a_file_that_lacks_images_of_a_user_is_rejected(content: object):
    with pytest.raises(LabelsFileError, match="of the 2 images of u0") as raised:
        recorded(content)
    assert "fedbus data labels run" in raised.value.hint


@pytest.mark.parametrize("content", [{"cat/1.png": "cat", "dog/2.png": None}, label_file("cat/1.png", "dog/2.png")])
def test_a_file_with_ids_only_is_rejected_with_the_command_that_converts_it(content: object):
    with pytest.raises(LabelsFileError, match=r"labels\.json.* by id.*'cat/1\.png'") as raised:
        RecordedLabels(json.dumps(content).encode(), "labels.json")
    assert "fedbus data labels match train.json --dataset" in raised.value.hint


def test_equal_images_with_different_labels_are_rejected_until_the_user_chooses_one():
    images = dict.fromkeys(("a", "b"), image_digest(IMAGES[0]))
    file = LabelFile.model_validate(label_file("a", images=images) | {"matched": {"a": "dog", "b": "cat"}})
    with pytest.raises(LabelsFileError, match=r"'b'.*'cat'.*'dog'"):
        file.by_image()
    file.settle("a", "cot")
    assert file.by_image() == {image_digest(IMAGES[0]): RawLabel("cot")}


def test_a_wrong_number_of_answers_is_rejected():
    with pytest.raises(LabelsFileError, match="2 images and 1 recorded"):
        recorded({"u0": ["dog"]})


@pytest.mark.parametrize("content", [b"", b"[1]", b'{"u0": 3}', b"[" * 100_000])
def test_the_error_for_a_malformed_file_has_its_name(content: bytes):
    with pytest.raises(LabelsFileError, match=r"labels\.json"):
        RecordedLabels(content, "labels.json")
