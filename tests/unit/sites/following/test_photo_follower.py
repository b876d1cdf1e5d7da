"""A site with photos stays ready while a run is open: during its pass, after a restart, and with files in the way."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest
from PIL import Image

from fedbus.agents.core.labels.teacher_file import teacher_bytes
from fedbus.agents.core.learning.class_sums import HeadShape
from fedbus.agents.core.privacy.client_rules import ProtectionRefusedError
from fedbus.agents.core.rounds.task_specs import learning_rate_of, round_spec
from fedbus.agents.core.schemas.events import RunFinished, TaskAssigned
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.schemas.run_dataset import RunDataset, UserShard
from fedbus.agents.labeller.classifiers import open_classifier
from fedbus.artifacts.manifest import TRAINABLE, load_manifest
from fedbus.bus.memory.log import EventLog
from fedbus.bus.schemas.values import Ref
from fedbus.class_sums.taught import TaughtSums
from fedbus.data.class_descriptions import DescribedClasses
from fedbus.preparing.models.pretrained import build_pretrained
from fedbus.sites.following import photo_follower
from fedbus.sites.learner import SiteSetup
from fedbus.sites.learners.opening import open_learner
from fedbus.sites.photos.review_page import list_file
from tests.conftest import wait_for
from tests.support.builders import RUN, START, config, ref_of, run_started
from tests.support.photo_sites import CLASSES, label_in_csv, photo, rows_of, write_photos
from tests.support.tiny_siglip import WIDTH
from tests.unit.sites.following.test_followed_run import Site, model_of
from tests.unit.sites.photos.test_collection import teacher

__all__ = ["teacher"]
SHAPE = HeadShape(len(CLASSES), WIDTH)


class PhotoSite(Site):
    """The site bern in a run with a teacher. The encoder downloads only while ``is_online`` is set."""

    def __init__(self, folder: Path, teacher: str) -> None:
        super().__init__(folder)
        self._log = EventLog(lambda: START)
        self.data.changes = 0
        self.is_online = asyncio.Event()
        self.is_online.set()
        self.context = replace(self.context, setup=SiteSetup(folder / "photos"), open_learner=open_learner)
        artifacts = build_pretrained(teacher, DescribedClasses(CLASSES, {}), report=print, whole_photos=True)
        manifest = load_manifest(artifacts)
        files = {role: self._stored((artifacts / file.path).read_bytes()) for role, file in manifest.files.items()}
        self._encoders = {ref.sha256 for role, ref in files.items() if "prefix" in role}
        captions = self._stored(teacher_bytes(open_classifier(teacher, CLASSES, 0).teacher))
        users = [UserShard(user="bern", shard=None)]
        dataset = RunDataset(classes=CLASSES, users=users, held_out=None, teacher=captions)
        settings = {"sites": ["bern"], "strategy": "class-sums", "labelling": {"provider": "model", "model": teacher}}
        started = run_started(RunConfig.model_validate(config(rounds=9, users=1).model_dump() | settings))
        documents = {"dataset": dataset, "artifacts": manifest}
        refs = {name: self._stored(document.model_dump_json().encode()) for name, document in documents.items()}
        self._started = started.model_copy(update={**refs, "base_model": files[TRAINABLE]})
        self.publish(self._started)
        self.context.book.set_asking(False)

    def _stored(self, content: bytes) -> Ref:
        (self.context.folder / ref_of(content).sha256).write_bytes(content)
        return ref_of(content)

    async def path(self, ref: Ref) -> Path:
        if ref.sha256 in self._encoders:
            await self.is_online.wait()
        return await super().path(ref)

    async def request_round(self, run: str, check: Callable[[], None]) -> None:
        """Start none, because each test assigns its own tasks."""

    def assign(self, number: int) -> TaskAssigned:
        started = self._started
        spec = round_spec(started, number, started.base_model, learning_rate_of(started.config, number))
        stored = self._stored(spec.model_copy(update={"sums": TaughtSums.size(SHAPE)}).model_dump_json().encode())
        self.publish(task := TaskAssigned(run=RUN, round=number, user="bern", labels=(), spec=stored, seed=1))
        return task

    async def sums_for(self, task: TaskAssigned) -> TaughtSums:
        upload = await self.run.train(task, lambda: None)
        return TaughtSums.read(np.frombuffer(upload.data, "<i8"), SHAPE)

    def publish_model(self, number: int) -> None:
        weights = np.full(SHAPE.classes * (WIDTH + 1), number, "<f4")
        self.publish(model_of(number).model_copy(update={"model": self._stored(weights.tobytes())}))


@pytest.fixture
def bern(tmp_path: Path, teacher: str, caplog: pytest.LogCaptureFixture) -> PhotoSite:
    caplog.set_level(logging.INFO)
    write_photos(tmp_path / "photos", range(24))
    return PhotoSite(tmp_path, teacher)


def logged(caplog: pytest.LogCaptureFixture, text: str) -> Callable[[], bool]:
    return lambda: text in caplog.text


async def test_a_task_does_not_wait_for_a_long_pass(bern: PhotoSite, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(photo_follower, "TASK_WAITS_S", 0.01)
    bern.is_online.clear()
    task = bern.assign(1)
    async with bern.following():
        await bern.has_sent("joined")
        with pytest.raises(ProtectionRefusedError, match="still reading its photos"):
            await bern.sums_for(task)
        assert not bern.run.takes_part
        bern.is_online.set()
        await wait_for(lambda: bern.run.takes_part)
        assert (await bern.sums_for(task)).photos == 24


async def test_a_repeated_task_gets_no_newer_labels_even_after_a_restart(bern: PhotoSite, tmp_path: Path) -> None:
    task = bern.assign(1)
    async with bern.following():
        first = await bern.sums_for(task)
    label_in_csv(tmp_path, range(6, 12))
    async with bern.following():
        assert (await bern.sums_for(task)).integers().tolist() == first.integers().tolist()
        assert (first.unconfirmed, (await bern.sums_for(bern.assign(2))).unconfirmed) == ((0, 1, 2), ())


async def test_a_late_site_scores_and_saves_only_the_newest_model(
    bern: PhotoSite, caplog: pytest.LogCaptureFixture
) -> None:
    for number in (1, 2, 3):
        bern.publish_model(number)
    async with bern.following():
        await wait_for(logged(caplog, "the model of round 3 is in"))
        await bern.has_sent("joined", 0, 1, 2, 3)
    assert caplog.text.count("at this site") == caplog.text.count("the model of round") == 1


async def test_an_edited_model_stays_and_the_site_goes_on(
    bern: PhotoSite, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    readme = tmp_path / RUN / "model/README.md"
    async with bern.following() as followed:
        bern.publish_model(1)
        await wait_for(logged(caplog, "the model of round 1 is in"))
        readme.write_text("my notes")
        bern.publish_model(2)
        await wait_for(logged(caplog, "the model of round 2 was not saved"))
        assert (await bern.sums_for(bern.assign(3))).photos == 24
        assert readme.read_text() == "my notes"
        readme.unlink()
        bern.publish(RunFinished(run=RUN, status="cancelled", rounds=2))
        await followed
    assert "after round 2" in readme.read_text()
    assert not bern.has_work_folder


async def test_labels_of_test_photos_give_the_accuracy_without_a_message(
    bern: PhotoSite, tmp_path: Path, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(photo_follower, "LABELS_SETTLE_S", 0.0)
    write_photos(tmp_path / "photos", range(24, 120))
    async with bern.following():
        bern.publish_model(1)
        await wait_for(logged(caplog, "the model of round 1 is in"))
        tests = [row["file"] for row in rows_of(list_file(tmp_path)) if not row["probability"]]
        label_in_csv(tmp_path, [int(file[6:10]) for file in tests])
        accuracy = f"accuracy on {len(tests)} test photos"
        await wait_for(lambda: accuracy in (tmp_path / RUN / "model/README.md").read_text())
    assert f"round 1 at this site: {accuracy}" in caplog.text
    assert bern.sent == ["joined", 0, 1]


async def test_added_photos_that_fill_no_group_do_not_end_the_run_for_the_site(
    bern: PhotoSite, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    photos = tmp_path / "photos"
    for file in sorted(photos.iterdir())[8:]:
        file.unlink()
    task = bern.assign(1)
    async with bern.following():
        with pytest.raises(ProtectionRefusedError, match="too few photos"):
            await bern.sums_for(task)
        for number in range(4):
            near_copy = photo(number).copy()
            near_copy[0, 0] ^= 1
            Image.fromarray(near_copy).save(photos / f"copy-{number}.png")
        bern.data.changes += 1
        await wait_for(lambda: "from its 12 training photos" in caplog.text or bern.run.takes_part)
        assert not bern.run.takes_part
        write_photos(photos, range(8, 12))
        bern.data.changes += 1
        await wait_for(lambda: bern.run.takes_part)
        assert (await bern.sums_for(task)).photos == 16


async def test_a_round_waits_for_a_small_site_that_reads_new_photos(
    bern: PhotoSite, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    for file in sorted((tmp_path / "photos").iterdir())[7:]:
        file.unlink()
    async with bern.following():
        await bern.has_sent("joined", "few_photos")
        write_photos(tmp_path / "photos", [7])
        bern.data.changes += 1
        await bern.has_sent("joined", "few_photos", "joined", "few_photos")
        write_photos(tmp_path / "photos", range(8, 24))
        bern.data.changes += 1
        await wait_for(lambda: bern.run.takes_part)
    assert bern.sent == ["joined", "few_photos", "joined", "few_photos", "joined"]
    assert caplog.text.count("has enough photos now") == 1


async def test_the_log_says_where_labels_come_from_and_how_to_keep_those_of_a_renamed_class(
    bern: PhotoSite, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    write_photos(tmp_path / "photos", range(24, 27), in_class_folders=True)
    write_photos(tmp_path / "photos/test", range(27, 33), in_class_folders=True)
    write_photos(tmp_path / "photos/crimson", [33])
    async with bern.following():
        await bern.sums_for(bern.assign(1))
        label_in_csv(tmp_path, range(4))
        await bern.sums_for(bern.assign(2))
    assert "has 34 photos: 28 for training and 6 test photos" in caplog.text
    assert "Your folders or tables label 3 training photos and 6 test photos" in caplog.text
    assert "7 labels from you: 3 from folders or tables, and 4 from the review" in caplog.text
    assert "crimson. If a class has a new name, rename its folders" in caplog.text
