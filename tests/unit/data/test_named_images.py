from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

import numpy as np
import pytest

from fedbus.bus.process.folder_listing import ListedPath
from fedbus.data.errors import ImageFileError, QuestionError, TableError
from fedbus.data.file_access import files_below
from fedbus.data.image_format import ImageFormat, Resizing
from fedbus.data.images.image_sources import ImageSource
from fedbus.data.images.writing import Target, prepare
from fedbus.data.preparing.class_folders import folder_sources
from fedbus.data.preparing.options import SourceOptions
from fedbus.data.preparing.sources import read_source
from fedbus.data.preparing.table_images import file_column, named_images, table_of
from fedbus.data.tables.table import Table
from tests.unit.data.pictures import picture, save

TARGET = Target(ImageFormat(size=8, channels=3), Resizing())


def table(**columns: Sequence[object]) -> Table:
    arrays = {
        name: np.array(column, object if any(isinstance(cell, str) for cell in column) else None)
        for name, column in columns.items()
    }
    return Table("labels.csv", arrays)


def images(folder: Path, *names: str) -> Path:
    for at, name in enumerate(names):
        save(picture(at, (30 + at, 20)), folder / name)
    return folder


def named(
    folder: Path, files: Sequence[str], labels: Sequence[str | None] | None = None, **options: Sequence[str]
) -> list[ImageSource]:
    content = table(file=files)
    found = labels or [None] * len(files)
    users = [f"user {at}" for at in range(len(files))]
    return named_images(content, "file", folder, labels=found, users=users, **options)


def skipped(folder: Path, sources: Sequence[ImageSource]) -> Mapping[str, str]:
    return {entry.source: entry.reason for entry in prepare(sources, folder / "out", TARGET).skipped}


def test_files_are_found_by_any_form_of_their_name(tmp_path: Path) -> None:
    folder = images(tmp_path, "1.png", "more/2.png", "more/deep/ISIC_3.JPG", "more/4.jpg", "other/5.png", "third/5.png")
    cells = ["1.png", "2.png", "isic_3", r"C:\photos\more\4.png", "/home/ada/other/5.png"]
    sources = named(folder, cells, ["a", "b", "a", "b", "a"])
    assert [(source.name, source.label, source.user) for source in sources] == [
        ("1.png", "a", "user 0"),
        ("more/2.png", "b", "user 1"),
        ("more/deep/ISIC_3.JPG", "a", "user 2"),
        ("more/4.jpg", "b", "user 3"),
        ("other/5.png", "a", "user 4"),
    ]
    assert skipped(folder, sources) == {}


def test_equal_names_in_several_folders_are_a_question(tmp_path: Path) -> None:
    folder = images(tmp_path, "x/large/1.png", "x/small/1.png", "x/small/2.png", "x/small/2.jpg")
    with pytest.raises(QuestionError, match=r" 1\.png.*x/large/1\.png, x/small/1\.png") as caught:
        named(folder, ["1.png"])
    assert (caught.value.option, caught.value.choices) == ("without", ("large", "small"))
    assert [source.name for source in named(folder, ["1.png"], without=["small"])] == ["x/large/1.png"]
    with pytest.raises(TableError, match=r" 2,.*x/small/2\.jpg, x/small/2\.png"):
        named(folder, ["2"])


def test_rows_that_cannot_be_used_are_skipped_with_the_reason(tmp_path: Path) -> None:
    folder = images(tmp_path, *(f"{at}.png" for at in range(9)))
    files = [*(f"{at}.png" for at in range(9)), "0.png", "1.png", "", "gone.png"]
    sources = named(folder, files, [*"ababababa", "a", "c", "a", "a"])
    assert len(prepare(sources, tmp_path / "out", TARGET).entries) == 8
    assert skipped(folder, sources) == {
        "1.png": "rows give it different labels: b, c",
        "row 12": "the row names no file",
        "gone.png": f"there is no such file in {folder} or below it",
    }
    sources = named(folder, files[:3], ["a", None, "b"])
    assert skipped(tmp_path / "other", sources) == {"1.png": "its row has no label"}
    # Without any label, all images stay, for example for a labeller.
    assert skipped(tmp_path / "third", named(folder, files[:3])) == {}


def test_a_table_without_its_images_or_with_several_labels_for_each_is_rejected(tmp_path: Path) -> None:
    folder = images(tmp_path, "1.png")
    with pytest.raises(TableError, match=r"2 of them.* 2\.png") as caught:
        named(folder, ["1.png", "2.png", "3.png"])
    assert str(folder) in caught.value.message
    with pytest.raises(TableError, match=r"several labels.* 1\.png"):
        named(folder, ["1.png", "1.png"], ["cat", "dog"])


