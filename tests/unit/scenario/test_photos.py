"""The example photos lie in the folders of their true classes, and no user gets a drawing of the test set."""

from __future__ import annotations

import json
import zlib
from pathlib import Path

import pytest
from huggingface_hub import hf_hub_download
from PIL import Image

from fedbus.agents.core.schemas.run_config import CONVNEXT
from fedbus.data.class_names import FolderLookup, make_unique
from fedbus.data.errors import SourceMissingError
from fedbus.preparing.models.pretrained import DEFAULT_MODEL
from fedbus.scenario import photos
from fedbus.scenario.photos import FULL_SIZE, HELD_OUT_SETS, SETS_OF_USERS, example_photos, split_photos
from fedbus.scenario.pictures import CLASSES, NOTO, PACKAGES, EmojiSet, example_folder, read_drawing
from tests.support.hub import hub_model

ARE_INSTALLED = all(Path("/usr/share/doc", package).exists() for package in PACKAGES)


@pytest.fixture
def plain_drawings(monkeypatch: pytest.MonkeyPatch) -> None:
    """Replace each drawing by a rectangle of its own colour, so that nothing is downloaded."""

    def rectangle(emoji: str, emoji_set: EmojiSet) -> Image.Image:
        colour = zlib.crc32(f"{emoji} {emoji_set.name}".encode()).to_bytes(4)[:3]
        return Image.new("RGBA", (60, 40), tuple(colour))

    monkeypatch.setattr(photos, "read_drawing", rectangle)


def contents(folder: Path) -> dict[Path, bytes]:
    return {path.relative_to(folder): path.read_bytes() for path in folder.glob("*/*/*.jpg")}


@pytest.mark.parametrize("count", [2, 25, 250, FULL_SIZE, 25_000])
def test_the_test_set_has_the_users_classes_and_none_of_their_drawings(count: int) -> None:
    users, held_out = split_photos(count)
    assert len({shot.path for shot in users + held_out}) == count
    assert len(users) == count * 4 // 5
    assert {shot.emoji_set for shot in users}.isdisjoint(shot.emoji_set for shot in held_out)
    assert {shot.path.parent for shot in held_out} == {shot.path.parent for shot in users}


@pytest.mark.usefixtures("plain_drawings")
def test_a_photo_does_not_depend_on_the_size_of_the_job() -> None:
    few = contents(example_photos(5))
    assert len(set(few.values())) == 5
    assert few.items() <= contents(example_photos(27)).items()


def test_a_package_without_its_font_is_named() -> None:
    (example_folder() / "emoji").mkdir(parents=True)
    with pytest.raises(SourceMissingError, match=NOTO.package):
        read_drawing("banana", NOTO)


@pytest.mark.skipif(not ARE_INSTALLED, reason=f"needs Debian's packages {', '.join(PACKAGES)}")
def test_each_set_has_its_own_drawing_of_each_emoji() -> None:
    # A font draws the same box for all characters that it lacks.
    drawings = [read_drawing(emoji, emoji_set) for emoji in CLASSES for emoji_set in SETS_OF_USERS + HELD_OUT_SETS]
    assert all(drawing.getbbox() for drawing in drawings)
    assert len({drawing.tobytes() for drawing in drawings}) == len(drawings)


@pytest.mark.large
def test_each_folder_names_exactly_one_class_of_the_model() -> None:
    # Other tests download the labeller anyway. Of ViT-base, only one small file is needed.
    with hub_model(CONVNEXT):
        config = json.loads(Path(hf_hub_download(DEFAULT_MODEL, "config.json")).read_text())
    lookup = FolderLookup(make_unique(config["id2label"].values()))
    assert [name for name in CLASSES.values() if len(lookup.find(name)) != 1] == []
