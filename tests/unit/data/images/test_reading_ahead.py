"""Photos that threads have decoded give the same dataset."""

from __future__ import annotations

import warnings
from functools import partial
from pathlib import Path

import numpy as np
import pytest
from PIL import Image

from fedbus.data.image_format import ImageFormat, Resizing
from fedbus.data.images import reading_ahead
from fedbus.data.images.image_sources import ImageSource
from fedbus.data.images.writing import Target, prepare


def test_threads_change_nothing_even_with_deep_and_damaged_images(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    paths = [tmp_path / f"{number}.png" for number in range(50)]
    for number, path in enumerate(paths):
        Image.new("L", (9, 9), number).save(path)
    paths[3].write_bytes(b"damaged")
    Image.fromarray(np.full((9, 9), 500, np.uint16)).save(paths[40])
    Image.fromarray(np.full((9, 9), 4_000, np.uint16)).save(paths[45])
    sources = [ImageSource(path.name, None, partial(Path, path)) for path in paths]
    target = Target(ImageFormat(size=128, channels=1), Resizing())
    filters = list(warnings.filters)
    with_threads = prepare(sources, tmp_path / "threads", target)
    assert warnings.filters == filters
    monkeypatch.setattr(reading_ahead, "_FEWEST_PIXELS", 128 * 128 + 1)
    assert prepare(sources, tmp_path / "alone", target) == with_threads
    assert len(with_threads.skipped) == 1
