"""A summary shows every kind of prepared data in words that people understand."""

from __future__ import annotations

import base64
import random
from pathlib import Path
from typing import Any

import numpy as np
from PIL import Image

from fedbus.data.dataset import DatasetManifest, ExampleEntry, load_dataset, write_dataset
from fedbus.data.image_format import ImageFormat
from fedbus.data.preparing.options import Preparation
from fedbus.preparing.datasets.from_files import prepare_data
from fedbus.preparing.datasets.summary import PREVIEW_SIZE, DataSummary, summarise


def summary_of(source: Path, out: Path, **options: Any) -> DataSummary:
    prepared = prepare_data(Preparation(source, out, **options, held_out=0.2))
    return summarise(source.name, *map(load_dataset, prepared.folders), prepared.notes)


def test_a_regression_target_has_a_range_and_a_distribution(tmp_path: Path) -> None:
    draw = random.Random(0)
    rows = [(area, draw.choice(("Lyon", "Oslo")), 2_000 * area) for area in (draw.uniform(30, 300) for _ in range(200))]
    (tmp_path / "house.csv").write_text("area,city,price\n" + "\n".join(f"{a:.1f},{c},{p:.0f}" for a, c, p in rows))
    summary = summary_of(tmp_path / "house.csv", tmp_path / "out", label="price", user="city")
    assert summary.quantity is not None
    prices = [price for *_, price in rows]
    # The range is that of the users' rows, which may lack the extremes.
    assert 60_000 < summary.quantity.low < summary.quantity.high <= round(max(prices))
    assert sum(summary.quantity.bars) == 200
    assert (summary.label, summary.user, summary.owners, summary.classes) == ("price", "city", 2, ())
    assert [(column.name, column.type) for column in summary.columns] == [("area", "number")]


def test_texts_are_readable_again(tmp_path: Path) -> None:
    draw = random.Random(0)
    words = ["you have won", "free prize", "see you at lunch", "thanks for the café"]
    lines = [f'{("spam", "ham")[index // 2]},"{words[index]}, {draw.random()}"' for index in [0, 1, 2, 3] * 20]
    (tmp_path / "sms.csv").write_text("\n".join(("label,message", *lines)))
    messages = summary_of(tmp_path / "sms.csv", tmp_path / "messages", text="message", label="label")
    assert (messages.kind, {row.name for row in messages.classes}) == ("texts", {"spam", "ham"})
    assert any("café" in text or "prize" in text for text in messages.texts)
    assert all(text.partition(",")[0] in words for text in messages.texts)
    (tmp_path / "play.txt").write_text("To be, or not to be, that is the question. " * 20)
    play = summary_of(tmp_path / "play.txt", tmp_path / "play", tokens=16)
    assert (play.kind, play.classes) == ("windows", ())
    assert all(text in "To be, or not to be, that is the question. " * 2 for text in play.texts)


def test_images_become_small_and_skipped_files_are_named(tmp_path: Path) -> None:
    for label, colour in (("red", (255, 0, 0)), ("blue", (0, 0, 255))):
        (tmp_path / "photos" / label).mkdir(parents=True)
        for number in range(8):
            Image.new("RGB", (200, 200), colour).save(tmp_path / "photos" / label / f"{number}.png")
    (tmp_path / "photos" / "red" / "broken.png").write_bytes(b"\x89PNG\r\n\x1a\n\0")
    summary = summary_of(tmp_path / "photos", tmp_path / "out")
    images = summary.images
    assert images is not None
    # The images are large enough to tell photos apart, and keep their colours.
    assert (images.size, images.channels) == (PREVIEW_SIZE, 3)
    pixels = np.frombuffer(base64.b64decode(images.pixels), np.uint8)
    assert len(pixels) == len(summary.labels) * PREVIEW_SIZE**2 * images.channels
    assert (summary.skipped_count, [skipped.source for skipped in summary.skipped]) == (1, ["red/broken.png"])


def test_oblong_images_keep_their_shape(tmp_path: Path) -> None:
    examples = np.zeros((2, 64, 256, 1), np.uint8)
    examples[:, :, 128:] = 200
    manifest = DatasetManifest(
        name="tones", licence="", notice="", image=ImageFormat(size=(64, 256), channels=1), classes=("a",)
    )
    write_dataset(tmp_path, manifest, [ExampleEntry(id=name, source=name, label="a") for name in "xy"], examples)
    images = summarise("tones", load_dataset(tmp_path)).images
    assert images is not None
    assert images.size == (32, 128)
    pixels = np.frombuffer(base64.b64decode(images.pixels), np.uint8).reshape(2, 32, 128, 1)
    assert (pixels[:, :, 64:] == 200).all()
    assert not pixels[:, :, :64].any()
