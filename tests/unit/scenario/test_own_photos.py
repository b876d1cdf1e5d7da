"""``PHOTOS=`` gives the job enough photos, and keeps the folders that tell the true classes."""

from __future__ import annotations

from pathlib import Path
from random import Random

import pytest
from PIL import Image

from fedbus.data.errors import PreparationError
from fedbus.scenario.own_photos import JobSize, own_photos

CLASSES = ("apple", "leek")


def write(root: Path, counts: dict[str, int]) -> Path:
    for folder, count in counts.items():
        (root / folder).mkdir(parents=True, exist_ok=True)
        for number in range(count):
            Image.frombytes("RGB", (8, 8), Random(f"{folder} {number}").randbytes(192)).save(
                root / folder / f"{number}.png"
            )
    return root


def sizes(links: Path) -> dict[str, int]:
    targets = [link.resolve() for link in links.rglob("*.png")]
    assert len(set(targets)) == len(targets)
    return {part.name: len(list(part.rglob("*.png"))) for part in links.iterdir()}


def test_few_users_get_the_same_few_of_many_photos(tmp_path: Path) -> None:
    write(tmp_path, {"summer": 30, "winter": 30})
    links, size = own_photos(tmp_path, JobSize(1))
    assert own_photos(tmp_path, JobSize(1)) == (links, size)
    assert sizes(links) == {"train": 20, "test": 5}


def test_photos_that_suffice_for_no_further_user_are_held_out(tmp_path: Path, capsys) -> None:
    write(tmp_path, {".": 60, ".thumbnails": 30})
    (tmp_path / "notes.jpg").write_text("no photo")
    links, size = own_photos(tmp_path, JobSize(100))
    assert (size.users, sizes(links)) == (2, {"train": 40, "test": 20})
    said = capsys.readouterr().err
    assert "the run has only 2 users" in said
    assert f"skipped '{tmp_path}/notes.jpg'" in said


def test_own_classes_use_every_photo_and_hold_out_those_with_a_true_class(tmp_path: Path) -> None:
    write(tmp_path, {"Fruit/Apple/Pink-Lady": 25, "Vegetables/Leek": 25, "unsorted": 33})
    links, size = own_photos(tmp_path, JobSize(None), CLASSES)
    assert (size.users, sizes(links)) == (None, {"train": 73, "test": 10})
    folders = {str(link.parent.relative_to(links)) for link in links.rglob("*.png")}
    assert folders == {"train", "test/Fruit/Apple/Pink-Lady", "test/Vegetables/Leek"}


@pytest.mark.parametrize("part", ["test", "val"])
def test_a_division_is_kept_with_its_folders(tmp_path: Path, part: str) -> None:
    held_out = {f"{part}/{name}": 6 for name in ("Fruit/Apple", "Leek", "Milk")}
    write(tmp_path, {"train/Fruit/Apple": 24, **held_out})
    links, size = own_photos(tmp_path, JobSize(100), CLASSES)
    assert (size.users, sizes(links)) == (1, {"train": 20, part: 12})
    for link in links.rglob("*.png"):
        assert link.resolve() == tmp_path / link.relative_to(links)


@pytest.mark.parametrize(("folder", "is_misspelt"), [("Cardbord", True), ("holidays", False)])
def test_a_misspelt_folder_gets_a_suggestion(tmp_path: Path, capsys, folder: str, is_misspelt: bool) -> None:
    write(tmp_path, {"train": 20, "test/glass": 2, "test/metal": 2, f"test/{folder}": 2})
    own_photos(tmp_path, JobSize(1), ["cardboard", "glass", "metal"])
    said = "".join(capsys.readouterr())
    assert f"name no class: {folder}" in said
    assert ("Did you mean 'cardboard'" in said) == is_misspelt


def test_albums_of_the_users_do_not_pass_for_classes(tmp_path: Path) -> None:
    write(tmp_path, {"train/summer": 10, "train/winter": 10, "test/Apple": 2, "test/Leek": 2})
    links, _ = own_photos(tmp_path, JobSize(1), CLASSES)
    assert {link.parent.name for link in links.rglob("*.png")} == {"train", "Apple", "Leek"}


def test_a_small_job_finds_enough_photos_with_a_true_class(tmp_path: Path) -> None:
    write(tmp_path, {"Apple": 15, "Leek": 15, "unsorted": 100})
    links, _ = own_photos(tmp_path, JobSize(1), CLASSES)
    assert sizes(links) == {"train": 20, "test": 5}


@pytest.mark.parametrize("counts", [{}, {".": 23}, {"train": 19, "test": 9}, {"train": 30, "test": 0}])
def test_too_few_photos_are_refused(tmp_path: Path, counts: dict[str, int]) -> None:
    with pytest.raises(PreparationError, match="photos"):
        own_photos(write(tmp_path, counts), JobSize(1))


def test_with_own_classes_the_users_share_the_remainder(tmp_path: Path) -> None:
    links, size = own_photos(write(tmp_path, {".": 71}), JobSize(10), CLASSES, are_own_classes=True)
    assert (size.users, sizes(links)) == (3, {"train": 57, "test": 14})


@pytest.mark.parametrize("counts", [{"apple": 5, "leek": 5}, {"train/apple": 15, "train/leek": 15}, {"apple": 30}])
def test_sorted_photos_that_are_no_test_set_are_trained_on(tmp_path: Path, counts: dict[str, int]) -> None:
    links, _ = own_photos(write(tmp_path, {**counts, "unsorted": 40}), JobSize(None), CLASSES, are_own_classes=True)
    assert len(list(links.glob("train/*/*"))) == sum(counts.values())
    assert sizes(links)["test"] == (40 + sum(counts.values())) // 5


def test_a_small_job_leaves_photos_for_the_test_set_of_a_large_one(tmp_path: Path) -> None:
    small, _ = own_photos(write(tmp_path, {".": 100}), JobSize(1))
    large, _ = own_photos(tmp_path, JobSize(None))
    assert sizes(large) == {"train": 80, "test": 20}
    assert all((large / link.relative_to(small)).exists() for link in small.glob("*/*"))


def test_photos_with_true_labels_are_chosen_first_and_keep_their_folders(tmp_path: Path) -> None:
    write(tmp_path, {"train": 60, "train/Leek": 3, "test/apple": 5, "test/leek": 5})
    links, _ = own_photos(tmp_path, JobSize(1), CLASSES, are_own_classes=True)
    assert sizes(links)["train"] == 20
    assert len(list(links.glob("train/Leek/*"))) == 3
