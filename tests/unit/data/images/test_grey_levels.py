from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np
import pytest
from numpy.typing import NDArray
from PIL import Image, ImageFile

from fedbus.data.dataset import MANIFEST_NAME, load_dataset, read_manifest, write_manifest
from fedbus.data.image_format import GreyRange, ImageFormat, Resizing
from fedbus.data.images import decoding as image_files
from fedbus.data.images import writing as prepare_module
from fedbus.data.images.writing import Target, prepare
from fedbus.data.preparing.class_folders import folder_sources
from fedbus.data.preparing.options import Preparation
from fedbus.preparing.datasets.from_files import prepare_data

TARGET = Target(ImageFormat(size=64, channels=1), Resizing())
PATTERN = np.linspace(0, 1, 64 * 64).reshape(64, 64)


def write(folder: Path, images: Mapping[str, NDArray[Any]]) -> Path:
    folder.mkdir(exist_ok=True)
    for name, values in images.items():
        Image.fromarray(values).save(folder / name)
    return folder


def prepared(folder: Path, out: Path, target: Target = TARGET) -> dict[str, tuple[int, int]]:
    """Prepare a folder, and return the darkest and the brightest pixel of each image."""
    prepare(folder_sources(folder), out, target)
    dataset = load_dataset(out)
    named = zip(dataset.manifest.entries, dataset.images, strict=True)
    return {entry.source: (int(image.min()), int(image.max())) for entry, image in named}


@pytest.mark.parametrize(
    ("suffix", "convert", "expected", "pixels"),
    [
        # X-rays with 12 bits; the brightest has the value 4000.
        ("png", lambda top: (PATTERN * 4000 * top).astype(np.uint16), (0, 4095), {1.0: (0, 249), 0.5: (0, 125)}),
        # Two images of one camera, of which one has values up to 250 and the other up to 260.
        ("png", lambda top: (PATTERN * 260 * top).astype(np.uint16), (0, 511), {250 / 260: (0, 125), 1.0: (0, 130)}),
        ("png", lambda top: (PATTERN * 200 * top).astype(np.uint16), (0, 255), {1.0: (0, 200)}),
        # Computed tomography, in Hounsfield units.
        (
            "tif",
            lambda top: (PATTERN * 3000 * top - 1000).astype(np.int32),
            (-1000, 2000),
            {1.0: (0, 255), 0.5: (0, 128)},
        ),
        ("tif", lambda top: (PATTERN * 1.2 * top).astype(np.float32), (0, 1.2), {1.0: (0, 255), 0.5: (0, 127)}),
    ],
)
def test_all_deep_images_of_a_source_share_a_range(
    suffix: str,
    convert: Callable[[float], NDArray[Any]],
    expected: tuple[float, float],
    pixels: dict[float, tuple[int, int]],
    tmp_path: Path,
) -> None:
    images = {f"{at}.{suffix}": convert(top) for at, top in enumerate(pixels)}
    source = write(tmp_path / "in", {**images, "plain.png": (PATTERN * 100).astype(np.uint8)})
    found = prepared(source, tmp_path / "out")
    assert found == {**dict(zip(images, pixels.values(), strict=True)), "plain.png": (0, 100)}
    grey_range = load_dataset(tmp_path / "out").manifest.grey_range
    assert grey_range is not None
    assert (grey_range.black, grey_range.white) == pytest.approx(expected)


def test_later_and_held_out_images_use_the_range_of_the_dataset(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(prepare_module, "FLUSH_BYTES", TARGET.image.bytes)
    values = (PATTERN * 4095).astype(np.uint16)
    source, out = write(tmp_path / "in", {f"{at}.png": values for at in range(4)}), tmp_path / "out"
    seen: list[int] = []

    def interrupt(step: str, done: int, total: int | None) -> None:
        seen.append(done)
        if len(seen) == 7:
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        prepare(folder_sources(source), out, TARGET, progress=interrupt)
    # All four images were read to find the range, before the first was decoded.
    assert seen == [1, 2, 3, 4, 1, 2, 3]
    # The range is kept after the interruption, although an image with higher values was added.
    write(source, {"new.png": values * 16})
    assert prepared(source, out) == {**{f"{at}.png": (0, 255) for at in range(4)}, "new.png": (0, 255)}
    grey_range = load_dataset(out).manifest.grey_range
    assert grey_range == GreyRange(black=0, white=4095)
    held_out = write(tmp_path / "other", {"dark.png": values // 16})
    assert prepared(held_out, tmp_path / "held_out", replace(TARGET, grey_range=grey_range)) == {"dark.png": (0, 16)}
    assert prepared(held_out, tmp_path / "held_out") == {"dark.png": (0, 16)}


@pytest.mark.parametrize(("training", "held_out", "brightest"), [(4095, 1023, 64), (1023, 4095, 255)])
def test_a_held_out_folder_is_scaled_like_the_training_images(
    training: int, held_out: int, brightest: int, tmp_path: Path
) -> None:
    random = np.random.default_rng(0)
    for part, white in (("train", training), ("test", held_out)):
        (tmp_path / part).mkdir()
        for label in ("ill", "well"):
            values = random.permutation(PATTERN.ravel() * white).reshape(64, 64).astype(np.uint16)
            write(tmp_path / part / label, {f"{part}.png": values})
    data = prepare_data(Preparation(tmp_path / "train", tmp_path / "out", held_out=tmp_path / "test"))
    assert [manifest.grey_range for manifest in data.manifests] == [GreyRange(black=0, white=training)] * 2
    assert [load_dataset(folder).images.max() for folder in data.folders] == [255, brightest]


def test_images_that_were_scaled_one_by_one_are_prepared_again(tmp_path: Path) -> None:
    source, out = write(tmp_path / "in", {"a.png": (PATTERN * 4095).astype(np.uint16)}), tmp_path / "out"
    prepared(source, out)
    old = read_manifest(out / MANIFEST_NAME).model_copy(update={"grey_range": None})
    write_manifest(out / MANIFEST_NAME, old)
    assert "grey_range" not in (out / MANIFEST_NAME).read_text()
    prepared(source, out)
    assert load_dataset(out).manifest.grey_range == GreyRange(black=0, white=4095)


def test_plain_images_are_decoded_once(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    plain, deep = (PATTERN * 255).astype(np.uint8), (PATTERN * 4095).astype(np.uint16)
    source = write(tmp_path / "in", {"a.png": plain, "b.png": plain, "c.png": deep})
    decoded: list[str] = []
    load = ImageFile.ImageFile.load

    def recorded(image: ImageFile.ImageFile) -> Any:
        if image.tile:
            decoded.append(image.mode)
        return load(image)

    monkeypatch.setattr(ImageFile.ImageFile, "load", recorded)
    prepared(source, tmp_path / "out")
    assert sorted(decoded) == ["I;16", "I;16", "L", "L"]


def test_missing_measurements_do_not_change_the_range(tmp_path: Path) -> None:
    values = PATTERN.astype(np.float32) + 5
    values[0, :3] = (np.nan, np.inf, -3.4e38)
    source = write(tmp_path / "in", {"a.tif": values})
    assert prepared(source, tmp_path / "out") == {"a.tif": (0, 255)}
    assert image_files.read_levels(source / "a.tif") == pytest.approx((5, 6, False), abs=1e-3)
