"""The example photos lie in the folders of their true classes, and do not depend on the split."""

from __future__ import annotations

from pathlib import Path

import pytest
from PIL import Image

from fedbus.agents.tools.scenario.photos import FULL_SIZE, example_photos, split_photos
from fedbus.agents.tools.scenario.pictures import LISTED, STAMPS, example_folder, things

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
