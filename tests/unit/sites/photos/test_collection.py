"""A site's folder becomes photos with labels, sides and features, and no photo is decoded or passed twice."""

from __future__ import annotations

import logging
import shutil
import sqlite3
import stat
import threading
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any

import numpy as np
import pytest
from PIL import Image
from PIL.PngImagePlugin import PngInfo

from fedbus.agents.core.labels.combining import with_answers
from fedbus.agents.core.labels.labels import settle
from fedbus.agents.core.labels.matching import LabelMatcher
from fedbus.agents.core.labels.teacher_file import teacher_bytes
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.labeller.classifiers import open_classifier
from fedbus.artifacts.manifest import load_manifest
from fedbus.bus.formats import LaterFormatError
from fedbus.data.class_descriptions import DescribedClasses
from fedbus.data.dataset import load_dataset
from fedbus.data.preparing.options import Preparation
from fedbus.data.sites.photo_files import PhotoListing
from fedbus.labels.photos import photo_id
from fedbus.preparing.datasets.from_files import prepare_data
from fedbus.preparing.models.pretrained import build_pretrained
from fedbus.sites.learner import SiteProblemError, SiteRun, SiteSetup
from fedbus.sites.photos import one_pass
from fedbus.sites.photos.collection import Collection, Collector
from fedbus.sites.photos.grouping import KeptGroup
from fedbus.sites.photos.kept_groups import GROUPS_FILE, sketch_of, write_groups
from fedbus.sites.photos.record import RECORD
from fedbus.sites.photos.sided_photos import Photos
from tests.support.builders import ANY_REF, config, run_started
from tests.support.photo_sites import CLASSES, TEACHER_ACCURACY, class_of, photo, write_photos, write_teacher

PHOTOS = Path("photos")
MIN_PROBABILITY = 0.4
TOOL_HEADER = "annotation_id,annotator,choice,created_at,id,image,lead_time"


