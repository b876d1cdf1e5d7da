"""A tab and a Python site do the same with the same photos and labels."""

from __future__ import annotations

import io
import shutil
from pathlib import Path

import numpy as np
import pytest
from PIL import Image

from fedbus.agents.core.labels.teacher_file import teacher_bytes
from fedbus.agents.core.privacy.client_rules import ClientPolicy
from fedbus.agents.core.schemas.events import UserEvaluated
from fedbus.labels.kept_adviser import adviser_of
from fedbus.labels.label_list import LabelList
from fedbus.sites.approvals.study_request import SiteTerms, run_request
from fedbus.sites.learner import LocalTask, SiteRun, SiteSetup
from fedbus.sites.photos.collection import Collector
from fedbus.sites.photos.kept_groups import GROUPS_FILE, sketch_of
from fedbus.sites.photos.learner import PhotoLearner
from fedbus.sites.photos.record import opened_record
from fedbus.sites.photos.review_page import list_file
from tests.support.builders import ref_of
from tests.support.photo_sites import class_of, write_photos
from tests.support.tab_calls import COORDINATOR, SITE, START_ID, Tab, TaughtRun


def site_run(run: TaughtRun, folder: Path) -> SiteRun:
    (folder / "teacher").write_bytes(teacher_bytes(run.teacher))
    files = {file.ref: run.artifacts / file.path for file in run.manifest.files.values()}
    files[run.dataset.teacher] = folder / "teacher"
    return SiteRun(SITE, run.started, run.dataset, run.manifest, folder, files.__getitem__, site_folder=folder)


class Twins:
    """A Python site, and a tab that gets its features. The tab's owner has chosen the site's folder of photos."""

    def __init__(self, run: TaughtRun, folder: Path) -> None:
        self._run = run
        self._folder = folder
        self._setup = SiteSetup(folder / "shop")
        self._learner = PhotoLearner(self._setup, site_run(run, folder))
        self._collector = Collector(self._setup, site_run(run, folder))
        self._list = LabelList(list_file(folder))
        with opened_record(folder) as record:
            self.tab = Tab(run, record.secret())

    def take_photos(self) -> None:
        self._learner.refresh()
        collection = self._collector.collect()
        ids = {}
        for side in (collection.training, collection.held_out):
            sketches = [sketch_of(Image.open(io.BytesIO(collection.thumbnail(photo)))) for photo in side.ids]
            self.tab.add(side.ids, side.features, np.array(sketches, np.uint8))
            ids |= {Path(file).name: photo for file, photo in zip(side.files, side.ids, strict=True)}
        paths = self._setup.data.rglob("*.png")
        self.tab.arrange([(path.relative_to(self._folder).as_posix(), ids[path.name]) for path in paths])

    def label(self, kind: str, count: int) -> None:
        """Give the first training photos or test photos of the review their true classes."""
        review = self.tab.review()
        order = review["advice"]["order"] if kind == "photos" else range(len(review["tests"]))
        with self._list.opened() as store, store.locked():
            for photo in (review[kind][index] for index in order[:count]):
                store.correct(photo["id"], class_of(photo["file"]))
                self.tab.label(photo["id"], class_of(photo["file"]))

    def assert_equal(self) -> None:
        with self._list.opened() as store:
            adviser = adviser_of(store)
            expected = adviser.review(store.corrections(), adviser.advice(store.corrections())).model_dump(mode="json")
        review = self.tab.review()
        for photo in (*expected["photos"], *expected["tests"]):
            photo["file"] = f"shop/{photo['file']}"
        expected["advice"]["listing"] = review["advice"]["listing"]
        assert review == expected

        trained = self._learner.train(np.empty(0, np.float32), LocalTask(self._run.spec(), 1, lambda: None))
        examples, sums = self.tab.sums()
        assert examples == trained.examples
        assert np.array_equal(sums, trained.sums)
        assert self.tab.groups == (self._folder / GROUPS_FILE).read_bytes()

        model = self._run.model()
        (self._folder / "model").write_bytes(model)
        event = UserEvaluated(run=self._run.started.run, round=1, user=SITE, model=ref_of(model).sha256)
        scores = self._learner.scores(self._learner.read(self._folder / "model"))
        assert self.tab.scores(model)["message"] == scores.message(event, self._setup).model_dump_json()


def test_loose_photos_give_the_same_order_groups_sums_and_scores_while_labels_and_photos_come(
    run: TaughtRun, tmp_path: Path
) -> None:
    write_photos(tmp_path / "shop", range(110))
    twins = Twins(run, tmp_path)
    twins.take_photos()
    twins.label("photos", 8)
    twins.assert_equal()
    write_photos(tmp_path / "shop" / "may", range(200, 225))
    twins.take_photos()
    twins.label("photos", 4)
    twins.label("tests", 12)
    twins.assert_equal()
    assert (twins.tab.outlook()["photos"], twins.tab.outlook()["labels"]) == (115, 12)
    assert twins.tab.scores(run.model())["lines"][0].startswith("Of 12 test photos, the shared model gets")


@pytest.mark.parametrize("has_tests", [False, True])
def test_folders_give_the_same_labels_and_sides(run: TaughtRun, tmp_path: Path, has_tests: bool) -> None:
    shop = write_photos(tmp_path / "shop", range(48), in_class_folders=True)
    write_photos(shop / "unsorted", range(48, 54))
    shutil.copy(shop / "red" / "photo-0000.png", shop / "blue")
    if has_tests:
        write_photos(shop / "test", range(60, 72), in_class_folders=True)
    twins = Twins(run, tmp_path)
    twins.take_photos()
    twins.assert_equal()
    held_out = [side["file"] for side in twins.tab.sides.values() if side["is_held_out"]]
    assert [file.startswith("shop/test/") for file in held_out] == ([True] * 12 if has_tests else [False] * 9)


def test_the_photos_of_a_person_go_into_different_groups(run: TaughtRun, tmp_path: Path) -> None:
    for person in range(12):
        write_photos(tmp_path / "shop" / f"patient{person}", range(2 * person, 2 * person + 2))
    twins = Twins(run, tmp_path)
    twins.take_photos()
    twins.assert_equal()
    with np.load(io.BytesIO(twins.tab.groups)) as groups:
        assert groups["sizes"].tolist() == [12, 12]


def test_the_terms_differ_only_in_the_option_and_in_whose_code_runs(run: TaughtRun, tmp_path: Path) -> None:
    terms = SiteTerms(COORDINATOR, SiteSetup(tmp_path), ClientPolicy())
    lines = run_request(terms, site_run(run, tmp_path), START_ID).lines
    of_python = dict(line.split(": ", 1) for line in lines)
    in_tab = Tab(run).study["lines"]
    of_tab = dict(line.split(": ", 1) for line in in_tab)
    assert of_python["model"].startswith(f"{of_tab['model']}; ")
    assert "runs no code" not in " ".join(in_tab)
    assert of_tab["code"].startswith("the coordinator serves this page")
    shared = [line for line in in_tab if not line.startswith(("words:", "model:", "code:"))]
    assert shared == [line.replace(" (--min-count)", "") for line in lines if not line.startswith("model:")]
