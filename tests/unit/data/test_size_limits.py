"""Many photos are not read into memory at once, and too many are refused before they cost time."""

from __future__ import annotations

import json
import shutil
import sys
import tracemalloc
from pathlib import Path
from types import SimpleNamespace

import numpy as np
import pytest
from PIL import Image

from fedbus.bus.process.large_files import mapped_path
from fedbus.data import dataset as dataset_module
from fedbus.data import size_limits
from fedbus.data.dataset import DatasetManifest, ExampleEntry, StoredImages, load_dataset, write_dataset
from fedbus.data.errors import PartitionError, PreparationError
from fedbus.data.image_format import ImageFormat
from fedbus.data.preparing.options import Preparation
from fedbus.data.size_limits import Need, check_room, check_test_size, check_user_sizes
from fedbus.data.user_dataset import decode_examples
from fedbus.preparing.datasets.from_files import prepare_data

PHOTO = ImageFormat(size=224, channels=3)


def free_on_disks(monkeypatch: pytest.MonkeyPatch, free: int, total: int = 10**12) -> None:
    monkeypatch.setattr(shutil, "disk_usage", lambda folder: SimpleNamespace(total=total, free=free))


@pytest.mark.skipif(sys.platform != "linux", reason="it reads /proc")
def test_photos_are_encoded_and_read_without_a_copy_of_all(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(dataset_module, "PART_BYTES", 30 * PHOTO.bytes)
    monkeypatch.setenv("TMPDIR", str(tmp_path / "temporary"))
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path / "temporary"))
    (tmp_path / "temporary").mkdir()
    numbers = np.arange(256, dtype=np.uint8)
    images = np.broadcast_to(numbers[:, None, None, None], (len(numbers), 224, 224, 3))
    header = DatasetManifest(name="zoo", licence="CC0-1.0", notice="", image=PHOTO, classes=("ant", "bee"))
    entries = [ExampleEntry(id=str(number), source=f"{number}.png", label="bee") for number in numbers]
    write_dataset(tmp_path / "zoo", header, entries, images)
    dataset = load_dataset(tmp_path / "zoo")

    tracemalloc.start()
    try:
        backwards, labels = decode_examples(dataset.encoded(numbers[::-1], with_labels=True))
        corners = [image[-1, -1, -1] for image in StoredImages(dataset)]
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak < 0.7 * images.nbytes
    assert np.array_equal(backwards, images[::-1])
    assert np.array_equal(labels, np.ones(len(numbers)))
    assert np.array_equal(corners, numbers)
    # A killed process leaves no copy behind, and Windows could replace the dataset, of which no file is mapped.
    assert not list((tmp_path / "temporary").iterdir())
    assert str(tmp_path / "zoo") not in Path("/proc/self/maps").read_text()


def test_a_test_set_of_7200_photos_is_accepted(tmp_path: Path) -> None:
    count = 7_200
    check_test_size(count, PHOTO.bytes)
    size = 8 * count + count * PHOTO.bytes
    tensors = {
        "labels": {"dtype": "I64", "shape": [count], "data_offsets": [0, 8 * count]},
        "images": {"dtype": "U8", "shape": [count, 224, 224, 3], "data_offsets": [8 * count, size]},
    }
    header = json.dumps(tensors).encode()
    with (tmp_path / "test").open("wb") as file:
        file.write(len(header).to_bytes(8, "little") + header)
        # The rest is a hole, which takes no room.
        file.truncate(file.tell() + size)
    images, _ = decode_examples(mapped_path(tmp_path / "test"))
    assert images.shape == (count, 224, 224, 3)


def test_the_limits_are_named_in_examples() -> None:
    check_test_size(114_130, PHOTO.bytes)
    with pytest.raises(PreparationError, match="114,130"):
        check_test_size(114_131, PHOTO.bytes)
    check_user_sizes([range(1), range(7_133)], PHOTO.bytes)
    with pytest.raises(PartitionError, match="7,133"):
        check_user_sizes([range(1), range(7_134)], PHOTO.bytes)


def test_needs_on_one_disk_add_up(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    needs = [Need(tmp_path / "new/folder", 2 * 10**9), Need(tmp_path, 10**9), Need(tmp_path, -(10**9))]
    free_on_disks(monkeypatch, 3 * 10**9)
    check_room("it", needs)
    free_on_disks(monkeypatch, 3 * 10**9 - 1)
    with pytest.raises(PreparationError, match=r"3\.0 GB.*new.folder"):
        check_room("it", needs)
    free_on_disks(monkeypatch, 0, total=0)
    check_room("it", needs)


def test_a_preparation_refuses_too_many_photos_before_it_writes(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    noise = np.random.default_rng(0)
    for name in ("ant", "bee"):
        (tmp_path / "photos" / name).mkdir(parents=True)
        for number in range(5):
            Image.fromarray(noise.integers(0, 256, (32, 32, 3), np.uint8)).save(
                tmp_path / f"photos/{name}/{number}.png"
            )
    request = Preparation(tmp_path / "photos", tmp_path / "out", held_out=0.4)
    with monkeypatch.context() as patch:
        patch.setattr(size_limits, "MAX_HELD_OUT_BYTES", 32 * 32 * 3)
        with pytest.raises(PreparationError, match="test set"):
            prepare_data(request)
        patch.undo()
        free_on_disks(patch, 1_000)
        with pytest.raises(PreparationError, match=r"10 images.*1\.0 kB"):
            prepare_data(request)
    assert not list(tmp_path.glob("out/*/*.safetensors"))

    # What has been prepared needs no further room.
    prepared = prepare_data(request)
    free_on_disks(monkeypatch, 1_000)
    assert prepare_data(request).manifests == prepared.manifests
