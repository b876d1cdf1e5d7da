"""Held-out photos that are also training photos are named and left out, and photos that are only alike stay."""

from __future__ import annotations

import shutil
from pathlib import Path

import numpy as np
import pytest
from PIL import Image

from fedbus.agents.core.schemas.run_config import LabellingSpec
from fedbus.cli.shared.terminal_listener import TerminalListener
from fedbus.data.errors import PreparationError
from fedbus.data.preparing.options import Preparation
from fedbus.preparing.checks.data_findings import doubtful_findings
from fedbus.preparing.datasets.folder import PreparedData
from fedbus.preparing.datasets.from_files import prepare_data
from fedbus.preparing.notices.data_notices import data_notices
from fedbus.requests.sources import RunSources
from tests.vectors.run_views import config


def scene(seed: int) -> Image.Image:
    colours = np.random.default_rng(seed).integers(0, 256, (9, 12, 3), np.uint8)
    return Image.fromarray(colours).resize((240, 180), Image.Resampling.BICUBIC)


def surface(seed: int) -> Image.Image:
    """Return a plain grey surface, which differs from the others only in its grain."""
    return Image.fromarray(np.random.default_rng(seed).normal(120, 4, (180, 240)).astype(np.uint8))


@pytest.fixture
def photos(tmp_path: Path) -> Path:
    folder = tmp_path / "photos"
    for part in ("train", "test"):
        for name in ("scene", "surface"):
            (folder / part / name).mkdir(parents=True)
    for seed in range(4):
        scene(seed).save(folder / f"train/scene/{seed}.png")
        surface(seed).save(folder / f"train/surface/{seed}.png")
    return folder


def prepared(photos: Path) -> PreparedData:
    return prepare_data(Preparation(photos, photos.with_name("out")))


def test_copies_are_left_out_and_named_in_every_run(photos: Path) -> None:
    shutil.copy(photos / "train/scene/0.png", photos / "test/scene/same.png")
    scene(1).resize((100, 75)).save(photos / "test/scene/small.jpg")
    scene(2).resize((160, 160)).save(photos / "test/scene/square.jpg")
    surface(0).save(photos / "test/surface/again.jpg", quality=85)
    scene(9).save(photos / "test/scene/new.png")
    surface(9).save(photos / "test/surface/other.png")
    scratched = scene(3)
    scratched.paste("white", (100, 80, 106, 86))
    scratched.save(photos / "test/scene/scratched.png")

    users, held_out = prepared(photos).manifests
    assert {Path(entry.source).stem for entry in held_out.entries} == {"new", "other", "scratched"}
    originals = {Path(entry.source).stem: entry.reason[-5:] for entry in held_out.skipped}
    assert originals == {"same": "0.png", "small": "1.png", "square": "2.png", "again": "0.png"}
    assert len(users.entries) == 8
    for provider in ("truth", "openai"):
        settings = config().model_copy(update={"labelling": LabellingSpec(provider=provider)})
        (finding,) = doubtful_findings(settings, users, held_out)
        assert all(part in finding for part in ("4 of 7", "same.png", "small.jpg", "square.jpg", "again.jpg"))


@pytest.mark.parametrize("has_labels", [True, False])
def test_the_start_of_a_run_leaves_copies_to_its_result(
    photos: Path, has_labels: bool, capsys: pytest.CaptureFixture[str]
) -> None:
    shutil.copy(photos / "train/scene/0.png", photos / "test/scene/same.png")
    scene(9).save(photos / "test/scene/new.png")
    (photos / "test/scene/worthless.png").write_text("no picture")
    data = prepared(photos)
    TerminalListener().prepared(Preparation(photos, photos.with_name("out")), data, has_labels=has_labels)
    printed = capsys.readouterr().out
    assert "worthless.png" in printed
    assert "same.png" not in printed
    settings = config().model_copy(update={"users": 2, "images_per_user": 4})
    notices = " ".join(notice.text for notice in data_notices(settings, RunSources(users=data.folders[0])))
    assert "skipped 1 of its images" in notices
    assert "same.png" not in notices


def test_a_photo_returns_to_the_score_when_its_original_is_gone(photos: Path) -> None:
    scene(0).save(photos / "test/scene/copy.png")
    surface(9).save(photos / "test/surface/other.png")
    assert len(prepared(photos).manifests[1].entries) == 1
    (photos / "train/scene/0.png").unlink()
    held_out = prepared(photos).manifests[1]
    assert (len(held_out.entries), held_out.skipped, held_out.findings) == (2, (), ())


def test_nothing_is_written_if_every_held_out_photo_is_a_copy(photos: Path) -> None:
    shutil.copytree(photos / "train", photos / "test", dirs_exist_ok=True)
    with pytest.raises(PreparationError, match=r"scene/0\.png"):
        prepared(photos)
    assert not photos.with_name("out").exists()
