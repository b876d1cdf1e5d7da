from __future__ import annotations

import os
from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np
import pytest
from PIL import Image

from fedbus.data.dataset import JOURNAL_NAME, load_dataset
from fedbus.data.errors import DatasetError, PreparationError
from fedbus.data.image_format import ImageFormat, Resizing
from fedbus.data.images import writing as prepare_module
from fedbus.data.images.decoding import read_image
from fedbus.data.images.image_sources import ImageSource, labelled_as
from fedbus.data.images.writing import Target, prepare
from fedbus.data.preparing.class_folders import folder_sources
from tests.support.folders import content_of, names_in
from tests.unit.data.pictures import picture, save

TARGET = Target(ImageFormat(size=8, channels=3), Resizing())


def fill(folder: Path, count: int = 5) -> Path:
    for index in range(count):
        save(picture(index), folder / ("cat", "dog")[index % 2] / f"{index}.png")
    return folder


def run(folder: Path, out: Path, target: Target = TARGET) -> Any:
    sources = folder_sources(folder, leave_out=out)
    return prepare(sources if target.classes is None else labelled_as(sources, target.classes)[0], out, target)


def test_images_in_class_folders_become_a_labelled_dataset(tmp_path: Path) -> None:
    folder, out = fill(tmp_path / "in"), tmp_path / "out"
    run(folder, out)
    dataset = load_dataset(out)
    assert [(entry.source, entry.label) for entry in dataset.manifest.entries] == [
        ("cat/0.png", "cat"),
        ("cat/2.png", "cat"),
        ("cat/4.png", "cat"),
        ("dog/1.png", "dog"),
        ("dog/3.png", "dog"),
    ]
    assert dataset.classes == ("cat", "dog")
    for index, entry in enumerate(dataset.manifest.entries):
        assert np.array_equal(dataset.images[index], read_image(folder / entry.source, TARGET.image, Resizing()))
    assert set(names_in(out)) == {"manifest.json", "images-00000.safetensors"}


def test_images_directly_in_the_folder_have_no_label(tmp_path: Path) -> None:
    save(picture(0), tmp_path / "in" / "a.png")
    manifest = run(tmp_path / "in", tmp_path / "out")
    assert [entry.label for entry in manifest.entries] == [None]
    assert manifest.classes == ()


def test_labels_are_matched_with_the_models_classes_and_others_are_reported(tmp_path: Path) -> None:
    folder = fill(tmp_path / "in", 2)
    save(picture(9), folder / "Eel" / "9.png")
    classes = ("eel", "dog")
    sources, unclear = labelled_as(folder_sources(folder), classes)
    assert unclear == {"cat": ()}
    manifest = prepare(sources, tmp_path / "out", Target(TARGET.image, TARGET.resizing, classes))
    assert [entry.label for entry in manifest.entries] == ["eel", None, "dog"]
    assert manifest.classes == classes


