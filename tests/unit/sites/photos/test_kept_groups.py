"""A site's groups are in its folder before anything leaves, and labelled photos are sent as groups too."""

from __future__ import annotations

import json
import logging
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np
import pytest
from PIL import Image

import fedbus
from fedbus.agents.core.labels.teacher_file import teacher_bytes
from fedbus.agents.core.learning.class_sums import ClassSums, HeadShape
from fedbus.agents.core.learning.integer_sums import UNIT
from fedbus.agents.core.learning.task import NO_DELTA
from fedbus.agents.core.privacy.client_rules import ClientPolicy
from fedbus.agents.core.schemas.events import UserEvaluated, UserJoined
from fedbus.agents.labeller.classifiers import open_classifier
from fedbus.artifacts.manifest import load_manifest
from fedbus.bus.errors import FedbusError
from fedbus.bus.formats import LaterFormatError
from fedbus.class_sums.taught import TaughtSums
from fedbus.preparing.models.pretrained import build_pretrained
from fedbus.sites.approvals.audit_text import audit_lines
from fedbus.sites.approvals.study_request import SiteTerms, run_request
from fedbus.sites.learner import SiteProblemError, SiteRun, SiteSetup
from fedbus.sites.learners.head_learner import HeadLearner
from fedbus.sites.photos.kept_groups import GROUPS_FILE, kept_groups
from fedbus.sites.photos.learner import PhotoLearner
from fedbus.sites.records.audit import SENT_LOG
from tests.support.builders import ANY_REF
from tests.support.own_code import task
from tests.support.photo_sites import CLASSES, TEACHER_ACCURACY, is_rare, photo, write_photos, write_teacher
from tests.support.tiny_siglip import SIDE, WIDTH

USUAL = [number for number in range(400) if not is_rare(number)]
RED, LIME, BLUE = USUAL[0::3], USUAL[1::3], USUAL[2::3]
SHAPE = HeadShape(len(CLASSES), WIDTH)
FEATURES = np.random.default_rng(0).normal(size=(100, 8))


