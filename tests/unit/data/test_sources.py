from __future__ import annotations

import json
import shutil
import struct
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import numpy as np
import pytest

from fedbus.data.errors import PreparationError, SourceMissingError, TableError
from fedbus.data.fashion_mnist import CLASSES
from fedbus.data.images.image_sources import ImageSource
from fedbus.data.preparing.conversion import examples_of
from fedbus.data.preparing.options import SourceOptions
from fedbus.data.preparing.sources import read_source, read_sources
from fedbus.data.preparing.text_examples import LabelledTexts
from fedbus.data.samples import fashion_vectors, python_text
from tests.unit.data.packages import hide_package
from tests.unit.data.pictures import picture, save

SAVED = Path(__file__).parents[2] / "vectors" / "saved"
"""Folders written by the library `datasets`; make.py there creates them."""


def content_of(source: Path, **options: Any) -> Any:
    """Return what a source has, for the purpose that its columns show."""
    (content,) = read_sources(source, None, SourceOptions(**options), note=lambda sentence: None)
    return content


def test_images_saved_by_datasets_become_sources_with_class_and_owner() -> None:
    found = content_of(SAVED / "pictures" / "train", user="keeper")
    assert isinstance(found, list)
    assert [(source.name, source.label, source.user) for source in found] == [
        ("row 1", "dog", "al"),
        ("row 2", "cat", "bo"),
        ("row 3", "cat", "al"),
    ]
    with found[0].open() as content:
        assert not isinstance(content, Path)
        assert content.read(4) == b"\x89PNG"


def test_the_test_split_of_a_saved_dataset_is_held_out() -> None:
    parts: Any = read_sources(SAVED / "pictures", None, SourceOptions(), note=lambda sentence: None)
    assert [[image.label for image in part] for part in parts] == [["dog", "cat", "cat"], ["dog"]]


def test_vectors_texts_and_arrays_saved_by_datasets_are_read() -> None:
    (vectors,) = examples_of(content_of(SAVED / "vectors"), SourceOptions())
    assert sorted(vectors.values.tolist()) == [[3, 1.5, 2, 1, 1, 1, 1], [4, 3, 4, 1, 1, 1, 1], [5, 5, 6, 1, 1, 1, 1]]
    (arrays,) = examples_of(content_of(SAVED / "arrays"), SourceOptions())
    assert arrays.classes == ("dog", "cat")
    pixels = np.random.default_rng(0).integers(0, 256, (4, 6, 6, 3), dtype=np.uint8)
    assert {image.tobytes() for image in arrays.values} == {image.tobytes() for image in pixels}
    assert content_of(SAVED / "text", user="who") == {"al": "to be\nto be", "bo": "or not"}
    assert content_of(SAVED / "text", text="who") == {"": "al\nbo\nal"}


def test_a_saved_dataset_with_a_damaged_file_is_rejected(tmp_path: Path) -> None:
    shutil.copytree(SAVED / "vectors", tmp_path / "cut")
    for file in (tmp_path / "cut").glob("*.arrow"):
        file.write_bytes(file.read_bytes()[:900])
    with pytest.raises(TableError, match="cannot read"):
        read_source(tmp_path / "cut", SourceOptions())
    (tmp_path / "cut" / "state.json").write_text("[]")
    with pytest.raises(TableError, match="not a JSON object"):
        read_source(tmp_path / "cut", SourceOptions())