def test_unreadable_files_are_skipped_with_a_reason(tmp_path: Path) -> None:
    folder, out = fill(tmp_path / "in", 2), tmp_path / "out"
    good = (folder / "cat" / "0.png").read_bytes()
    (folder / "empty.png").write_bytes(b"")
    (folder / "half.png").write_bytes(good[: len(good) // 2])
    (folder / "note.txt").write_text("no picture")
    (folder / "gone.png").symlink_to(folder / "nowhere.png")
    os.mkfifo(folder / "pipe.png")
    bytes_name = os.fsencode(folder) + b"/bad-\xff.txt"
    Path(os.fsdecode(bytes_name)).write_text("no picture")
    manifest = run(folder, out)
    assert {entry.source: entry.reason.split(":")[0] for entry in manifest.skipped} == {
        "bad-\\udcff.txt": "not an image that Pillow can read",
        "empty.png": "empty file",
        "gone.png": "cannot be read",
        "half.png": "damaged",
        "note.txt": "not an image that Pillow can read",
        "pipe.png": "not a regular file",
    }
    assert [entry.source for entry in load_dataset(out).manifest.entries] == ["cat/0.png", "dog/1.png"]


def test_an_interrupted_preparation_is_continued(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(prepare_module, "FLUSH_BYTES", 2 * TARGET.image.bytes)
    folder, out = fill(tmp_path / "in", 7), tmp_path / "out"
    sources = folder_sources(folder)

    def interrupt(step: str, done: int, total: int | None) -> None:
        if done == 5:
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        prepare(sources, out, TARGET, progress=interrupt)
    with pytest.raises(DatasetError, match="does not exist"):
        load_dataset(out)
    opened: list[str] = []

    def recorded(source: ImageSource) -> ImageSource:
        def record_and_open() -> Any:
            opened.append(source.name)
            return source.open()

        return ImageSource(source.name, source.label, record_and_open)

    prepare([recorded(source) for source in sources], out, TARGET)
    # The header of the first image shows that the earlier ones have no range of grey values.
    assert opened == [source.name for source in (sources[0], *sources[5:])]
    run(folder, tmp_path / "at once")
    assert np.array_equal(load_dataset(out).images, load_dataset(tmp_path / "at once").images)
    assert not (out / JOURNAL_NAME).exists()


def test_after_a_crash_only_the_last_file_is_written_again(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(prepare_module, "FLUSH_BYTES", 2 * TARGET.image.bytes)
    folder, out = fill(tmp_path / "in", 6), tmp_path / "out"
    write_manifest = prepare_module.write_manifest
    writes = 0

    def crash(*arguments: Any) -> None:
        nonlocal writes
        writes += 1
        if writes >= 2:
            raise OSError("no space left on device")
        write_manifest(*arguments)

    monkeypatch.setattr(prepare_module, "write_manifest", crash)
    with pytest.raises(OSError, match="no space"):
        run(folder, out)
    monkeypatch.setattr(prepare_module, "write_manifest", write_manifest)
    manifest = run(folder, out)
    assert [part.count for part in manifest.parts] == [2, 2, 2]
    assert len(load_dataset(out).images) == 6


def test_a_second_preparation_adds_new_images_and_retries_skipped_ones(tmp_path: Path) -> None:
    folder, out = fill(tmp_path / "in", 2), tmp_path / "out"
    (folder / "later.png").write_bytes(b"")
    run(folder, out)
    before = load_dataset(out).images
    save(picture(7), folder / "later.png")
    save(picture(8), folder / "eel" / "8.png")
    manifest = run(folder, out)
    assert [entry.source for entry in manifest.entries] == ["cat/0.png", "dog/1.png", "later.png", "eel/8.png"]
    assert manifest.skipped == ()
    assert manifest.classes == ("cat", "dog", "eel")
    assert np.array_equal(load_dataset(out).images[:2], before)


def test_the_dataset_is_prepared_again_if_images_were_removed_or_renamed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(prepare_module, "FLUSH_BYTES", 2 * TARGET.image.bytes)
    folder, out = fill(tmp_path / "in"), tmp_path / "out"
    run(folder, out)
    (folder / "cat").rename(folder / "kitten")
    (folder / "dog" / "1.png").unlink()
    manifest = run(folder, out)
    assert [entry.source for entry in manifest.entries] == ["dog/3.png", *(f"kitten/{at}.png" for at in (0, 2, 4))]
    assert manifest.classes == ("dog", "kitten")
    run(folder, tmp_path / "new")
    assert np.array_equal(load_dataset(out).images, load_dataset(tmp_path / "new").images)
    assert len(list(out.iterdir())) == len(list((tmp_path / "new").iterdir()))


def test_a_second_preparation_of_the_same_images_changes_nothing(tmp_path: Path) -> None:
    folder, out = fill(tmp_path / "in"), tmp_path / "out"
    run(folder, out)
    before = content_of(out)
    run(folder, out)
    assert content_of(out) == before


def test_a_dataset_of_another_source_is_not_replaced_by_one_in_another_format_or_with_other_classes(
    tmp_path: Path,
) -> None:
    folder, out = fill(tmp_path / "in"), tmp_path / "out"
    run(folder, out)
    for other, difference in (
        (Target(ImageFormat(size=9, channels=3), Resizing()), "images with 8 pixels per side, not 9"),
        (Target(ImageFormat(size=(8, 9), channels=3), Resizing()), "images of 8 x 8 pixels, not 8 x 9"),
        (Target(ImageFormat(size=8, channels=1), Resizing()), "images with 3 channels, not 1"),
        (Target(TARGET.image, Resizing(), ("cat", "dog", "eel")), "it lacks classes of the model: eel"),
        (Target(TARGET.image, Resizing(), ("dog", "cat")), "the same classes in another order"),
        (
            Target(TARGET.image, Resizing(), ("kitten", "dog")),
            "it has classes that the model lacks: cat; it lacks classes of the model: kitten",
        ),
    ):
        with pytest.raises(PreparationError, match=rf"different dataset: {difference}\n"):
            run(folder, out, replace(other, name="another source"))
    assert len(load_dataset(out)) == 5


def test_the_same_images_are_prepared_again_for_another_model(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    folder, out = fill(tmp_path / "in"), tmp_path / "out"
    run(folder, out)
    for other in (
        Target(ImageFormat(size=9, channels=3), Resizing()),
        Target(ImageFormat(size=9, channels=1), Resizing(), ("dog", "cat")),
        Target(ImageFormat(size=9, channels=1), Resizing(), ("dog", "eel", "cat")),
        Target(ImageFormat(size=9, channels=1), Resizing(3, shortest_edge=12), ("dog", "eel", "cat")),
    ):
        # An interruption leaves the earlier dataset as it was, and the next call continues.
        before = content_of(out)
        monkeypatch.setattr(prepare_module, "FLUSH_BYTES", 2 * other.image.bytes)
        manifest = load_dataset(out).manifest
        if (manifest.image, manifest.resizing) != (other.image, other.resizing):
            with pytest.raises(KeyboardInterrupt):
                prepare(labelled_as(folder_sources(folder), ("cat", "dog"))[0], out, other, progress=interrupted)
            assert before.items() <= content_of(out).items()
        run(folder, out, other)
        run(folder, tmp_path / "new", other)
        made, new = load_dataset(out), load_dataset(tmp_path / "new")
        assert np.array_equal(made.images, new.images)
        assert (made.classes, made.labels.tolist()) == (new.classes, new.labels.tolist())
        assert len(names_in(out)) == 1 + len(made.manifest.parts)


def interrupted(step: str, done: int, total: int | None) -> None:
    if done == 3:
        raise KeyboardInterrupt


def test_a_dataset_stays_if_no_new_image_can_be_read(tmp_path: Path) -> None:
    folder, out = fill(tmp_path / "in"), tmp_path / "out"
    run(folder, out)
    (tmp_path / "other").mkdir()
    (tmp_path / "other" / "a.png").write_bytes(b"not an image")
    with pytest.raises(PreparationError, match="none of the 1 files"):
        run(tmp_path / "other", out)
    assert len(load_dataset(out).images) == 5


def test_labels_follow_the_chosen_folders_without_reading_the_images_again(tmp_path: Path) -> None:
    for at, name in enumerate(("ada/cat", "ada/dog", "bo/cat")):
        save(picture(at), tmp_path / "in" / name / "1.png")
    out = tmp_path / "out"
    manifest = run(tmp_path / "in", out)
    assert [(entry.label, entry.user) for entry in manifest.entries] == [("cat", "ada"), ("dog", "ada"), ("cat", "bo")]
    for path in (tmp_path / "in").rglob("*.png"):
        path.write_bytes(b"damaged")
    manifest = prepare(folder_sources(tmp_path / "in", classes_from=1), out, TARGET)
    assert [(entry.label, entry.user) for entry in manifest.entries] == [("ada", "cat"), ("ada", "dog"), ("bo", "cat")]
    assert manifest.classes == ("ada", "bo")


def test_hidden_files_and_named_folders_are_skipped_and_reported(tmp_path: Path) -> None:
    folder = fill(tmp_path / ".photos", 4)
    for name in (
        ".ipynb_checkpoints/0.png",
        "cat/.ipynb_checkpoints/0.png",
        "dog/@eaDir/1.png",
        "__MACOSX/cat/._0.png",
    ):
        save(picture(9), folder / name)
    (folder / "cat" / "Thumbs.db").write_bytes(b"x")
    (folder / ".DS_Store").write_bytes(b"\0\0\0\1Bud1")
    save(picture(9), folder / "dog" / "masks" / "1.png")
    notes: list[str] = []
    sources = folder_sources(folder, without=("masks",), note=notes.append)
    assert [source.name for source in sources] == ["cat/0.png", "cat/2.png", "dog/1.png", "dog/3.png"]
    assert notes == [
        "hidden and system files and folders that were skipped: 6 "
        "(.DS_Store, .ipynb_checkpoints, @eaDir, Thumbs.db, __MACOSX)"
    ]
    with pytest.raises(PreparationError, match="no folder mask"):
        folder_sources(folder, without=("mask",))


def test_an_output_folder_inside_the_input_folder_is_not_read(tmp_path: Path) -> None:
    folder = fill(tmp_path / "in")
    for _ in range(2):
        manifest = run(folder, folder / "out")
        assert len(manifest.entries) == 5
        assert manifest.skipped == ()


def test_a_folder_without_images_is_rejected_and_nothing_is_written(tmp_path: Path) -> None:
    (tmp_path / "in").mkdir()
    (tmp_path / "in" / "a.png").write_bytes(b"")
    with pytest.raises(PreparationError, match=r"readable image.*a\.png: empty file"):
        run(tmp_path / "in", tmp_path / "out")
    assert not (tmp_path / "out").exists()
    with pytest.raises(PreparationError, match="not a folder"):
        folder_sources(tmp_path / "nowhere")


def test_large_images_are_resized(tmp_path: Path) -> None:
    save(Image.new("RGB", (1_000, 1_000), "green"), tmp_path / "in" / "a.jpg")
    run(tmp_path / "in", tmp_path / "out")
    assert load_dataset(tmp_path / "out").images.shape == (1, 8, 8, 3)


def test_a_folder_name_that_matches_two_classes_gives_no_label_unless_it_has_an_id(tmp_path: Path) -> None:
    for name in ("crane", "Crane (2)", "eel"):
        save(picture(1), tmp_path / name / "1.png")
    sources, unclear = labelled_as(folder_sources(tmp_path), ("crane (0)", "eel", "crane (2)"))
    assert {source.name: source.label for source in sources} == {
        "Crane (2)/1.png": "crane (2)",
        "crane/1.png": None,
        "eel/1.png": "eel",
    }
    assert unclear == {"crane": ("crane (0)", "crane (2)")}


def test_links_to_folders_are_followed_except_links_to_a_parent_folder(tmp_path: Path) -> None:
    folder, elsewhere = tmp_path / "in", tmp_path / "elsewhere"
    save(picture(1), elsewhere / "1.png")
    save(picture(2), elsewhere / "deeper" / "2.png")
    save(picture(3), folder / "cat" / "3.png")
    (folder / "dog").symlink_to(elsewhere)
    (folder / "cat" / "back").symlink_to(folder)
    (folder / "itself").symlink_to(folder / "itself")
    manifest = run(folder, folder / "out")
    assert [(entry.source, entry.label) for entry in manifest.entries] == [
        ("cat/3.png", "cat"),
        ("dog/1.png", "dog"),
        ("dog/deeper/2.png", "dog"),
    ]
    assert {entry.source: entry.reason.split(":")[0] for entry in manifest.skipped} == {
        "cat/back": "a link to one of its parent folders",
        "itself": "cannot be read",
    }
    assert len(run(folder, folder / "out").entries) == 3


@pytest.mark.parametrize(("characters", "kept"), [(0, False), (1, True), (500, True), (501, False), (5000, False)])
def test_only_images_with_too_long_names_are_skipped(tmp_path: Path, characters: int, kept: bool) -> None:
    save(picture(0), tmp_path / "0.png")
    source = ImageSource("other", None, lambda: tmp_path / "0.png")
    manifest = prepare([replace(source, name="x" * characters), source], tmp_path / "out", TARGET)
    assert len(manifest.entries) == 1 + kept
    assert kept or "characters" in manifest.skipped[0].reason


@pytest.mark.parametrize(("characters", "kept"), [(200, True), (201, False)])
def test_only_images_with_too_long_class_names_are_skipped(tmp_path: Path, characters: int, kept: bool) -> None:
    save(picture(0), tmp_path / "0.png")
    source = ImageSource("one", "x" * characters, lambda: tmp_path / "0.png")
    manifest = prepare([source, replace(source, name="other", label="cat")], tmp_path / "out", TARGET)
    assert len(manifest.entries) == 1 + kept
    assert kept or "class name has 201 characters" in manifest.skipped[0].reason
