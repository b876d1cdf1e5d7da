from __future__ import annotations

import json
import struct
from pathlib import Path
from typing import Any

import numpy as np
import pytest

from fedbus.data import dataset as dataset_module
from fedbus.data.dataset import UNLABELLED, DatasetManifest, ExampleEntry, SkippedEntry, load_dataset, write_dataset
from fedbus.data.errors import DatasetError, DatasetIntegrityError
from fedbus.data.fashion_mnist import CLASSES, HELD_OUT, USERS, build
from fedbus.data.image_format import ImageFormat

HEADER = DatasetManifest(
    name="zoo",
    licence="CC0-1.0",
    notice="",
    image=ImageFormat(size=4, channels=3),
    classes=("ant", "bee"),
    skipped=(SkippedEntry(source="x.txt", reason="no image"),),
)


def entries(count: int) -> list[ExampleEntry]:
    labels = ("ant", "bee", None)
    return [ExampleEntry(id=f"i{index}", source=f"{index}.png", label=labels[index % 3]) for index in range(count)]


def random_images(count: int) -> Any:
    return np.random.default_rng(0).integers(0, 256, (count, 4, 4, 3), dtype=np.uint8)


def test_a_written_dataset_is_read_unchanged(tmp_path: Path) -> None:
    images = random_images(7)
    write_dataset(tmp_path, HEADER, entries(7), images)
    loaded = load_dataset(tmp_path)
    assert np.array_equal(loaded.images, images)
    assert loaded.labels.tolist() == [0, 1, UNLABELLED, 0, 1, UNLABELLED, 0]
    assert loaded.classes == ("ant", "bee")
    assert loaded.manifest.skipped == HEADER.skipped
    assert [entry.id for entry in loaded.manifest.entries] == [f"i{index}" for index in range(7)]


def test_images_are_split_into_files_of_bounded_size(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(dataset_module, "PART_BYTES", 3 * HEADER.image.bytes)
    images = random_images(8)
    manifest = write_dataset(tmp_path, HEADER, entries(8), images)
    assert [(part.path, part.first, part.count) for part in manifest.parts] == [
        ("images-00000.safetensors", 0, 3),
        ("images-00001.safetensors", 3, 3),
        ("images-00002.safetensors", 6, 2),
    ]
    assert np.array_equal(load_dataset(tmp_path).images, images)


@pytest.mark.parametrize(
    ("form", "examples"),
    [
        ({"values": 3}, np.arange(12, dtype=np.float32).reshape(4, 3)),
        ({"tokens": 2}, np.arange(8, dtype=np.int32).reshape(4, 2)),
    ],
)
def test_written_vectors_and_tokens_are_read_unchanged(form: dict[str, int], examples: Any, tmp_path: Path) -> None:
    header = DatasetManifest(name="numbers", licence="CC0-1.0", notice="", classes=("ant", "bee"), **form)
    written = write_dataset(tmp_path, header, entries(4), examples)
    loaded = load_dataset(tmp_path)
    assert loaded.examples.dtype == examples.dtype
    assert np.array_equal(loaded.examples, examples)
    assert written.parts[0].path == f"{header.form.name}-00000.safetensors"
    assert "image" not in json.loads((tmp_path / "manifest.json").read_text())
    with pytest.raises(DatasetError, match=f"has {header.form}.*images"):
        _ = loaded.images
    with pytest.raises(DatasetError, match="does not match"):
        write_dataset(tmp_path, header, entries(4), random_images(4))


def test_the_bundled_image_dataset_is_written_again_with_the_same_bytes(tmp_path: Path) -> None:
    sample = load_dataset(USERS)
    write_dataset(tmp_path, sample.manifest, sample.manifest.entries, sample.images)
    for file in ("manifest.json", "images-00000.safetensors"):
        assert (tmp_path / file).read_bytes() == (USERS / file).read_bytes()


def test_an_empty_dataset_can_be_written_and_read(tmp_path: Path) -> None:
    write_dataset(tmp_path, HEADER, [], random_images(0))
    loaded = load_dataset(tmp_path)
    assert len(loaded) == 0
    assert loaded.images.shape == (0, 4, 4, 3)


def test_writing_twice_gives_the_same_bytes(tmp_path: Path) -> None:
    for name in ("a", "b"):
        write_dataset(tmp_path / name, HEADER, entries(5), random_images(5))
    for file in ("manifest.json", "images-00000.safetensors"):
        assert (tmp_path / "a" / file).read_bytes() == (tmp_path / "b" / file).read_bytes()


def test_a_changed_or_missing_file_is_detected(tmp_path: Path) -> None:
    write_dataset(tmp_path, HEADER, entries(2), random_images(2))
    path = tmp_path / "images-00000.safetensors"
    content = bytearray(path.read_bytes())
    content[-1] ^= 1
    path.write_bytes(content)
    with pytest.raises(DatasetIntegrityError, match="SHA-256"):
        load_dataset(tmp_path)
    path.unlink()
    with pytest.raises(DatasetIntegrityError, match="cannot read"):
        load_dataset(tmp_path)


def test_a_damaged_safetensors_file_is_reported(tmp_path: Path) -> None:
    write_dataset(tmp_path, HEADER, entries(2), random_images(2))
    (tmp_path / "images-00000.safetensors").write_bytes(b"broken")
    with pytest.raises(DatasetError, match="cannot read"):
        _ = load_dataset(tmp_path, verify=False).images


def test_images_that_do_not_match_the_manifest_are_rejected_before_writing(tmp_path: Path) -> None:
    for wrong in (random_images(3), random_images(2)[:, :2], random_images(2).astype(np.float32)):
        with pytest.raises(DatasetError, match="does not match"):
            write_dataset(tmp_path / "new", HEADER, entries(2), wrong)
    assert not (tmp_path / "new").exists()


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        ({"version": "one"}, "version"),
        ({"classes": ["ant", "ant"]}, "duplicate class"),
        ({"classes": ["ant"]}, "not in classes"),
        ({"parts": []}, "the parts have 0"),
        ({"image": {"size": 0, "channels": 3}}, "size"),
        ({"image": {"size": 4, "channels": 2}}, "channels"),
        ({"extra": 1}, "extra"),
        ({"values": 3}, "exactly one of"),
    ],
)
def test_a_malformed_manifest_is_rejected(change: dict[str, Any], reason: str, tmp_path: Path) -> None:
    write_dataset(tmp_path, HEADER, entries(2), random_images(2))
    path = tmp_path / "manifest.json"
    path.write_text(json.dumps({**json.loads(path.read_text()), **change}))
    with pytest.raises(DatasetError, match=reason):
        load_dataset(tmp_path)