class Rehearsal:
    """Runs with a schema and true labels, at sites that have their folders below ``folder``."""

    def __init__(self, folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.folder = folder
        self.teacher = write_teacher(folder / "siglip")
        self.schema = folder / "schema.json"
        image = {"size": SIDE, "channels": 3}
        self.schema.write_text(json.dumps({"kind": "images", "image": image, "classes": CLASSES}))
        self.runs: dict[str, SiteRun] = {}
        self.sums: dict[str, ClassSums] = {}
        train = HeadLearner.train

        def watched(learner: HeadLearner, *arguments: Any) -> Any:
            trained = train(learner, *arguments)
            self.runs[learner._run.site] = learner._run
            self.sums[learner._run.site] = ClassSums.read(trained.sums / UNIT, SHAPE)
            return trained

        monkeypatch.setattr(HeadLearner, "train", watched)
        monkeypatch.setenv("XDG_CACHE_HOME", str(folder / "cache"))

    def run(self, **sites: Iterable[int]) -> list:
        data = {site: write_photos(self.folder / site, sites[site], in_class_folders=True) for site in sites}
        run = fedbus.simulate(sites=data, like=self.schema, model=self.teacher, strategy="class-sums")
        return [event.data for event in run.events()]


@pytest.fixture
def rehearsal(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Rehearsal:
    return Rehearsal(tmp_path, monkeypatch)


@pytest.fixture(scope="module")
def any_run(tmp_path_factory: pytest.TempPathFactory) -> SiteRun:
    with pytest.MonkeyPatch.context() as monkeypatch:
        rehearsal = Rehearsal(tmp_path_factory.mktemp("run"), monkeypatch)
        rehearsal.run(oslo=USUAL[:45])
    return rehearsal.runs["oslo"]


@pytest.fixture
def run(any_run: SiteRun, tmp_path: Path) -> SiteRun:
    return replace(any_run, site_folder=tmp_path)


def sent(run: SiteRun, numbers: Iterable[int], min_count: int = 10) -> set[bytes]:
    """Return the means of the groups of some photos."""
    chosen = [*numbers]
    ids = [*map(str, chosen)]
    weights = np.ones((len(ids), 1))
    groups = kept_groups(run, ids, FEATURES[chosen], weights, min_count, lambda at: Image.fromarray(photo(chosen[at])))
    return {group.mean.tobytes() for group in groups}


def test_a_later_call_sends_the_stored_means_and_logs_the_rest(run: SiteRun, tmp_path: Path, caplog) -> None:
    first = sent(run, range(30))
    written = (tmp_path / GROUPS_FILE).stat()
    with caplog.at_level(logging.INFO):
        assert sent(run, range(1, 37)) == first
    assert "has 29 photos in 3 groups" in caplog.text
    assert "wait until 10 different new photos can form a group (--min-count): 7" in caplog.text
    assert (tmp_path / GROUPS_FILE).stat().st_ino == written.st_ino
    assert [*audit_lines(tmp_path)][1:] == ["    30 photos in 3 groups so far"]


def test_a_run_with_other_classes_has_the_same_encoder(run: SiteRun) -> None:
    first = sent(run, range(10))
    manifest = run.manifest.model_copy(update={"model": run.manifest.model.model_copy(update={"classes": ("a", "b")})})
    assert sent(replace(run, manifest=manifest), range(9)) == first
    files = {role: file.model_copy(update={"sha256": 64 * "0"}) for role, file in manifest.files.items()}
    assert not sent(replace(run, manifest=manifest.model_copy(update={"files": files})), range(9))


def test_a_lost_old_or_damaged_record_stops_the_site(run: SiteRun, tmp_path: Path) -> None:
    record = tmp_path / GROUPS_FILE
    sent(run, range(10))
    old = record.read_bytes()
    both = sent(run, range(20))
    latest = record.read_bytes()
    flipped = latest[:3000] + bytes([latest[3000] ^ 1]) + latest[3001:]
    for content, message in {old: "has only 10", flipped: "cannot read", latest[:-99]: "cannot", b"": "cannot"}.items():
        record.write_bytes(content)
        with pytest.raises(SiteProblemError, match=message):
            sent(run, range(20))
    record.unlink()
    with pytest.raises(SiteProblemError, match=r"has put 20 photos into groups.*is missing"):
        sent(run, range(20))
    record.write_bytes(latest)
    assert sent(run, range(20)) == both


def test_sketches_of_another_size_are_refused(run: SiteRun, tmp_path: Path) -> None:
    record = tmp_path / GROUPS_FILE
    sent(run, range(20))
    with np.load(record) as stored:
        arrays = {**stored, "sketches": np.zeros((20, 256), np.float16)}
    np.savez(record, **arrays)
    with pytest.raises(SiteProblemError, match="cannot read"):
        sent(run, range(30))


def test_a_later_format_is_refused(run: SiteRun, tmp_path: Path) -> None:
    np.savez(tmp_path / GROUPS_FILE, format=2)
    with pytest.raises(LaterFormatError):
        sent(run, range(10))


def test_a_kill_before_the_note_loses_nothing(run: SiteRun, tmp_path: Path) -> None:
    first = sent(run, range(10))
    (tmp_path / SENT_LOG).write_text("")
    assert sent(run, range(1, 11)) == first
    (tmp_path / GROUPS_FILE).unlink()
    with pytest.raises(SiteProblemError, match="is missing"):
        sent(run, range(10))


def test_runs_at_the_same_time_share_their_groups(run: SiteRun) -> None:
    with ThreadPoolExecutor(4) as threads:
        means = [*threads.map(lambda first: sent(run, range(first, first + 40)), range(4))]
    assert len(set().union(*means)) == 4


def test_the_approval_says_what_groups_reveal(run: SiteRun) -> None:
    def screen(min_count: int) -> str:
        terms = SiteTerms("https://fl.example", SiteSetup(Path(), min_count=min_count), ClientPolicy())
        return " ".join(run_request(terms, run, "1").lines)

    assert "the mean of a group of at least 10 similar photos" in screen(10)
    assert "single photos' vectors and classes, because --min-count 1 forms no groups" in screen(1)


def test_a_rare_class_is_learned_and_scored(rehearsal: Rehearsal) -> None:
    events = rehearsal.run(oslo=[*RED[:70], *LIME[:70], *BLUE[:9]])
    sums = rehearsal.sums["oslo"]
    assert 0 < sums.counts[2] <= 9
    assert np.linalg.matrix_rank(sums.gram, tol=1e-6) <= sums.examples // 10
    *_, last = (event for event in events if isinstance(event, UserEvaluated))
    assert last.score.accuracy == 1


def test_a_site_with_few_photos_or_only_copies_sends_zeros(rehearsal: Rehearsal) -> None:
    (original,) = write_photos(rehearsal.folder / "lyon", [0], in_class_folders=True).glob("*/*")
    for number in range(1, 40):
        rounding = np.random.default_rng(number).integers(2, size=photo(0).shape, dtype=np.uint8)
        Image.fromarray(photo(0) ^ rounding).save(original.with_stem(f"copy-{number}"))
    events = rehearsal.run(oslo=USUAL[:30], bern=USUAL[100:109], lyon=[])
    assert {site: sums.values().any() for site, sums in rehearsal.sums.items()} == {"oslo": 1, "bern": 0, "lyon": 0}
    empty = {event.user for event in events if isinstance(event, UserJoined) and "no_full_class" in event.doubts}
    assert empty == {"bern", "lyon"}


def test_a_run_that_learns_nothing_fails(rehearsal: Rehearsal) -> None:
    with pytest.raises(FedbusError, match="groups of that many different photos"):
        rehearsal.run(oslo=USUAL[:9], bern=USUAL[9:18])


@pytest.fixture
def taught_run(any_run: SiteRun, rehearsal: Rehearsal, tmp_path: Path) -> SiteRun:
    """Return a run that both kinds of learners can open, because it has a schema and a teacher."""
    teacher = str(rehearsal.teacher)
    folder = build_pretrained(teacher, CLASSES, whole_photos=True)
    manifest = load_manifest(folder)
    (tmp_path / "teacher").write_bytes(teacher_bytes(open_classifier(teacher, CLASSES, 0.4).teacher))
    files = {file.ref: folder / file.path for file in manifest.files.values()} | {ANY_REF: tmp_path / "teacher"}
    dataset = any_run.dataset.model_copy(update={"teacher": ANY_REF})
    return SiteRun("oslo", any_run.started, dataset, manifest, tmp_path, files.__getitem__, site_folder=tmp_path)


def taught_sums(setup: SiteSetup, run: SiteRun) -> TaughtSums:
    trained = PhotoLearner(setup, run).train(NO_DELTA, task(sums=TaughtSums.size(SHAPE)))
    return TaughtSums.read(trained.sums, SHAPE)


def test_runs_with_and_without_a_teacher_share_their_groups(taught_run: SiteRun, tmp_path: Path) -> None:
    data = write_photos(tmp_path / "photos", range(40), in_class_folders=True)
    files = sorted(data.glob("*/*"))
    for number, file in enumerate(files):
        # The usual photos are noise of single pixels, which neither resizing nor the tiny thumbnails would keep.
        blocks = np.random.default_rng(number).integers(90, 170, size=(2, 2), dtype=np.uint8)
        Image.fromarray(blocks).resize((128, 96)).save(file)
    setup = SiteSetup(data, held_out=write_photos(tmp_path / "test", range(40, 46), in_class_folders=True))
    labelled = HeadLearner(setup, taught_run).train(NO_DELTA, task(sums=SHAPE.sums(with_gram=True)))
    for file in files[1::2]:
        with Image.open(file) as picture:
            picture.resize((96, 72)).save(file.with_suffix(".jpg"), quality=90)
        file.unlink()
    files[0].unlink()
    taught = taught_sums(setup, taught_run)
    assert taught.photos == 39
    grams = [ClassSums.read(labelled.sums / UNIT, SHAPE).gram, taught.sums.gram]
    assert np.linalg.matrix_rank(np.vstack(grams), tol=1e-6) == 4


def test_a_few_labels_overrule_the_teacher_in_groups_that_it_has_formed(taught_run: SiteRun, tmp_path: Path) -> None:
    setup = SiteSetup(tmp_path / "photos")
    write_photos(setup.data / "unlabelled", range(12, 72))
    guessed = taught_sums(setup, taught_run)
    write_photos(setup.data, range(12), in_class_folders=True)
    corrected = taught_sums(setup, taught_run)
    assert guessed.sums.examples < corrected.sums.examples / 4
    assert corrected.kept / corrected.sums.examples == pytest.approx(TEACHER_ACCURACY, abs=0.01)
