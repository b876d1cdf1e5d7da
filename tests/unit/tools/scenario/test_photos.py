"""The example photos lie in the folders of their true classes, and do not depend on the split."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
from huggingface_hub import hf_hub_download
from PIL import Image

from fedbus.agents.core.schemas.run_config import CONVNEXT
from fedbus.data.class_names import FolderLookup, make_unique
from fedbus.tools.run_control.pretrained_artifacts import DEFAULT_MODEL
from fedbus.tools.scenario.photos import FULL_SIZE, example_photos, split_photos
from fedbus.tools.scenario.pictures import LISTED, STAMPS, example_folder, things
from tests.support.hub import hub_model

pytestmark = pytest.mark.skipif(not Path("/", STAMPS).exists(), reason="needs Debian's package tuxpaint-stamps-default")


@pytest.fixture(autouse=True)
def pictures(own_cache: None) -> None:
    """Put the installed stamps and one wallpaper where the download would."""
    root = example_folder() / "debian"
    wallpaper = root / "usr/share" / LISTED["wallpapers"][0]
    wallpaper.parent.mkdir(parents=True)
    Image.radial_gradient("L").save(wallpaper)
    (root / STAMPS).parent.mkdir()
    (root / STAMPS).symlink_to(Path("/", STAMPS))


def contents(folder: Path) -> dict[str, bytes]:
    return {path.name: path.read_bytes() for path in folder.glob("*/*/*.jpg")}


def test_whole_classes_are_held_out() -> None:
    assert len(things()) == len(LISTED["things"])
    split = split_photos(FULL_SIZE)
    assert [len(part) for part in split] == [2000, 300, 200]
    assert len({shot.path for part in split for shot in part}) == FULL_SIZE
    of_users, same, unseen = ({shot.path.parent.name for shot in part} for part in split)
    assert of_users == same
    assert unseen == set(things().values()) - of_users


def test_a_photo_depends_on_its_series_and_not_on_the_split() -> None:
    few = contents(example_photos(5))
    assert len(few) == 5
    assert few.items() <= contents(example_photos(27)).items()
    assert few.items().isdisjoint(contents(example_photos(5, series=1)).items())


@pytest.mark.large
def test_each_folder_names_exactly_one_class_of_the_model() -> None:
    # Other tests download the labeller anyway. Of ViT-base, only one small file is needed.
    with hub_model(CONVNEXT):
        config = json.loads(Path(hf_hub_download(DEFAULT_MODEL, "config.json")).read_text())
    lookup = FolderLookup(make_unique(config["id2label"].values()))
    assert [name for name in things().values() if len(lookup.find(name)) != 1] == []