def test_files_outside_the_folder_are_rejected(tmp_path: Path) -> None:
    write_dataset(tmp_path, HEADER, entries(2), random_images(2))
    path = tmp_path / "manifest.json"
    path.write_text(path.read_text().replace("images-00000", "../images-00000"))
    with pytest.raises(DatasetError, match="path"):
        load_dataset(tmp_path)


def test_the_error_for_a_folder_without_a_dataset_tells_how_to_create_one(tmp_path: Path) -> None:
    with pytest.raises(DatasetError) as caught:
        load_dataset(tmp_path)
    assert "data prepare" in caught.value.hint


def test_the_bundled_sample_has_enough_images_of_all_ten_classes() -> None:
    users, held_out = load_dataset(USERS), load_dataset(HELD_OUT)
    for part in (users, held_out):
        assert part.images.shape == (2_000, 28, 28, 1)
        assert part.classes == CLASSES
        assert np.bincount(part.labels, minlength=10).min() > 150
        assert part.manifest.licence == "MIT"
    assert users.manifest.entries[0].id == "train-40000"
    assert held_out.manifest.entries[0].id == "test-02000"
    assert "Permission is hereby granted" in (USERS.parent / "NOTICE").read_text()


def test_the_sample_uses_the_documented_images_of_fashion_mnist(tmp_path: Path) -> None:
    """Use source files in which the first two pixels of each image are its index."""
    for name, count in (("train", 42_000), ("t10k", 4_000)):
        images = np.zeros((count, 28, 28), np.uint8)
        images[:, 0, 0], images[:, 0, 1] = np.arange(count) // 256, np.arange(count) % 256
        header = struct.pack(">BBBB3I", 0, 0, 8, 3, count, 28, 28)
        (tmp_path / f"{name}-images-idx3-ubyte").write_bytes(header + images.tobytes())
        labels = (np.arange(count) % 10).astype(np.uint8)
        (tmp_path / f"{name}-labels-idx1-ubyte").write_bytes(
            struct.pack(">BBBBI", 0, 0, 8, 1, count) + labels.tobytes()
        )
    build(tmp_path / "out", tmp_path)
    for folder, first in (("users", 40_000), ("held_out", 2_000)):
        dataset = load_dataset(tmp_path / "out" / folder)
        indices = dataset.images[:, 0, 0, 0].astype(int) * 256 + dataset.images[:, 0, 1, 0]
        assert np.array_equal(indices, np.arange(first, first + 2_000))
        assert np.array_equal(dataset.labels, indices % 10)
