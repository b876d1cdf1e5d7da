from __future__ import annotations

import json
import struct
from typing import Any

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st
from safetensors.numpy import save

from fedbus.data import user_dataset
from fedbus.data.errors import UserDatasetError
from fedbus.data.user_dataset import FORMS, decode_examples, encode_blocks, encode_examples


def random_images(count: int = 3) -> Any:
    return np.random.default_rng(0).integers(0, 256, (count, 5, 4, 3), dtype=np.uint8)


def test_an_encoded_user_dataset_is_decoded_unchanged() -> None:
    images, labels = decode_examples(encode_examples(random_images()))
    assert np.array_equal(images, random_images())
    assert labels is None
    _, labels = decode_examples(encode_examples(random_images(), np.array([2, 0, 1])))
    assert labels is not None
    assert labels.tolist() == [2, 0, 1]


def test_equal_images_give_equal_bytes_in_any_memory_layout() -> None:
    images = random_images(6)
    assert encode_examples(images[::2]) == encode_examples(np.ascontiguousarray(images[::2]))


@pytest.mark.parametrize(
    "tensors",
    [
        {},
        {"pixels": random_images()},
        {"images": random_images(), "more": np.zeros(3)},
        {"images": random_images().astype(np.float32)},
        {"images": random_images()[0]},
        {"images": random_images()[:0]},
        {"images": np.zeros((1, 1025, 4, 3), np.uint8)},
        {"images": np.zeros((1, 4, 4, 5), np.uint8)},
        {"images": random_images(), "labels": np.zeros(2, np.int64)},
        {"images": random_images(), "labels": np.zeros(3, np.int32)},
    ],
)
def test_unexpected_tensors_are_rejected(tensors: dict[str, Any]) -> None:
    with pytest.raises(UserDatasetError):
        decode_examples(save(tensors))


@pytest.mark.parametrize("kind", ["BF16", "F8_E4M3", "F8_E5M2", "F3", ""])
def test_number_types_that_numpy_lacks_are_rejected(kind: str) -> None:
    size = 2 if kind == "BF16" else 1
    header = json.dumps({"images": {"dtype": kind, "shape": [1, 2, 2, 1], "data_offsets": [0, 4 * size]}}).encode()
    with pytest.raises(UserDatasetError, match="safetensors"):
        decode_examples(struct.pack("<Q", len(header)) + header + bytes(4 * size))


def test_arrays_that_could_not_be_decoded_are_not_encoded() -> None:
    with pytest.raises(UserDatasetError):
        encode_examples(random_images().astype(np.int32))
    with pytest.raises(UserDatasetError):
        encode_examples(random_images(), np.zeros(4, np.int64))


def test_a_test_set_may_be_larger_than_the_examples_of_a_user(monkeypatch: pytest.MonkeyPatch) -> None:
    of_user = encode_examples(random_images())
    monkeypatch.setattr(user_dataset, "MAX_BYTES", 100)
    with pytest.raises(UserDatasetError, match=r"a user can have at most 0\.1 kB"):
        decode_examples(of_user)
    test_set = encode_examples(random_images(), np.array([2, 0, 1]))
    assert np.array_equal(decode_examples(test_set)[0], random_images())
    monkeypatch.setattr(user_dataset, "MAX_HELD_OUT_BYTES", 100)
    with pytest.raises(UserDatasetError, match=r"a test set can have at most 0\.1 kB"):
        decode_examples(test_set)


@pytest.mark.parametrize("count", [1, 10, 1_000])
@pytest.mark.parametrize("has_labels", [False, True])
@pytest.mark.parametrize(("name", "shape"), [("images", (5, 4, 3)), ("vectors", (7,)), ("tokens", (3,))])
def test_blocks_give_the_bytes_of_safetensors_by_whose_digest_runs_know_their_data(name, shape, has_labels, count):
    examples = np.random.default_rng(0).integers(0, 256, (count, *shape)).astype(FORMS[name].dtype)
    labels = np.arange(count) if has_labels else None
    content = encode_blocks(name, examples.shape, np.split(examples, range(4, count, 4)), labels)
    assert content == encode_examples(examples, labels)
    viewed, viewed_labels = decode_examples(memoryview(content), name)
    assert np.array_equal(viewed, examples)
    assert np.array_equal(viewed_labels, labels)
    assert np.shares_memory(viewed, np.frombuffer(content, np.uint8))


@given(st.binary(max_size=200), st.sampled_from([bytes, memoryview]))
def test_arbitrary_bytes_raise_only_shard_errors(content: bytes, kind: type) -> None:
    with pytest.raises(UserDatasetError):
        decode_examples(kind(content))


@given(st.integers(0, 250), st.integers(0, 255), st.sampled_from([bytes, memoryview]))
def test_a_damaged_user_dataset_is_decoded_or_raises_a_shard_error(position: int, value: int, kind: type) -> None:
    content = bytearray(encode_examples(random_images(1), np.array([1])))
    content[position % len(content)] = value
    try:
        images, _ = decode_examples(kind(content))
    except UserDatasetError:
        return
    assert images.dtype == np.uint8


def test_without_a_name_every_form_is_decoded():
    vectors, labels = decode_examples(encode_examples(np.ones((2, 3), np.float32), np.array([1, 0])), None)
    assert (vectors.shape, labels.tolist()) == ((2, 3), [1, 0])
