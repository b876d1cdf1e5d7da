"""Photos keep their sides and their labels while a person rearranges them between runs."""

from __future__ import annotations

import shutil
import sqlite3
from collections.abc import Iterable
from contextlib import closing
from pathlib import Path

import pytest
from PIL import Image

from fedbus.data.dataset import Dataset
from fedbus.data.partition import including_own
from fedbus.data.preparing.options import Preparation
from fedbus.labels.corrections import corrections_for
from fedbus.labels.errors import LabelListError
from fedbus.labels.label_list import LabelList
from fedbus.labels.photos import photo_id
from fedbus.labels.settings import ReviewSettings
from fedbus.preparing.labels.true_labels import labels_of_folders
from fedbus.preparing.listener import PreparationListener
from fedbus.preparing.raw_sources import prepare_raw
from fedbus.scenario.own_photos import JobSize, own_photos
from tests.support.label_lists import CLASSES, NAME, listed, random_photos, random_pixels


def write(folder: Path, numbers: Iterable[int]) -> None:
    folder.mkdir(parents=True, exist_ok=True)
    for number in numbers:
        Image.fromarray(random_pixels(number)).save(folder / f"{number}.png")


def ids(numbers: Iterable[int]) -> set[str]:
    return {photo_id(random_pixels(number)) for number in numbers}


class Run:
    """The datasets of a run with a labeller, always in the same folder, and what the run has said."""

    def __init__(self, photos: Path, out: Path, seed: int = 0) -> None:
        self._notes: list[str] = []
        preparation = Preparation(photos, out, seed=seed)
        data, _ = prepare_raw(preparation, None, PreparationListener(self._notes.append), has_labels=False)
        users, held_out = data.datasets
        self.users = Dataset(users.directory, users.manifest.model_copy(update={"classes": CLASSES}))
        self.trained = [photo_id(pixels) for pixels in users.images]
        self.held_out = {photo_id(pixels) for pixels in held_out.images}
        self.labels = {
            self.trained[index]: name for index, name in corrections_for(self.users, self._notes.append).items()
        }
        self.said = "\n".join(self._notes)

    async def review(self, count: int, label: str = "leek") -> dict[str, str]:
        """List the run's photos, and label the first ones."""
        named = zip(random_photos(len(self.users)), self.users.manifest.entries, self.users.images, strict=True)
        labels = await listed(photo._replace(file=entry.source, pixels=pixels) for photo, entry, pixels in named)
        with labels.opened() as store:
            for photo in self.trained[:count]:
                store.correct(photo, label)
        return dict.fromkeys(self.trained[:count], label)


@pytest.fixture
def shop(tmp_path: Path) -> Path:
    write(tmp_path / NAME, range(35))
    return tmp_path / NAME


@pytest.fixture
def out(tmp_path: Path) -> Path:
    return tmp_path / "out"


def rearrange(shop: Path) -> Path:
    """Move all photos into albums, under each other's names, and rename the folder."""
    for number, path in enumerate(sorted(shop.glob("*.png"), reverse=True)):
        album = shop / ("summer", "winter")[number % 2]
        album.mkdir(exist_ok=True)
        path.rename(album / f"{number}.png")
    return shop.rename(shop.with_name("store"))


@pytest.mark.parametrize("samples", [False, True], ids=["demo", "scenario"])
async def test_photos_keep_their_sides_and_their_labels(shop: Path, out: Path, samples: bool) -> None:
    def run(photos: Path) -> Run:
        return Run(own_photos(photos, JobSize(None))[0] if samples else photos, out)

    first = run(shop)
    assert (len(first.trained), len(first.held_out)) == (28, 7)
    labels = await first.review(10)
    write(shop, range(35, 45))
    removed = next(number for number in range(35) if ids([number]) == {first.trained[-1]})
    (shop / f"{removed}.png").unlink()
    for later in run(shop), run(rearrange(shop)):
        assert first.held_out < later.held_out
        assert {*first.trained[:-1]} < {*later.trained}
        assert later.labels == labels
    assert f"taking 10 of your labels from {LabelList.of_folder(NAME).path}" in later.said