def test_the_error_without_nanoarrow_names_the_extra_to_install(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    hide_package("nanoarrow", tmp_path, monkeypatch)
    with pytest.raises(SourceMissingError) as caught:
        read_source(SAVED / "text", SourceOptions())
    assert "arrow" in caught.value.hint


def test_a_folder_counts_as_text_if_all_its_files_are_text(tmp_path: Path) -> None:
    (tmp_path / "a.txt").write_text("to be")
    assert read_source(tmp_path, SourceOptions()) == {"a.txt": "to be"}
    save(picture(1), tmp_path / "cat" / "1.png")
    found = read_source(tmp_path, SourceOptions())
    assert isinstance(found, list)
    assert [type(source) for source in found] == [ImageSource, ImageSource]
    assert read_source(tmp_path, SourceOptions(), leave_out=tmp_path / "cat") == {"a.txt": "to be"}


def test_an_option_that_does_not_apply_to_the_source_is_rejected(tmp_path: Path) -> None:
    (tmp_path / "a.txt").write_text("to be")
    (tmp_path / "a.csv").write_text("a,y\n1,2\n")
    save(picture(1), tmp_path / "in" / "1.png")
    for source, options, option in (
        (tmp_path / "a.txt", SourceOptions(label="y"), "label"),
        (tmp_path / "a.csv", SourceOptions(tokens=3), "tokens"),
        (tmp_path / "in", SourceOptions(standardise=True), "standardise"),
        (SAVED / "text", SourceOptions(text="text", speaker="x"), "user-pattern"),
        (SAVED / "pictures" / "train", SourceOptions(column=["image"]), "column"),
    ):
        with pytest.raises(PreparationError, match=f"--{option} does not apply to"):
            read_sources(source, None, options, note=lambda sentence: None)


def test_the_error_for_an_unsupported_source_has_a_specific_reason(tmp_path: Path) -> None:
    save(picture(1), tmp_path / "one.png")
    (tmp_path / "folder").mkdir()
    for name, content in {"empty.txt": b"", "program": b"\x7fELF\0"}.items():
        (tmp_path / name).write_bytes(content)
    for name, reason, advice in (
        ("none", "does not exist", "a folder of images, a table"),
        ("folder", "has no files", "a folder of images, a table"),
        ("empty.txt", "is empty", "a folder of images, a table"),
        ("one.png", "is a single image", "use the folder"),
        ("program", "has an unsupported format", "a folder of images, a table"),
    ):
        with pytest.raises(PreparationError, match=f"{name} {reason}") as caught:
            read_source(tmp_path / name, SourceOptions())
        assert advice in caught.value.hint


def test_examples_can_be_held_out_as_a_share_or_as_another_source() -> None:
    text = {"al": "0123456789" * 10}
    users, held_out = examples_of(text, SourceOptions(tokens=4, stride=5), share=0.1)
    assert (len(users), len(held_out)) == (18, 2)
    assert users.classes == held_out.classes
    assert [len(part) for part in examples_of(text, SourceOptions(tokens=8), other={"": "0123456789"})] == [92, 2]
    vectors = content_of(SAVED / "vectors")
    assert [len(part) for part in examples_of(vectors, SourceOptions(), share=0.3)] == [2, 1]
    with pytest.raises(PreparationError, match=r"texts.*a table"):
        examples_of(vectors, SourceOptions(), other=text)


def test_the_vector_sample_uses_all_of_fashion_mnist_if_it_is_installed(tmp_path: Path) -> None:
    bundled = fashion_vectors(tmp_path / "none")
    assert bundled.users.values.shape == bundled.held_out.values.shape == (2_000, 784)
    assert (bundled.users.values.min(), bundled.users.values.max()) == (0, 1)
    for name, count in (("train", 5), ("t10k", 3)):
        pixels = struct.pack(">BBBB3I", 0, 0, 8, 3, count, 28, 28) + bytes([255] * 784 * count)
        (tmp_path / f"{name}-images-idx3-ubyte").write_bytes(pixels)
        labels = struct.pack(">BBBBI", 0, 0, 8, 1, count) + bytes(range(count))
        (tmp_path / f"{name}-labels-idx1-ubyte").write_bytes(labels)
    installed = fashion_vectors(tmp_path)
    assert (len(installed.users), len(installed.held_out)) == (5, 3)
    assert installed.users.values.tolist() == [[1] * 784] * 5
    assert installed.held_out.entries[2].label == CLASSES[2]


def test_the_text_sample_has_the_docstrings_of_pythons_modules(tmp_path: Path) -> None:
    words = "A module says this. " * 200
    (tmp_path / "json").mkdir()
    (tmp_path / "json" / "__init__.py").write_text(f'"""{words}"""\ndef f():\n    """Returns the last thing."""\n')
    (tmp_path / "csv.py").write_text('"""Short."""\n')
    (tmp_path / "foreign.py").write_text(f'"""{words}"""\n')
    sample = python_text(tmp_path)
    assert {entry.user for entry in sample.users.entries} == {"json"}
    assert bytes(sample.users.values[0].astype(np.uint8)).decode() == (words * 2)[:64]
    assert (sample.licence, len(sample.users.classes or ())) == ("PSF-2.0", 256)
    with pytest.raises(SourceMissingError):
        python_text(tmp_path / "none")


@pytest.mark.full
def test_the_installed_python_has_text_for_many_users() -> None:
    assert len({entry.user for entry in python_text().users.entries}) >= 50


def test_texts_without_a_label_are_continued_and_what_could_be_their_label_is_noted(tmp_path: Path) -> None:
    topics, authors = ("food", "war"), ("ada", "bo", "cem")
    rows = [
        {
            "id": at,
            "text": f"message {at} " + "x" * 20 * (at == 7),
            "main topic": topics[at % 2],
            "author": authors[at % 3],
        }
        for at in range(24)
    ]
    path = tmp_path / "messages.jsonl"
    path.write_text("\n".join(map(json.dumps, rows)))
    notes: list[str] = []
    (texts,) = read_sources(path, None, SourceOptions(), note=notes.append)
    assert isinstance(texts, Mapping)
    assert notes == [
        "a model learns to continue the texts in the column text; to classify them: --text text --label 'main topic' "
        "(or author)"
    ]
    options = SourceOptions(text="text", label="main topic")
    (labelled,) = read_sources(path, None, options, note=notes.append)
    assert isinstance(labelled, LabelledTexts)
    (examples,) = examples_of(labelled, options, note=notes.append)
    assert (examples.classes, str(examples.form)) == (topics, "texts of up to 16 bytes")
    assert notes[-1].startswith("a text has at most 16 tokens; 1 text may be cut; to keep more, add --tokens with")