@pytest.fixture(scope="module")
def teacher(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("XDG_CACHE_HOME", str(tmp_path_factory.mktemp("cache")))
        yield str(write_teacher(tmp_path_factory.mktemp("model") / "siglip"))


class Site:
    """A site in the working folder. ``work`` counts the photos that it has decoded and passed."""

    def __init__(self, teacher: str) -> None:
        self.teacher = teacher
        self.work = Counter[str]()

    def artifacts(self, classes: Sequence[str] = CLASSES) -> Path:
        return build_pretrained(self.teacher, DescribedClasses(tuple(classes), {}), report=print, whole_photos=True)

    def collector(self, data: Path = PHOTOS, classes: Sequence[str] = CLASSES, **choices: Any) -> Collector:
        folder = self.artifacts(classes)
        manifest = load_manifest(folder)
        Path("teacher").write_bytes(teacher_bytes(open_classifier(self.teacher, classes, MIN_PROBABILITY).teacher))
        files = {file.ref: folder / file.path for file in manifest.files.values()} | {ANY_REF: Path("teacher")}
        dataset = RunDataset.model_construct(classes=tuple(classes), teacher=ANY_REF)
        run = SiteRun("lyon", run_started(config()), dataset, manifest, Path(), files.__getitem__, site_folder=Path())
        return Collector(SiteSetup(data, **choices), run)

    def collect(self, *arguments: Any, **choices: Any) -> Collection:
        self.work.clear()
        return self.collector(*arguments, **choices).collect()


@pytest.fixture
def site(teacher: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture) -> Site:
    monkeypatch.chdir(tmp_path)
    caplog.set_level(logging.INFO)
    site = Site(teacher)

    def count(function: str, kind: str) -> None:
        real = getattr(one_pass, function)

        def counting(*arguments: Any, **options: Any) -> Any:
            with lock:
                site.work[kind] += 1
            return real(*arguments, **options)

        monkeypatch.setattr(one_pass, function, counting)

    lock = threading.Lock()
    count("read_image", "decoded")
    count("_passed", "passed")
    return site


def labels_by_file(photos: Photos) -> dict[str, str]:
    return {photos.files[index]: photos.classes[label] for index, label in photos.labels.items()}


def write_table(path: Path, rows: Iterable[tuple[str, str]], header: str = TOOL_HEADER) -> Path:
    lines = [f"{row},1,{label},2026-05-01T10:00:00Z,{row},{file},2.5" for row, (file, label) in enumerate(rows, 1)]
    path.write_text("\n".join([header, *lines, ""]))
    return path


def test_ids_features_and_answers_are_those_of_the_local_job(site: Site) -> None:
    PHOTOS.mkdir()
    for number in range(12):
        Image.fromarray(photo(number)).resize((90, 60)).save(PHOTOS / f"photo-{number}.jpg")
    collection = site.collect()
    training = collection.training
    prepare_data(Preparation(source=PHOTOS, out=Path("local"), model=site.artifacts()))
    local = load_dataset(Path("local"))
    pixels = sorted(local.examples, key=photo_id)
    assert training.ids == tuple(map(photo_id, pixels))
    raw_labels = open_classifier(site.teacher, CLASSES, MIN_PROBABILITY).classify(pixels)
    assert training.answers == with_answers(settle(raw_labels, LabelMatcher(CLASSES)), least=MIN_PROBABILITY).answers
    guesses = [CLASSES[answer.guess] for answer in training.answers]
    assert np.mean(np.equal(guesses, [*map(class_of, training.files)])) == TEACHER_ACCURACY
    assert collection.thumbnail(training.ids[0]).startswith(b"\xff\xd8")
    assert (training.labels, len(collection.held_out)) == ({}, 0)
    assert stat.S_IMODE(RECORD.stat().st_mode) == 0o600


def test_no_round_restart_renaming_or_new_run_repeats_any_work(site: Site) -> None:
    write_photos(PHOTOS, range(12))
    collector = site.collector()
    first = collector.collect()
    assert collector.collect() is first
    assert site.work == {"decoded": 12, "passed": 12}

    (PHOTOS / "photo-0003.png").rename(PHOTOS / "renamed.png")
    later = site.collect(PHOTOS.rename("moved"), classes=CLASSES[:0:-1])
    assert site.work == {}
    assert later.training.ids == first.training.ids
    assert np.array_equal(later.training.features, first.training.features)

    Path("moved").rename(PHOTOS)
    with_comment = PngInfo()
    with_comment.add_text("comment", "only the metadata differ")
    Image.fromarray(photo(4)).save(PHOTOS / "photo-0004.png", pnginfo=with_comment)
    write_photos(PHOTOS, [12, 13])
    (PHOTOS / "photo-0000.png").unlink()
    assert len(collector.collect().training) == 13
    assert site.work == {"decoded": 3, "passed": 2}


def test_an_interrupted_pass_goes_on_where_it_was(site: Site) -> None:
    write_photos(PHOTOS, range(150))

    def check() -> None:
        if site.work["passed"] >= 100:
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        site.collector().collect(check)
    collection = site.collect()
    assert 0 < site.work["passed"] <= 50 + 2 * one_pass.available_cores()
    assert (len(collection.training), len(collection.held_out)) == (130, 20)


def test_folders_give_labels_and_the_log_names_what_does_not(site: Site, caplog: pytest.LogCaptureFixture) -> None:
    write_photos(PHOTOS, range(3), in_class_folders=True)
    write_photos(PHOTOS / "unlabelled", range(3, 9))
    write_photos(PHOTOS / "bluee", [11, 14])
    write_photos(PHOTOS / "Rot", [12])
    shutil.copy(PHOTOS / "red/photo-0000.png", PHOTOS / "copy.png")
    shutil.copy(PHOTOS / "lime/photo-0001.png", PHOTOS / "red")
    (PHOTOS / "cut.png").write_bytes((PHOTOS / "copy.png").read_bytes()[:200])
    (PHOTOS / "notes.txt").write_text("no photo")
    training = site.collect(mapping=("label:Rot=red",)).training
    assert len(training) == site.work["passed"] == 12
    expected = {"red/photo-0000.png": "red", "blue/photo-0002.png": "blue", "Rot/photo-0012.png": "red"}
    assert labels_by_file(training) == expected
    assert "2 photos whose folders name none of the run's classes: bluee. Did you mean 'blue'" in caplog.text
    assert "skipped 2 files: cut.png (damaged: " in caplog.text
    assert "copies of other photos count once: 2 (copy.png, red/photo-0001.png)" in caplog.text
    assert "copies have other classes get no label from them: 1 (lime/photo-0001.png)" in caplog.text


@pytest.mark.parametrize(
    "labels",
    [
        {"red": "red"},
        {"train": None},
        {"train/red": "red", "test/red": "red"},
        {"train": "train", "red": "red"},
        {"red": None, "red/blue": "blue"},
        {"fruit/Red/2024": "red", "fruit/other": None},
    ],
)
def test_which_folders_are_classes(labels: dict[str, str | None], tmp_path: Path) -> None:
    for number, folder in enumerate(labels):
        write_photos(tmp_path / folder, [number])
    classes = ("red", "blue", "train")
    files = PhotoListing(classes, (), (), print).of(tmp_path, None, ExitStack()).files
    found = {file.source.name.rpartition("/")[0]: None if file.label is None else classes[file.label] for file in files}
    assert found == labels


@pytest.mark.parametrize("is_separate", [False, True])
def test_the_owners_test_photos_are_held_out_unless_they_have_trained(site: Site, is_separate: bool) -> None:
    tests = Path("checked") if is_separate else PHOTOS / "test"
    choices = {"held_out": tests} if is_separate else {}
    write_photos(PHOTOS / "train", range(110))
    write_photos(tests, range(109, 116), in_class_folders=True)
    first = site.collect(**choices)
    assert (len(first.training), len(first.held_out), len(first.held_out.labels)) == (110, 6, 6)
    (PHOTOS / "train/photo-0000.png").rename(tests / "red/photo-0000.png")
    (tests / "red/photo-0111.png").rename(PHOTOS / "train/photo-0111.png")
    assert site.collect(**choices).held_out.ids == first.held_out.ids


def test_a_drawn_test_photo_stays_one_when_it_is_sorted_or_edited(site: Site) -> None:
    write_photos(PHOTOS, range(100))
    first = site.collect().held_out
    sorted_file, edited_file, *_ = first.files
    (PHOTOS / "red").mkdir()
    (PHOTOS / sorted_file).rename(PHOTOS / "red" / sorted_file)
    Image.fromarray(photo(500)).save(PHOTOS / edited_file)
    write_photos(PHOTOS, range(100, 220))
    later = site.collect().held_out
    assert {Path(file).name for file in later.files} == set(first.files)
    assert labels_by_file(later) == {f"red/{sorted_file}": "red"}
    assert later.once_loose == set(range(len(first)))


def test_a_held_out_photo_that_came_with_its_label_never_counts_as_loose(site: Site) -> None:
    write_photos(PHOTOS / "red", range(20))
    assert site.collect().held_out.labels
    (PHOTOS / "red").rename(PHOTOS / "unsorted")
    later = site.collect().held_out
    assert (len(later), later.labels, later.once_loose) == (4, {}, set())


@pytest.mark.parametrize(("data", "count"), [("photos", 12), ("photos/export.csv", 5)])
def test_a_labelling_tools_table_gives_labels(
    site: Site, data: str, count: int, caplog: pytest.LogCaptureFixture
) -> None:
    write_photos(PHOTOS, range(12))
    (PHOTOS / "photo-0001.png").rename(PHOTOS / "my photo (1).png")
    rows = [
        ("/data/upload/3/8a7b6c5d-photo-0000.png", "Red"),
        ("/data/upload/3/00c0ffee-my_photo_1.png", "lime"),
        ("/data/local-files/?d=shop/photo%2D0002.png", "blue"),
        ("photo-0003.png", "lemon"),
        ("photo-0004.png", ""),
        ("gone.png", "red"),
    ]
    write_table(PHOTOS / "export.csv", rows, TOOL_HEADER.title())
    (PHOTOS / "predictions.csv").write_text("file,class,probability\nphoto-0005.png,red,0.9\nphoto-0006.png,red,0.8\n")
    training = site.collect(Path(data)).training
    assert len(training) == count
    assert labels_by_file(training) == {"photo-0000.png": "red", "my photo (1).png": "lime", "photo-0002.png": "blue"}
    assert "1 photo whose labels name none of the run's classes: lemon" in caplog.text
    assert "change its cells in the table" in caplog.text
    assert "gone.png (there is no such file" in caplog.text


def test_a_table_names_its_column_by_map_and_its_persons_stay_together(site: Site) -> None:
    write_photos(PHOTOS, range(60))
    lines = [f"photo-{number:04}.png,P{number // 3},{class_of(number)},left" for number in range(60)]
    (PHOTOS / "list.csv").write_text("\n".join(["file,patient_id,finding,label", *lines]))
    collection = site.collect(mapping=("finding=label",))
    assert (len(collection.training.labels), len(collection.held_out.labels)) == (48, 12)
    assert collection.training.persons.total(48) == 16


def test_an_archive_and_deep_images_can_be_read(site: Site) -> None:
    PHOTOS.mkdir()
    for value in (900, 4000):
        Image.fromarray(np.full((12, 12), value, np.uint16)).save(PHOTOS / f"{value}.png")
    collector = site.collector(Path(shutil.make_archive("scans", "zip", PHOTOS)))
    assert len(collector.collect().training) == 2
    assert '"white":4095' in Path("own-grey-range.json").read_text()


def test_other_data_are_a_problem_but_a_folder_that_vanishes_is_none(site: Site) -> None:
    Path("rows.csv").write_text("age,ill\n" + "".join(f"{age},{age % 2}\n" for age in range(40)))
    with pytest.raises(SiteProblemError, match=r"needs files of photos, and rows\.csv has other data"):
        site.collect(Path("rows.csv"))
    PHOTOS.mkdir()
    collector = site.collector()
    assert collector.collect().training.features.shape[0] == 0
    write_photos(PHOTOS, range(3))
    filled = collector.collect()
    shutil.rmtree(PHOTOS)
    assert collector.collect() is filled


def test_a_grouped_photo_is_no_test_photo_even_if_the_record_is_lost(site: Site) -> None:
    write_photos(PHOTOS, range(30))
    grouped = site.collect().training.ids
    sketch = sketch_of(Image.fromarray(photo(0)))
    write_groups(Path(GROUPS_FILE), [KeptGroup(dict.fromkeys(grouped, sketch), size=30, means={})])
    RECORD.unlink()
    write_photos(PHOTOS, range(30, 110))
    assert len(site.collect().held_out) == 0


def test_the_sites_own_files_among_the_photos_are_ignored(site: Site, caplog: pytest.LogCaptureFixture) -> None:
    write_photos(Path(), range(3))
    collector = site.collector(Path())
    first = collector.collect()
    Path("site.log").write_text("a line")
    assert collector.collect() is first
    assert "skipped" not in caplog.text


def test_a_record_of_format_1_keeps_its_sides_and_features(site: Site) -> None:
    write_photos(PHOTOS / "red", range(20))
    first = site.collect().held_out
    with closing(sqlite3.connect(RECORD)) as database:
        database.executescript("ALTER TABLE sides DROP COLUMN was_loose; PRAGMA user_version = 1")
    later = site.collect().held_out
    assert (later.ids, later.labels, site.work) == (first.ids, first.labels, {})
    assert later.once_loose == set(range(4))
    write_photos(PHOTOS / "red", range(20, 40))
    grown = site.collect().held_out
    assert len(grown) == 8
    assert {grown.ids[index] for index in grown.once_loose} == set(first.ids)


def test_a_later_or_damaged_record_is_refused(site: Site) -> None:
    write_photos(PHOTOS, range(3))
    site.collect()
    with closing(sqlite3.connect(RECORD)) as database:
        database.execute("PRAGMA user_version = 99")
    with pytest.raises(LaterFormatError):
        site.collect()
    RECORD.write_bytes(b"no database" * 100)
    with pytest.raises(SiteProblemError, match=r"cannot use .*photos\.sqlite"):
        site.collect()
