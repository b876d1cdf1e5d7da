"""The review page shows a photo from the person's file, if that still has the picture of the run."""

from __future__ import annotations

import io
from pathlib import Path

import httpx2
import numpy as np
import pytest
from PIL import Image

from fedbus.cli.shared.terminal_listener import TerminalListener
from fedbus.data.preparing.options import Preparation
from fedbus.labels.from_run import LabelledPhoto
from fedbus.labels.label_list import LabelList
from fedbus.labels.originals import LARGE_SIDE
from fedbus.labels.photos import THUMBNAIL_SIDE, photo_id
from fedbus.labels.server import application
from fedbus.preparing.datasets.from_files import prepare_data
from tests.support.label_lists import NAME, listed, random_photos, with_originals

FIRST, SECOND = random_photos(2)
AS_IN_THE_RUN = (32, 32)


async def shown_size(labels: LabelList, photo: LabelledPhoto, query: str = "") -> tuple[int, int]:
    transport = httpx2.ASGITransport(application(labels, "secret"))
    async with httpx2.AsyncClient(transport=transport, base_url="http://127.0.0.1:1") as client:
        path = f"/labels/{photo_id(photo.pixels)}{query}"
        response = await client.get(path, headers={"authorization": "Bearer secret"})
    return Image.open(io.BytesIO(response.content)).size


@pytest.mark.parametrize("width", [960, 2 * LARGE_SIDE])
async def test_a_wide_photo_keeps_its_shape(tmp_path: Path, width: int) -> None:
    labels = await listed([FIRST])
    with_originals(labels, tmp_path / NAME, [FIRST], (width, width // 4))
    assert await shown_size(labels, FIRST) == (THUMBNAIL_SIDE, THUMBNAIL_SIDE // 4)
    large = min(width, LARGE_SIDE)
    assert await shown_size(labels, FIRST, "?large") == (large, large // 4)


async def test_a_colourful_photo_is_recognised_from_the_few_pixels_of_a_small_model(tmp_path: Path) -> None:
    colours = np.random.default_rng(0).integers(0, 256, (10, 10, 3), np.uint8)
    original = Image.fromarray(colours).resize((160, 160), Image.Resampling.NEAREST)
    small = FIRST._replace(pixels=np.asarray(original.resize((16, 16), Image.Resampling.BILINEAR)))
    labels = await listed([small])
    with_originals(labels, tmp_path / NAME, [FIRST._replace(pixels=np.asarray(original))], (160, 160))
    assert await shown_size(labels, small) == (160, 160)


async def test_a_photo_that_a_grey_model_crops_is_shown_whole(tmp_path: Path) -> None:
    grey = np.asarray(Image.fromarray(FIRST.pixels).convert("L"))
    cropped = FIRST._replace(pixels=grey[:, 8:24, None])
    labels = await listed([cropped])
    with_originals(labels, tmp_path / NAME, [FIRST], (200, 100))
    assert await shown_size(labels, cropped) == (200, 100)


async def test_the_pixels_of_the_run_stand_in_for_a_file_that_has_changed_or_is_gone(tmp_path: Path) -> None:
    labels = await listed([FIRST, SECOND])
    with_originals(labels, tmp_path / NAME, [FIRST, SECOND], (300, 100))
    (tmp_path / NAME / SECOND.file).replace(tmp_path / NAME / FIRST.file)
    assert await shown_size(labels, FIRST) == await shown_size(labels, SECOND) == AS_IN_THE_RUN


async def test_no_file_outside_the_folder_is_read(tmp_path: Path) -> None:
    outside = [FIRST._replace(file="../first.jpg"), SECOND._replace(file=str(tmp_path / "second.jpg"))]
    labels = await listed(outside)
    with_originals(labels, tmp_path / NAME, outside, (300, 100))
    assert [await shown_size(labels, photo) for photo in outside] == [AS_IN_THE_RUN] * 2


@pytest.mark.parametrize("has_labeller", [True, False])
def test_a_command_with_a_labeller_tells_the_list_where_the_photos_are(tmp_path: Path, has_labeller: bool) -> None:
    folder = tmp_path / NAME
    (folder / "train").mkdir(parents=True)
    Image.fromarray(FIRST.pixels).save(folder / FIRST.file)
    preparation = Preparation(folder, tmp_path / "out")
    TerminalListener().prepared(preparation, prepare_data(preparation), has_labels=not has_labeller)
    labels = LabelList.of_folder(NAME)
    assert labels.exists() == has_labeller
    if has_labeller:
        with labels.opened() as store:
            store.set_file("photo", FIRST.file)
            assert store.original("photo") == (folder, FIRST.file)
