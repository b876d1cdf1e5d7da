"""Arrays and datasets in memory keep their values, labels and users."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import numpy as np
import pandas
import pytest
from PIL import Image
from scipy.sparse import csr_array

import fedbus
from fedbus.data.dataset import load_dataset
from fedbus.data.errors import TableError

PIXELS = np.random.default_rng(0).integers(0, 256, (40, 16, 16, 3), dtype=np.uint8)
PLANES = np.moveaxis(PIXELS, 3, 1) / 255
X, Y, USERS = PLANES[:, 0, 0, :4], np.arange(40) % 2, np.arange(40) // 4


def examples(data: fedbus.Dataset, *parts: str) -> set[tuple[bytes, str | None, str | None]]:
    datasets = [load_dataset(data.folder / part) for part in parts or ("users", "held_out")]
    return {
        (dataset.examples[at].tobytes(), entry.label, entry.user)
        for dataset in datasets
        for at, entry in enumerate(dataset.manifest.entries)
    }


def expected(values: Any, names: Any = "01") -> set[tuple[bytes, str, str]]:
    return {(value.tobytes(), names[y], str(user)) for value, y, user in zip(values, Y, USERS, strict=True)}


@pytest.mark.parametrize(
    "source",
    [
        (X, Y),
        (X.tolist(), Y.astype("S")),
        (csr_array(X), np.eye(2)[Y]),
        (pandas.DataFrame(X, columns=["x", "y", "z", "class"]), pandas.Series(Y)),
        {"data": X, "target": Y, "DESCR": "as in scikit-learn", "frame": None, "feature_names": [*"abcd"]},
        [{"values": x, "label": y} for x, y in zip(X, Y, strict=True)],
    ],
)
def test_rows_keep_their_values_and_whole_users_are_held_out(source: Any) -> None:
    data = fedbus.prepare(source, user=USERS, standardise=False)
    assert examples(data) == expected(X.astype(np.float32))
    assert len({user for *_, user in examples(data, "held_out")}) == 2


@pytest.mark.parametrize(
    "images",
    [PIXELS, PIXELS * 1.0, PLANES, (PLANES - 0.4) / [[[0.2]], [[0.3]], [[1]]], [*map(Image.fromarray, PIXELS)]],
)
def test_images_keep_their_pixels_and_class_names(images: Any) -> None:
    class Photos(list[Any]):
        classes = ("dog", "cat")

    data = fedbus.prepare(Photos(zip(images, Y, strict=True)), user=USERS)
    assert examples(data) == expected(PIXELS, Photos.classes)


def test_held_out_images_get_the_range_of_the_others() -> None:
    train, test = (PLANES * 2 - 1, Y), ((PIXELS // 2) / 127.5 - 1, Y)
    for data in (fedbus.prepare({"test": test, "train": train}), fedbus.prepare(train, held_out=test)):
        assert {found[0] for found in examples(data, "held_out")} == {image.tobytes() for image in PIXELS // 2}
    assert fedbus.prepare({"test": test, "train": train}, held_out=0.25).summary.held_out == 20


def test_a_folder_does_not_keep_the_images_of_an_earlier_call(tmp_path: Path) -> None:
    for pixels in (PIXELS, 255 - PIXELS):
        data = fedbus.prepare({"photo": [*map(Image.fromarray, pixels)], "label": Y, "user": USERS}, tmp_path)
        assert examples(data) == expected(pixels)


def test_short_strings_with_labels_are_texts() -> None:
    assert "texts" in fedbus.prepare([(f"film {at}", y) for at, y in enumerate(Y)]).summary.form


@pytest.mark.parametrize(
    ("source", "problem"),
    [
        (X, "inputs and label apart"),
        ((X, Y, USERS), "inputs and label apart"),
        (iter(X), "by their index"),
        ([], "no examples"),
        ({"lyon": {"x": X, "y": Y}}, "lyon is not a column"),
        ([(X[0], 0), (X[1, :2], 1)], "differ in shape"),
        ((PIXELS, PIXELS[..., 0] > 9), "segmentation"),
        ({"scans": PIXELS, "outlines": PIXELS[..., 0] > 9}, "segmentation"),
        ([(PLANES[0], {"boxes": X})], "boxes"),
        ((X, X > 0.5), "several labels"),
        ((X, [[0], [0, 1]] * 20), "several labels"),
    ],
)
def test_other_objects_lead_to_the_manual(source: Any, problem: str) -> None:
    with pytest.raises(TableError, match=problem) as caught:
        fedbus.prepare(source)
    page = "own_code.md" if "with your own code" in caught.value.hint else "recipes.md"
    assert page in caught.value.hint


def test_users_must_fit_the_examples() -> None:
    with pytest.raises(TableError, match="39 entries for 40 examples"):
        fedbus.prepare((X, Y), user=USERS[1:])
