from __future__ import annotations

import gzip
import struct
from pathlib import Path

import pytest

from fedbus.data.dataset import load_dataset
from fedbus.data.errors import IdxError, PreparationError
from fedbus.data.formats.mnist import read_mnist
from fedbus.data.preparing.options import Preparation
from fedbus.preparing.datasets.from_files import prepare_data


def write(folder: Path, start: str, labels: list[int], *, ending: str = "-idx{}-ubyte.gz") -> Path:
    """Write images of 2x3 pixels, each filled with its index, and their labels. Return the path of the images."""
    pixels = b"".join(bytes([index]) * 6 for index in range(len(labels)))
    images = folder / f"{start}images{ending.format(3)}"
    pack = gzip.compress if ending.endswith(".gz") else bytes
    images.write_bytes(pack(struct.pack(">BBBB3I", 0, 0, 8, 3, len(labels), 2, 3) + pixels))
    names = folder / f"{start}labels{ending.format(1)}"
    names.write_bytes(pack(struct.pack(">BBBBI", 0, 0, 8, 1, len(labels)) + bytes(labels)))
    return images


@pytest.mark.parametrize("ending", ["-idx{}-ubyte.gz", "-idx{}-ubyte", ".idx{}-ubyte"])
def test_images_get_the_labels_of_the_file_beside_them(tmp_path: Path, ending: str) -> None:
    found = read_mnist(write(tmp_path, "train-", [7, 0, 7], ending=ending))
    assert [entry.label for entry in found.entries] == ["7", "0", "7"]
    assert found.values.shape == (3, 2, 3, 1)
    assert found.values[2].max() == 2


def test_a_folder_with_training_and_test_files_becomes_two_datasets(tmp_path: Path) -> None:
    write(tmp_path, "train-", [1, 0, 1, 0])
    write(tmp_path, "t10k-", [0, 1])
    prepared = prepare_data(Preparation(tmp_path, tmp_path / "out"))
    users, held_out = map(load_dataset, prepared.folders)
    assert (len(users), len(held_out)) == (4, 2)
    assert users.manifest.classes == held_out.manifest.classes == ("0", "1")
    # The users' images are shuffled together with their labels.
    assert all(
        int(entry.label or 9) == 1 - users.examples[at].max() % 2 for at, entry in enumerate(users.manifest.entries)
    )


def test_a_share_can_be_held_out_instead(tmp_path: Path) -> None:
    images = write(tmp_path, "train-", [1, 0, 1, 0])
    prepared = prepare_data(Preparation(images, tmp_path / "out", held_out=0.25))
    assert [len(manifest.entries) for manifest in prepared.manifests] == [3, 1]


def test_missing_and_wrong_labels_are_errors(tmp_path: Path) -> None:
    images = write(tmp_path, "train-", [1, 0])
    (tmp_path / "train-labels-idx1-ubyte.gz").unlink()
    with pytest.raises(IdxError, match="the labels of train-images"):
        read_mnist(images)
    write(tmp_path, "more-", [1]).unlink()
    (tmp_path / "more-labels-idx1-ubyte.gz").rename(tmp_path / "train-labels-idx1-ubyte.gz")
    with pytest.raises(IdxError, match="has 1 labels"):
        read_mnist(images)


def test_options_for_tables_do_not_apply(tmp_path: Path) -> None:
    images = write(tmp_path, "train-", [1, 0])
    with pytest.raises(PreparationError, match="--label does not apply"):
        prepare_data(Preparation(images, tmp_path / "out", label="class"))
