"""Images for a new model are square, unless all of them share an oblong shape."""

from __future__ import annotations

from functools import partial
from pathlib import Path

import pytest
from PIL import Image

from fedbus.data.image_format import ImageFormat
from fedbus.data.images.choosing_format import oblong_format, photo_format
from fedbus.data.images.image_sources import ImageSource, image_file
from fedbus.data.preparing.options import Preparation
from fedbus.preparing.datasets.from_files import prepare_data


def sources_of(folder: Path, *sizes: tuple[int, int], mode: str = "L") -> list[ImageSource]:
    """Write images with these heights and widths."""
    paths = [folder / f"{at}.png" for at in range(len(sizes))]
    for path, (height, width) in zip(paths, sizes, strict=True):
        Image.new(mode, (width, height)).save(path)
    return [ImageSource(path.name, None, partial(image_file, path)) for path in paths]


@pytest.mark.parametrize(
    ("sizes", "expected"),
    [
        ([(64, 128)] * 2, (64, 128)),
        ([(30, 20)] * 2, (30, 20)),
        # A spectrogram that a program has drawn for people.
        ([(400, 1000)], (102, 256)),
        ([(64, 128), (64, 129)], None),
        ([(64, 64)] * 2, None),
        # Photos of one camera.
        ([(300, 400)] * 2, None),
        ([(1080, 1920)], None),
    ],
)
def test_only_oblong_images_of_one_shape_keep_it(
    tmp_path: Path, sizes: list[tuple[int, int]], expected: tuple[int, int] | None
) -> None:
    found = oblong_format(sources_of(tmp_path, *sizes))
    assert found == (None if expected is None else ImageFormat(size=expected, channels=1))


def test_photos_become_square(tmp_path: Path) -> None:
    assert oblong_format(sources_of(tmp_path, (90, 120), (90, 120), mode="RGB")) is None
    photos = sources_of(tmp_path, (300, 400), (40, 50), (400, 300), mode="RGB")
    assert photo_format(photos) == ImageFormat(size=64, channels=3)
    (tmp_path / "1.png").write_bytes(b"damaged")
    assert oblong_format(photos[1:2]) is None


def test_spectrograms_keep_their_shape_without_a_model(tmp_path: Path) -> None:
    for label in ("high", "low"):
        (tmp_path / "in" / label).mkdir(parents=True)
        sources_of(tmp_path / "in" / label, (12, 24), (12, 24), mode="RGB")
    (manifest,) = prepare_data(Preparation(tmp_path / "in", tmp_path / "out")).manifests
    assert manifest.image == ImageFormat(size=(12, 24), channels=3)