async def test_the_same_photos_keep_their_order_so_that_a_run_can_continue(shop: Path, out: Path) -> None:
    await Run(shop, out).review(3)
    write(shop, range(35, 45))
    assert Run(shop, out).trained == Run(shop, out.with_name("again")).trained


def test_without_a_list_the_content_decides(shop: Path, out: Path) -> None:
    first = Run(shop, out)
    shutil.rmtree(ReviewSettings().review_folder)
    # Albums would change the draw, because each gets its share of the test set.
    for number, path in enumerate(sorted(shop.glob("*.png"), reverse=True)):
        path.rename(shop / f"renamed {number}.png")
    assert Run(shop, out).held_out == first.held_out
    assert Run(shop, out, seed=1).held_out != first.held_out


@pytest.mark.parametrize("samples", [False, True], ids=["demo", "scenario"])
async def test_a_list_without_sides_keeps_its_photos_in_the_training(shop: Path, out: Path, samples: bool) -> None:
    first = Run(shop, out, seed=1)
    await first.review(0)
    old = LabelList.of_folder(NAME)
    with closing(sqlite3.connect(old.store_path)) as database, database:
        database.execute("DELETE FROM sides")
    # No command has taken in these confirmations yet.
    old.path.write_bytes(old.path.read_bytes().replace(b",labeller,", b",person,"))
    labels = {photo: CLASSES[number % len(CLASSES)] for number, photo in enumerate(first.trained)}
    store = rearrange(shop)
    later = Run(own_photos(store, JobSize(None))[0] if samples else store, out)
    assert (later.held_out, later.labels) == (first.held_out, labels)


async def test_reviewed_photos_are_in_every_sample_and_never_in_the_test_set(shop: Path, out: Path) -> None:
    labels = await Run(shop, out).review(10)
    write(shop, range(35, 100))
    assert Run(shop, out, seed=1).labels == labels
    assert Run(own_photos(shop, JobSize(1, 12))[0], out).labels == labels

    (shop / "test").mkdir()
    for number in range(20):
        (shop / f"{number}.png").rename(shop / "test" / f"{number}.png")
    divided = Run(shop, out)
    assert (divided.held_out, divided.labels) == (ids(range(20)) - labels.keys(), labels)
    assert "no random sample" in divided.said


async def test_a_photo_that_was_renamed_and_saved_again_keeps_its_label(shop: Path, out: Path) -> None:
    await Run(shop, out).review(28)
    for path in shop.glob("*.png"):
        Image.open(path).resize((64, 64)).save(shop / f"new-{path.stem}.jpg", quality=95, subsampling=0)
        path.unlink()
    assert len(Run(shop, out).labels) == 28


async def test_a_larger_copy_of_the_folder_has_the_same_sides_and_labels(shop: Path, out: Path) -> None:
    first = Run(shop, out)
    await first.review(28)
    large = shop.with_name("large")
    large.mkdir()
    for path in shop.iterdir():
        Image.open(path).resize((64, 64)).save(large / path.name)
    assert len(Run(large, out).labels) == 28


async def test_folders_of_one_name_keep_their_own_sides_and_labels(shop: Path, out: Path, tmp_path: Path) -> None:
    other = tmp_path / "other" / NAME
    write(other, range(100, 135))
    for number in range(35):
        (other / f"{100 + number}.png").rename(other / f"{number}.png")
    first = Run(shop, out)
    labels = await first.review(5)
    second = Run(other, out)
    assert ({*second.trained} | second.held_out, second.labels) == (ids(range(100, 135)), {})
    other_labels = await second.review(5, "pear")
    again = Run(shop, out)
    assert (again.held_out, again.labels) == (first.held_out, labels)
    assert Run(other, out).labels == other_labels


