"""The size and channels of a dataset follow its images, and a label becomes a class only if it names exactly one."""

from __future__ import annotations

import io

import pytest
from PIL import Image

from fedbus.data.image_format import PHOTO_SIZE, ImageFormat
from fedbus.data.images.choosing_format import oblong_format, photo_format
from fedbus.data.images.image_sources import ImageSource, labelled_as

UNREADABLE = ImageSource("broken", None, lambda: io.BytesIO(b"no image"))


def _source(height: int, width: int, mode: str = "L") -> ImageSource:
    file = io.BytesIO()
    Image.new(mode, (width, height), "red").save(file, "PNG")
    return ImageSource("image", None, lambda: io.BytesIO(file.getvalue()))


@pytest.mark.parametrize(
    ("shapes", "size", "channels"),
    [
        ([(50, 40), (10, 90), (20, 30)], 20, 1),
        ([(4, 4), (5, 5, "RGB")], 8, 3),
        ([(90, 100)], PHOTO_SIZE, 1),
        ([], PHOTO_SIZE, 3),
    ],
)
def test_photos_get_their_median_shorter_side_within_limits(shapes: list[tuple], size: int, channels: int) -> None:
    sources = [UNREADABLE, *(_source(*shape) for shape in shapes)]
    assert photo_format(sources) == ImageFormat(size=size, channels=channels)


@pytest.mark.parametrize(
    ("shapes", "size"),
    [
        ([(20, 21)] * 2, (20, 21)),
        ([(20, 21), (21, 20)], None),
        ([(20, 20)], None),
        ([(36, 20, "RGB")], (36, 20)),
        ([(35, 20, "RGB")], None),
        ([(200, 256)], (200, 256)),
        ([(200, 257)], None),
        ([(30, 512)], (15, 256)),
        ([], None),
    ],
)
def test_only_images_of_one_shape_that_no_photo_has_keep_it(shapes: list[tuple], size: tuple[int, int] | None) -> None:
    found = oblong_format([UNREADABLE, *(_source(*shape) for shape in shapes)])
    assert (found and found.size) == size


def test_a_label_that_names_no_class_or_several_is_dropped_and_reported() -> None:
    sources = [ImageSource("image", label, UNREADABLE.open) for label in ("leek", "Cuke", None, "crane")]
    labelled, unclear = labelled_as(sources, ["crane (0)", "crane (1)", "cucumber, cuke"])
    assert [source.label for source in labelled] == [None, "cucumber, cuke", None, None]
    assert [*unclear.items()] == [("crane", ("crane (0)", "crane (1)")), ("leek", ())]