def test_the_column_with_file_names_is_found(tmp_path: Path) -> None:
    folder = images(tmp_path, "ISIC_1.jpg", "train/ISIC_2.jpg", "train/7.png", "train/8.png")
    for columns, expected in (
        ({"label": ["a", "b"], "path": ["x/1.PNG", "y.heic"]}, "path"),
        ({"label": ["a", "b"], "image_id": ["ISIC_1", "isic_2"]}, "image_id"),
        ({"label": [0, 1], "id": [7, 8]}, "id"),
        ({"label": ["7", "7"], "age": [30, 8.5]}, None),
        ({"document": ["a.pdf", "b.csv"], "age": [30, 41]}, None),
        ({"text": ["see 7.png", "a cat"], "empty": ["", ""]}, None),
    ):
        assert file_column(table(**columns), folder) == expected
    assert file_column(table(id=[7, 8]), tmp_path / "nowhere") is None


def test_files_are_listed_once(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    folder = images(tmp_path, *(f"all/{at}.png" for at in range(9)))
    listings: list[Path] = []

    def recorded(folder: Path) -> Iterator[ListedPath]:
        listings.append(folder)
        return files_below(folder)

    monkeypatch.setattr("fedbus.data.preparing.table_images.files_below", recorded)
    assert len(named(folder, [f"{at}.png" for at in range(9)])) == 9
    assert listings == [folder]


def test_images_in_an_outside_folder_are_not_read(tmp_path: Path) -> None:
    secret = images(tmp_path, "secret.png") / "secret.png"
    folder = images(tmp_path / "data", "1.png", "2.png")
    sources = named(folder, ["1.png", "2.png", str(secret), "../secret.png"])
    assert [source.name for source in sources] == ["1.png", "2.png", str(secret), "../secret.png"]
    assert len(skipped(folder, sources)) == 2


@pytest.mark.parametrize("place", ["photos", "."])
def test_a_table_with_labels_is_found_beside_images_without_labels(place: str, tmp_path: Path) -> None:
    folder = images(tmp_path / "photos", "all/7.png", "all/8.png")
    sources = folder_sources(folder)
    (tmp_path / "other.csv").write_text("age,label\n30,a\n41,b\n")
    (tmp_path / "photos" / "broken.xlsx").write_bytes(b"PK\3\4")
    assert table_of([it.name for it in sources], folder) is None
    (tmp_path / place / "labels.csv").write_text("id,breed\n7,pug\n8,beagle\n")
    assert table_of([it.name for it in sources], folder) == tmp_path / place / "labels.csv"
    notes: list[str] = []
    read_source(folder, SourceOptions(), note=notes.append)
    assert notes == [
        f"{tmp_path / place / 'labels.csv'} names these images; to use its labels, prepare it: "
        f"fedbus data prepare {tmp_path / place / 'labels.csv'}"
    ]


def competition(folder: Path) -> Path:
    """Write images as Kaggle publishes them. Its tables for the test part have placeholders or no labels."""
    images(folder, "train/1.png", "train/2.png", "test/3.png", "test/4.png")
    (folder / "train.csv").write_text("image,label\n1.png,pug\n2.png,beagle\n")
    (folder / "test.csv").write_text("image\n3.png\n4.png\n")
    (folder / "sample_submission.csv").write_text("image,label\n3.png,pug\n4.png,pug\n")
    return folder


def test_the_labels_of_a_competition_are_those_of_its_training_part(tmp_path: Path) -> None:
    folder = competition(tmp_path / "dogs")
    notes: list[str] = []
    read_source(folder, SourceOptions(), note=notes.append)
    assert f"fedbus data prepare {folder / 'train.csv'}" in notes[0]
    chosen = read_source(folder, SourceOptions(label="label"))
    assert isinstance(chosen, Table)
    assert chosen.source == str(folder / "train.csv")


@pytest.mark.parametrize("name", ["sample_submission.csv", "SampleSubmission.csv", "submission.csv"])
def test_the_placeholders_of_a_submission_are_never_proposed(name: str, tmp_path: Path) -> None:
    folder = images(tmp_path / "dogs" / "test", "3.png", "4.png")
    (folder.parent / name).write_text("image,label\n3.png,pug\n4.png,pug\n")
    assert table_of(["3.png", "4.png"], folder) is None


def test_a_table_inside_the_training_part_is_proposed_and_is_no_broken_image(tmp_path: Path) -> None:
    folder = images(tmp_path / "dogs", "train/1.png", "train/2.png", "test/3.png", "test/4.png")
    (folder / "train" / "_classes.csv").write_text("filename,pug,beagle\n1.png,1,0\n2.png,0,1\n")
    (folder / "test" / "_classes.csv").write_text("filename,pug,beagle\n3.png,1,0\n4.png,0,1\n")
    notes: list[str] = []
    read_source(folder, SourceOptions(), note=notes.append)
    assert f"fedbus data prepare {folder / 'train' / '_classes.csv'}" in notes[0]
    (table,) = (source for source in folder_sources(folder) if source.name == "train/_classes.csv")
    with pytest.raises(ImageFileError, match="a table"):
        table.open()