async def test_the_newer_label_counts_after_a_folder_got_its_name_back(shop: Path, out: Path) -> None:
    changed, withdrawn, kept = await Run(shop, out).review(3)
    store = shop.rename(shop.with_name("store"))
    Run(store, out)
    with LabelList.of_folder("store").opened() as labels:
        labels.correct(changed, "pear")
        labels.correct(withdrawn, None)
    assert Run(store, out).labels == {changed: "pear", kept: "leek"}
    assert Run(store.rename(shop), out).labels == {changed: "pear", kept: "leek"}


async def test_a_mistake_in_a_list_stops_only_the_runs_of_its_photos(shop: Path, out: Path, tmp_path: Path) -> None:
    await Run(shop, out).review(0)
    table = LabelList.of_folder(NAME).path
    table.write_bytes(table.read_bytes().replace(b".png,apple,", b".png,aple,"))
    write(tmp_path / "other", range(100, 110))
    assert Run(tmp_path / "other", out).labels == {}
    with pytest.raises(LabelListError, match="aple"):
        Run(shop.rename(shop.with_name("store")), out)


def test_a_database_of_the_person_is_left_alone(shop: Path, out: Path) -> None:
    own = ReviewSettings().review_folder / "own.sqlite"
    own.parent.mkdir()
    with closing(sqlite3.connect(own)) as database:
        database.execute("CREATE TABLE notes (text)")
    before = own.read_bytes()
    Run(shop, out)
    assert own.read_bytes() == before


def test_copies_and_the_photos_of_a_user_stay_on_one_side(shop: Path, out: Path, tmp_path: Path) -> None:
    for path in list(shop.iterdir()):
        shutil.copy(path, shop / f"copy of {path.name}")
    run = Run(shop, out)
    assert (len(run.trained), len(run.held_out)) == (56, 7)
    for user in range(5):
        write(tmp_path / "people" / f"user{user}", range(100 + 4 * user, 104 + 4 * user))
    assert Run(tmp_path / "people", tmp_path / "other").held_out in [ids(range(n, n + 4)) for n in range(100, 120, 4)]


@pytest.mark.parametrize(("training", "samples"), [("train", False), ("train", True), ("unsorted", True)])
def test_photos_beside_the_parts_are_trained_on(
    tmp_path: Path, out: Path, capsys, training: str, samples: bool
) -> None:
    shop = tmp_path / NAME
    folders = {training: range(10), "unlabelled/may": range(10, 20), ".": range(20, 25)}
    for folder, numbers in (folders | {"test": range(30, 35), "val": range(40, 45)}).items():
        write(shop / folder, numbers)
    run = Run(own_photos(shop, JobSize(None))[0] if samples else shop, out)
    assert ({*run.trained}, run.held_out) == (ids(range(25)), ids(range(30, 35)))
    assert "neither trained on nor the test set: 5 (val/40.png" in run.said + capsys.readouterr().err


def test_copies_beside_the_parts_do_not_displace_the_test_set(tmp_path: Path, out: Path) -> None:
    for folder, numbers in {"train": range(10), "test": range(10, 15), "originals": range(16)}.items():
        write(tmp_path / NAME / folder, numbers)
    for path in (tmp_path / NAME / "originals").glob("1?.png"):
        Image.open(path).resize((64, 64)).save(path)
    run = Run(tmp_path / NAME, out)
    assert (len(run.trained), len(run.held_out)) == (11, 5)
    assert "are not used: 15" in run.said


@pytest.mark.parametrize("has_new_head", [False, True])
def test_class_folders_count_beside_a_folder_of_loose_photos(has_new_head: bool) -> None:
    files = ["train/car/1.jpg", "train/train/2.jpg", "unlabelled/3.jpg", "train/4.jpg"]
    for count in 3, 4:
        labels = labels_of_folders(
            files[:count], ["test/car/5.jpg"], ("car", "train"), print, has_new_head=has_new_head, counts_always=False
        )
        assert labels == {0: "car", 1: "train"}


def test_labelled_photos_stay_with_their_owners() -> None:
    assert including_own([[0, 1], [4, 5]], [[0, 1, 2, 3], [4, 5, 6]], wanted=[1, 3, 7]) == [[3, 1], [4, 5]]
