"""A dataset in several files gives each example its own pixels and label, also after its labels are replaced."""

from __future__ import annotations

from pathlib import Path

import numpy as np
import pytest

from fedbus.bus.process.outputs import OutputTakenError
from fedbus.data import dataset as dataset_module
from fedbus.data.dataset import (
    Dataset,
    DatasetManifest,
    ExampleEntry,
    StoredImages,
    load_dataset,
    remove_dataset,
    write_dataset,
    write_labels,
)
from fedbus.data.errors import DatasetError
from fedbus.data.image_format import ImageFormat
from fedbus.data.user_dataset import decode_examples

IMAGES = np.arange(5 * 5 * 7, dtype=np.uint8).reshape(5, 5, 7, 1)


@pytest.fixture
def dataset(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Dataset:
    monkeypatch.setattr(dataset_module, "PART_BYTES", 2 * IMAGES[0].nbytes)
    header = DatasetManifest(
        name="", licence="", notice="", image=ImageFormat(size=(5, 7), channels=1), classes=("y", "x")
    )
    entries = [ExampleEntry(id=name, source=name, label=label) for name, label in zip("abcde", "xxyxy", strict=True)]
    write_dataset(tmp_path, header, entries, IMAGES)
    return load_dataset(tmp_path)


def test_chosen_examples_come_from_their_files_in_the_chosen_order(dataset: Dataset) -> None:
    chosen = [4, 1, 2, 1, 3]
    np.testing.assert_equal(
        decode_examples(dataset.encoded(chosen, with_labels=True)), (IMAGES[chosen], [0, 1, 0, 1, 1])
    )
    np.testing.assert_equal(
        [*dataset.blocks(chosen, 4 * IMAGES[0].nbytes - 1)], [IMAGES[chosen[:3]], IMAGES[chosen[3:]]]
    )
    np.testing.assert_equal([*StoredImages(dataset, chosen)[1:3]], [*IMAGES[1:3]])
    np.testing.assert_equal(dataset.thumbnails(2), IMAGES[:, ::2, ::2])


@pytest.mark.quick
def test_dropping_unlabelled_examples_twice_keeps_the_others_and_no_old_file(dataset: Dataset, tmp_path: Path) -> None:
    with pytest.raises(DatasetError, match="z"):
        write_labels(dataset, {"a": "z"}, ["z"])
    for labels, kept in (({"e": "x", "b": "y", "c": "y"}, [1, 2, 4]), ({"e": "y", "b": "x"}, [1, 4])):
        write_labels(load_dataset(tmp_path), labels, [], drop_unlabelled=True)
        after = load_dataset(tmp_path)
        assert [(entry.id, entry.label) for entry in after.manifest.entries] == sorted(labels.items())
        np.testing.assert_equal(after.images, IMAGES[kept])
        assert {path.name for path in tmp_path.glob("*.safetensors")} == {part.path for part in after.manifest.parts}
    assert (remove_dataset(tmp_path), remove_dataset(tmp_path), [*tmp_path.iterdir()]) == (True, False, [])


def test_labels_that_a_person_has_chosen_are_not_removed(dataset: Dataset, tmp_path: Path) -> None:
    write_labels(dataset, {"b": "y"}, [], is_edit=True)
    with pytest.raises(OutputTakenError):
        remove_dataset(tmp_path)
    assert load_dataset(tmp_path).labels.tolist() == [-1, 0, -1, -1, -1]
