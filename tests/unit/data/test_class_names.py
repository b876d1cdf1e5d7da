"""Class names are read from files, made unique, and found by label."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from fedbus.data.class_name_files import read_class_names
from fedbus.data.class_names import ClassLookup, FolderLookup, as_classes, as_given, make_unique, sorted_names
from fedbus.data.errors import ClassNamesError
from tests.support.imagenet_names import CRANES, imagenet_like_names

NAMES = imagenet_like_names()
FEW = st.lists(st.sampled_from(["a", "b", "a (0)", "a (1)", "b (2)", "a (1) (1)"]), max_size=7)


def test_only_names_that_several_classes_share_get_their_ids():
    unique = make_unique(NAMES)
    assert [unique[index] for index in CRANES] == ["crane (134)", "crane (517)"]
    assert sum(a != b for a, b in zip(unique, NAMES, strict=True)) == 2
    assert as_given(unique) == NAMES


@given(FEW)
def test_unique_names_are_not_changed(names: list[str]):
    unique = make_unique(names)
    assert len(set(unique)) == len(names)
    assert make_unique(unique) == unique
    assert len(as_given(unique)) == len(names)


def test_a_number_that_belongs_to_the_name_is_kept():
    names = ("Route", "Route (1)", "Highway (2)")
    assert as_given(make_unique(names)) == names


def test_a_shared_name_finds_all_its_classes_and_a_name_with_id_one():
    lookup = ClassLookup(make_unique(NAMES))
    assert lookup.find("crane") == lookup.find("CRANE") == ("crane (134)", "crane (517)")
    assert lookup.find("crane (517)") == lookup.find("Crane (517)") == ("crane (517)",)
    assert lookup.find("Sunglass") == ("sunglass",)
    assert lookup.find("cran") == ()


SHOP = ("cucumber, cuke", "pineapple, ananas", "Granny Smith", "bell pepper", "acorn", "sea cucumber")


@pytest.mark.parametrize(
    ("folder", "index"),
    [("cucumber", 0), ("Pineapple", 1), ("ananas", 1), ("Granny-Smith", 2), ("bell_pepper", 3), ("Sea-Cucumber", 5)],
)
def test_a_folder_finds_its_class_through_synonyms_case_and_hyphens(folder: str, index: int):
    assert FolderLookup(SHOP).find(folder) == (SHOP[index],)


@pytest.mark.parametrize("folder", ["Pepper", "apple", "cucumbre", "1", "12", "000", "A", ""])
def test_a_folder_finds_no_class_by_a_guess(folder: str):
    assert FolderLookup((*SHOP, "-1", "1-2", "1,000", "A-")).find(folder) == ()


def test_a_whole_name_has_priority_over_a_synonym_and_a_shared_synonym_finds_all_its_classes():
    lookup = FolderLookup(("missile", "projectile, missile", "apple, red", "apple, green"))
    assert lookup.find("Missile") == ("missile",)
    assert lookup.find("apple") == ("apple, red", "apple, green")


def test_labels_of_tables_do_not_match_the_part_before_a_comma():
    assert as_classes(["married"], ("married, spouse absent", "single")) == ["married"]


def test_accents_match_in_both_forms_of_unicode():
    composed, decomposed = "Cr\u00e8me", "Cre\u0300me"
    assert ClassLookup((composed, "Tarte")).find(decomposed) == (composed,)
    assert as_classes([composed, "x"], (decomposed, "Tarte")) == [decomposed, "x"]


def test_an_exact_match_has_priority_over_one_that_ignores_case():
    lookup = ClassLookup(("Turkey", "turkey", "duck"))
    assert lookup.find("Turkey") == ("Turkey",)
    assert lookup.find("TURKEY") == ("Turkey", "turkey")


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("a.txt", "cat\n\ndog\ncat\n"),
        ("b.txt", "\ufeffcat\r\ndog\r\ncat"),
        ("a.json", json.dumps(["cat", "dog", "cat"])),
        ("c.txt", json.dumps(["cat", "dog", "cat"])),
        ("config.json", json.dumps({"0": "cat", "1": "dog", "2": "cat"})),
    ],
)
def test_all_file_formats_are_read(name: str, text: str, tmp_path: Path):
    (tmp_path / name).write_text(text, encoding="utf-8")
    assert read_class_names(tmp_path / name) == ("cat (0)", "dog", "cat (2)")


@pytest.mark.parametrize(
    "text", ["", "one", '["one"]', '["a", 1]', '["a", " "]', "{", '{"1": "a", "2": "b"}', '"ab"', "[" * 9_999]
)
def test_files_without_two_class_names_are_rejected(text: str, tmp_path: Path):
    (tmp_path / "a.json").write_text(text)
    with pytest.raises(ClassNamesError):
        read_class_names(tmp_path / "a.json")
    with pytest.raises(ClassNamesError):
        read_class_names(tmp_path / "missing.txt")


@pytest.mark.parametrize("sign", [",", ";", "\t"])
def test_a_table_is_not_read_as_a_list_of_names(sign: str, tmp_path: Path):
    (tmp_path / "wine.csv").write_text("f0,f1,label\n1,2,red\n3,4,white\n".replace(",", sign))
    with pytest.raises(ClassNamesError, match="looks like a table") as caught:
        read_class_names(tmp_path / "wine.csv")
    assert "--labels DATASET_FOLDER" in caught.value.hint
    names = ("tench, Tinca tinca", "goldfish", "great white shark, white shark, man-eater")
    (tmp_path / "names.txt").write_text("\n".join(names))
    assert read_class_names(tmp_path / "names.txt") == names


@pytest.mark.parametrize(
    ("names", "valid"), [(("a" * 200, "b"), True), (("a" * 201, "b"), False), (("a" * 198,) * 2, False)]
)
def test_a_name_may_have_two_hundred_characters_including_its_id(names: tuple[str, ...], valid: bool, tmp_path: Path):
    (tmp_path / "a.txt").write_text("\n".join(names))
    if valid:
        assert read_class_names(tmp_path / "a.txt") == names
    else:
        with pytest.raises(ClassNamesError, match="the maximum is 200"):
            read_class_names(tmp_path / "a.txt")


def test_equal_numbers_are_sorted_as_text() -> None:
    ones = ["0" * zeros + "1" for zeros in range(8)]
    assert sorted_names(["10", "2", *ones]) == (*reversed(ones), "2", "10")
