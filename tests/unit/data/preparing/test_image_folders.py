from __future__ import annotations

import itertools
from collections.abc import Sequence

import pytest
from hypothesis import given
from hypothesis import strategies as st

from fedbus.data.errors import PreparationError, QuestionError
from fedbus.data.preparing.folder_layout import Folders, Roles, find_folder_layout

CLASSES = ("bag", "coat", "COVID", "Normal", "ankle boot", "0", "7", "n01443537", "with_mask", "n02085620-Chihuahua")
USERS = ("patient{}", "client_{}", "site {}", "p{:03}", "{:05}-{:05}")
WRAPPERS = ((), ("archive",), ("archive", "photos 2024"))
PARTS = (("",), ("train", "test"), ("Training", "val_set"), ("users", "held_out"))


def folders(text: str, images: int = 30) -> dict[Folders, int]:
    """Return the number of images by folder for a text such as "cat/black:3 dog", by default `images` each."""
    named = (entry.partition(":") for entry in text.split())
    return {tuple(path.split("/")): int(count or images) for path, _, count in named}


def roles(text: str, **options: int) -> dict[str, tuple[str | None, str | None]]:
    return {
        "/".join(folder): tuple(found) for folder, found in find_folder_layout(folders(text), **options).roles.items()
    }


@st.composite
def layouts(draw: st.DrawFn) -> tuple[dict[Folders, int], dict[Folders, Roles]]:
    """Return the images of a collection by folder, and the roles that its owner would name."""
    classes: Sequence[str] = draw(st.lists(st.sampled_from(CLASSES), min_size=2, max_size=6, unique=True))
    pattern, count = draw(st.sampled_from(USERS)), draw(st.integers(2, 12))
    users = [pattern.format(number, number * 7) for number in range(count)] if draw(st.booleans()) else [None]
    users_first, plain = draw(st.booleans()), draw(st.booleans())
    images: dict[Folders, int] = {}
    expected = {}
    above, parts = draw(st.sampled_from(WRAPPERS)), draw(st.sampled_from(PARTS))
    for part, (at, label), user in itertools.product(parts, enumerate(classes), users):
        # Not every user has every class. The first users have all, so that no class is missing.
        if user is not None and users.index(user) > 1 and draw(st.booleans()):
            continue
        pair = [name for name in ((user, label) if users_first else (label, user)) if name]
        folder = (*above, *([part] if part else []), *pair, *(["images"] if plain else []))
        images[folder], expected[folder] = draw(st.integers(1, 50)), Roles(label, user)
        if draw(st.booleans()) and at and not plain:
            # A few edited images in a class do not change anything.
            images[(*folder, "edited")], expected[(*folder, "edited")] = 1, Roles(label, user)
    images[above], expected[above] = draw(st.integers(0, 1)), Roles()
    return images, expected


@given(layouts())
def test_classes_and_users_are_the_folders_that_a_person_would_name(
    layout: tuple[dict[Folders, int], dict[Folders, Roles]],
) -> None:
    images, expected = layout
    assert find_folder_layout(images).roles == expected


@pytest.mark.parametrize(
    ("text", "choices", "named"),
    [
        ("COVID/images COVID/masks Normal/images Normal/masks", ("1", "2"), ("COVID, Normal", "images, masks")),
        ("images/COVID images/Normal masks/COVID masks/Normal", ("2", "1"), ("COVID, Normal", "images, masks")),
        ("x/cat/left x/cat/right x/dog/left x/dog/right", ("2", "3"), ("cat, dog", "left, right")),
        ("ada/1 ada/2 ada/3 bo/1 bo/2", ("1", "2"), ("ada, bo", "1, 2, 3")),
        ("a/cat/old a/dog/new b/cat/new", ("1", "2", "3"), ("a, b", "cat, dog", "new, old")),
        ("images masks", ("1",), ("images, masks",)),
    ],
)
def test_the_question_for_unclear_classes_names_the_folders_and_the_choices(
    text: str, choices: tuple[str, ...], named: tuple[str, ...]
) -> None:
    with pytest.raises(QuestionError) as caught:
        find_folder_layout(folders(text))
    assert (caught.value.option, caught.value.choices) == ("classes-from", choices)
    assert all(f"({names})" in caught.value.message for names in named)
    assert f"--classes-from {choices[0]}" in caught.value.hint
    assert ("--without masks" in caught.value.hint) == ("masks" in text)
    for level in choices:
        labels = {folder: found[0] for folder, found in roles(text, classes_from=int(level)).items()}
        assert labels == {folder: folder.split("/")[int(level) - 1] for folder in labels}


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("COVID/images Normal/images", {"COVID/images": ("COVID", None), "Normal/images": ("Normal", None)}),
        # Each patient has folders of a single class, and a name instead of a number.
        (
            "ill/ada:2 ill/bo:3 ill/cy:1 ill/di:1 ill/ed:2 ill/ike:1 well/flo:9 well/guy:1 well/hal:4 well/joe:2",
            {"ill/ada": ("ill", "ada"), "well/flo": ("well", "flo")},
        ),
        ("animals/cat animals/dog vehicles/car", {"animals/cat": ("cat", None), "vehicles/car": ("car", None)}),
        ("amazon/images/mug amazon/images/pen dslr/images/mug", {"dslr/images/mug": ("mug", "dslr")}),
        ("ill/patient1/scan1 ill/patient2/scan2 well/patient3/scan1", {"ill/patient2/scan2": ("ill", "patient2")}),
        ("ill/patient1 ill/patient2", {"ill/patient1": ("ill", "patient1")}),
        (
            "train/n01/images train/n02/images val/images",
            {"train/n02/images": ("n02", None), "val/images": (None, None)},
        ),
        ("bus car train", {"train": ("train", None)}),
        ("cat/train cat/test dog/train dog/test", {"dog/test": ("dog", None)}),
        ("before after", {"before": ("before", None)}),
        ("client1 client2", {"client1": (None, "client1")}),
        ("s1 s2 s3", {"s1": ("s1", None)}),
        ("images_1 images_2", {"images_1": (None, None)}),
    ],
)
def test_particular_layouts(text: str, expected: dict[str, tuple[str | None, str | None]]) -> None:
    assert expected.items() <= roles(text).items()


def test_a_note_names_the_chosen_folders_and_the_option_that_changes_them() -> None:
    note = find_folder_layout(folders("coat/patient1 coat/patient2 bag/patient1")).note
    assert note == (
        "the classes are the folders on level 1 (bag, coat); "
        "the users are the 2 folders on level 2 (patient1, patient2); "
        "--classes-from LEVEL chooses another level for the classes"
    )
    assert find_folder_layout(folders("train/coat train/bag test/coat")).note == ""


@pytest.mark.parametrize("level", [0, 2])
def test_a_level_without_folders_is_rejected(level: int) -> None:
    with pytest.raises(PreparationError, match=r"deepest.*level 1"):
        find_folder_layout(folders("cat dog"), classes_from=level)


def test_folders_of_the_same_name_are_one_class_unless_levels_are_joined() -> None:
    images = folders("Greek/character01 Greek/character02 Latin/character01")
    assert (
        "are one class; --classes-from 1+2 makes 3 classes of these 2"
        in find_folder_layout(images, classes_from=2).note
    )
    joined = find_folder_layout(images, classes_from="1+2")
    assert joined.roles == {folder: Roles("/".join(folder)) for folder in images}
    assert "one class" not in joined.note
    with pytest.raises(PreparationError, match="is not a level"):
        find_folder_layout(images, classes_from="1+")
