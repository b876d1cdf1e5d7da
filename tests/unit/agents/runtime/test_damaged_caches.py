"""A damaged cache is made again, with one line that says so."""

from __future__ import annotations

import hashlib
import sqlite3
from contextlib import closing
from pathlib import Path

import onnx
import pytest

from fedbus.agents.client.objects import ClientObjects, object_path
from fedbus.agents.labeller.int8_cache import int8_graph
from fedbus.agents.runtime import cache_checks
from fedbus.agents.runtime.address import Address
from fedbus.agents.runtime.cache_checks import NOTED_BYTES, has_digest, written_once
from fedbus.agents.runtime.feature_store import SharedFeatures
from fedbus.agents.runtime.machine import cache_folder
from fedbus.bus.errors import MalformedRecordingError
from fedbus.data.dataset import load_dataset
from fedbus.data.image_format import ImageFormat, Resizing
from fedbus.data.images.writing import Target, prepare
from fedbus.data.preparing.class_folders import folder_sources
from fedbus.experiments.scores.user_scores import read_users, users_file
from tests.support.builders import ref_of
from tests.support.damage import DAMAGES, damage
from tests.unit.data.test_named_images import images

each_damage = pytest.mark.parametrize("kind", DAMAGES)


@pytest.fixture(autouse=True)
def own_cache(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))


def assert_reported_once(caplog: pytest.LogCaptureFixture, path: Path) -> None:
    assert [(record.name, record.args) for record in caplog.records] == [(cache_checks.__name__, (path,))]


@each_damage
def test_features_are_never_wrong_and_are_stored_again(
    tmp_path: Path, kind: str, caplog: pytest.LogCaptureFixture
) -> None:
    path = tmp_path / "features.sqlite"
    values = {bytes([number]): bytes([number]) * 9000 for number in range(40)}

    def use(store: SharedFeatures) -> int:
        """Return the number of results that had to be computed."""
        missing = 0
        for key, value in values.items():
            found = store.find(key)
            assert found in (None, value)
            if found is None:
                missing += 1
                store.keep(key, value)
        return missing

    assert use(SharedFeatures(path)) == len(values)
    damage(path, kind)
    assert use(SharedFeatures(path))
    use(SharedFeatures(path))
    assert not use(SharedFeatures(path))
    assert_reported_once(caplog, path)


def test_a_changed_byte_in_a_feature_is_noticed(tmp_path: Path) -> None:
    path = tmp_path / "features.sqlite"
    SharedFeatures(path).keep(b"key", b"the result")
    path.write_bytes(path.read_bytes().replace(b"the result", b"the rasult"))
    assert SharedFeatures(path).find(b"key") is None


def test_unnumbered_features_are_dropped_and_a_running_version_adds_none_without_checksum(tmp_path: Path) -> None:
    path = tmp_path / "features.sqlite"
    insert = "INSERT OR IGNORE INTO features (key, value) VALUES (?, ?)"
    with closing(sqlite3.connect(path, isolation_level=None)) as old:
        old.execute("CREATE TABLE features (number INTEGER PRIMARY KEY, key BLOB UNIQUE, value BLOB)")
        old.execute(insert, (b"before", b"result"))
        SharedFeatures(path).keep(b"new", b"result")
        old.execute(insert, (b"after", b"result"))
        assert old.execute("SELECT key FROM features").fetchall() == [(b"new",)]


def test_features_of_a_later_format_stay_untouched(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    path = tmp_path / "features.sqlite"
    with closing(sqlite3.connect(path)) as database:
        database.execute("PRAGMA user_version = 2")
    before = path.read_bytes()
    features = SharedFeatures(path)
    features.keep(b"key", b"result")
    assert (features.find(b"key"), path.read_bytes()) == (b"result", before)
    assert "has format 2" in caplog.text


@each_damage
def test_an_int8_model_is_converted_again(kind: str, caplog: pytest.LogCaptureFixture) -> None:
    model = onnx.ModelProto(doc_string="weights" * 100)
    path = cache_folder() / "models" / "small.onnx"
    graph = int8_graph("small", lambda: model)
    damage(path, kind)
    assert int8_graph("small", lambda: model) == graph
    damage(path.with_suffix(".sha256"), kind)
    assert int8_graph("small", lambda: model) == graph
    assert int8_graph("small", lambda: pytest.fail("converted again")) == graph
    assert_reported_once(caplog, path)


@each_damage
async def test_a_clients_object_is_written_again(tmp_path: Path, kind: str, caplog: pytest.LogCaptureFixture) -> None:
    content = b"weights" * 100
    ref = ref_of(content)
    # The gateway has pushed the object, so nothing connects.
    objects = ClientObjects(Address("http://gateway.invalid"), tmp_path)
    objects.keep(content)
    damage(await objects.path(ref), kind)
    assert (await objects.path(ref)).read_bytes() == content
    await objects.close()
    assert_reported_once(caplog, object_path(tmp_path, ref))


@each_damage
def test_a_folder_is_written_again(tmp_path: Path, kind: str, caplog: pytest.LogCaptureFixture) -> None:
    def write(scratch: Path) -> Path:
        (scratch / "files" / "cats").mkdir(parents=True)
        (scratch / "files" / "cats" / "1.jpg").write_bytes(b"a photo")
        return scratch / "files"

    folder = written_once(tmp_path / "photos", write)
    damage(folder / "cats" / "1.jpg", kind)
    assert (written_once(folder, write) / "cats" / "1.jpg").read_bytes() == b"a photo"
    written_once(folder, lambda scratch: pytest.fail("written again"))
    assert_reported_once(caplog, folder)


@each_damage
def test_prepared_photos_are_prepared_again(tmp_path: Path, kind: str, caplog: pytest.LogCaptureFixture) -> None:
    sources = folder_sources(images(tmp_path / "photos", "cat/1.png", "dog/2.png"))
    target = Target(ImageFormat(size=8, channels=3), Resizing())
    (part,) = prepare(sources, tmp_path / "users", target).parts
    damage(tmp_path / "users" / part.path, kind)
    prepare(sources, tmp_path / "users", target)
    assert [again.sha256 for again in load_dataset(tmp_path / "users").manifest.parts] == [part.sha256]
    assert [record.args for record in caplog.records] == [(tmp_path / "users",)]


@pytest.mark.parametrize("kind", DAMAGES[:3])
def test_damaged_scores_of_a_sweeps_users_are_noticed(tmp_path: Path, kind: str) -> None:
    recording = tmp_path / "run.jsonl.gz"
    users_file(recording).write_text("user,after\n0,0.123456789\n1,0.5\n")
    damage(users_file(recording), kind)
    with pytest.raises(MalformedRecordingError):
        read_users(recording)


def test_a_large_file_is_read_again_only_after_a_change_or_a_boot(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path = tmp_path / "weights"
    path.write_bytes(bytes(NOTED_BYTES))
    digest = hashlib.sha256(bytes(NOTED_BYTES)).hexdigest()
    assert has_digest(path, digest)
    with monkeypatch.context() as patch:
        patch.setattr(cache_checks, "sha256_of", lambda path: "read again")
        assert has_digest(path, digest)
        patch.setattr(cache_checks, "_boot_minute", lambda: 0)
        assert not has_digest(path, digest)
    damage(path, "garbage inside")
    assert not has_digest(path, digest)
