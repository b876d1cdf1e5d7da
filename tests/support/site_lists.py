"""A site's collection of random photos, for tests of its review that need no encoder."""

from __future__ import annotations

import asyncio
import logging
import re
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from pathlib import Path

import numpy as np
import pytest

from fedbus.agents.core.labels.caption_teacher import CaptionTeacher
from fedbus.bus.process.tasks import background
from fedbus.labels.from_run import LabelledPhoto
from fedbus.labels.photos import photo_id, thumbnail_of
from fedbus.sites.photos.collection import Collection
from fedbus.sites.photos.review_page import serve_review
from fedbus.sites.photos.sided_photos import Photos
from tests.support.label_lists import CLASSES, grouped_photos

TRAINING = 30
TESTS = 6


def collection_of(
    folder: Path, classes: Sequence[str] = CLASSES, *, in_folders: Mapping[int, int] | None = None
) -> Collection:
    """Return the ``grouped_photos``. The held-out ones are test photos, and a last one that has a label."""
    photos = grouped_photos(TRAINING + TESTS + 1, classes)
    pixels = {photo_id(photo.pixels): photo.pixels for photo in photos}

    def side(members: Sequence[LabelledPhoto], labels: Mapping[int, int]) -> Photos:
        return Photos(
            folder=folder,
            ids=tuple(photo_id(photo.pixels) for photo in members),
            files=tuple(photo.file for photo in members),
            labels=labels,
            features=np.zeros((len(members), 1), np.float32),
            answers=tuple(photo.answer for photo in members),
            classes=tuple(classes),
        )

    captions = np.zeros((len(classes), 1), np.float32)
    return Collection(
        training=side(photos[:TRAINING], in_folders or {}),
        held_out=side(photos[TRAINING:], {TESTS: 0}),
        teacher=CaptionTeacher(tuple(classes), captions, captions, 1, 0),
        thumbnail=lambda photo: thumbnail_of(pixels[photo]),
    )


async def logged(caplog: pytest.LogCaptureFixture, pattern: str) -> str:
    """Wait for this pattern in the log, and return the text that matches."""
    async with asyncio.timeout(30):
        while not (found := re.search(pattern, caplog.text)):  # noqa: ASYNC110
            await asyncio.sleep(0.02)
    return found[0]


@asynccontextmanager
async def site_page(site_folder: Path, caplog: pytest.LogCaptureFixture) -> AsyncIterator[str]:
    """Serve the page as a site does, and yield the address from its log."""
    caplog.clear()
    caplog.set_level(logging.INFO, "fedbus")
    async with background(serve_review(site_folder)):
        yield await logged(caplog, r"http://\S+#token=\S+")
