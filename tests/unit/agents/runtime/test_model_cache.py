"""A pretrained model is built once, and a build that does not end leaves nothing in the way."""

from __future__ import annotations

import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from fedbus.agents.runtime.model_cache import (
    Built,
    Request,
    build_siglip,
    cached_artifacts,
    earlier_build,
    folder_of,
    siglip_artifacts,
)
from fedbus.artifacts.building.folder import staging, write_manifest
from fedbus.artifacts.errors import ExportError
from fedbus.artifacts.manifest import load_manifest
from fedbus.preparing.models.pretrained import build_pretrained
from tests.support.damage import DAMAGES, damage
from tests.support.tiny_siglip import write_siglip

WITHIN_S = 60


@pytest.fixture
def wanted(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Request:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    return Request(str(write_siglip(tmp_path / "siglip")), ("red", "lime", "blue"), {})


def ignore(line: str) -> None:
    pass


def test_a_second_build_waits_for_the_first_and_shares_its_encoder(wanted: Request) -> None:
    has_begun, is_awaited = threading.Event(), threading.Event()

    def build(folder: Path) -> Built:
        has_begun.set()
        assert is_awaited.wait(WITHIN_S)
        return build_siglip(wanted.model, folder, ignore)

    with ThreadPoolExecutor() as pool:
        first = pool.submit(cached_artifacts, wanted, build, ignore)
        assert has_begun.wait(WITHIN_S)
        second = siglip_artifacts(wanted.model, lambda line: is_awaited.set())
    assert load_manifest(first.result()).model.classes == wanted.classes
    assert (second / "prefix.onnx").samefile(first.result() / "prefix.onnx")


def test_an_interrupted_or_killed_build_leaves_no_files(wanted: Request) -> None:
    def interrupted(folder: Path) -> Built:
        # A build with torch also stages its files.
        with staging(folder) as inner:
            write_manifest(inner, build_siglip(wanted.model, inner, ignore).manifest)
        staged.append(folder)
        raise KeyboardInterrupt

    staged: list[Path] = []
    with pytest.raises(KeyboardInterrupt):
        cached_artifacts(wanted, interrupted, ignore)
    assert not folder_of(wanted).exists()

    # A killed process cannot clean up.
    staged[0].mkdir(parents=True)
    (staged[0] / "prefix.onnx").write_bytes(b"half")
    folder = cached_artifacts(wanted, lambda staged: build_siglip(wanted.model, staged, ignore), ignore)
    assert not staged[0].exists()
    assert earlier_build(wanted.model) == (folder, load_manifest(folder))


@pytest.mark.parametrize("name", ["prefix.onnx", "step.onnx"])
def test_a_build_that_has_lost_a_file_is_repeated(wanted: Request, name: str) -> None:
    folder = siglip_artifacts(wanted.model)
    expected = load_manifest(folder)
    (folder / name).unlink()
    assert load_manifest(siglip_artifacts(wanted.model)) == expected
    (folder / name).write_bytes(b"half")
    assert load_manifest(siglip_artifacts(wanted.model)) == expected


def test_a_cache_that_cannot_be_written_names_its_variable(wanted: Request, tmp_path: Path) -> None:
    (tmp_path / "cache").touch()
    with pytest.raises(ExportError) as raised:
        siglip_artifacts(wanted.model)
    assert "XDG_CACHE_HOME" in raised.value.hint


@pytest.mark.parametrize("name", ["prefix.onnx", "trainable.f32", "manifest.json"])
def test_a_damaged_build_is_repeated_with_one_line(
    wanted: Request, name: str, caplog: pytest.LogCaptureFixture
) -> None:
    def build() -> Path:
        return build_pretrained(wanted.model, wanted.classes)

    # These two builds share their frozen layers.
    siglip_artifacts(wanted.model)
    expected = load_manifest(build())
    for kind in DAMAGES:
        caplog.clear()
        damage(build() / name, kind)
        assert load_manifest(build()) == expected
        load_manifest(siglip_artifacts(wanted.model))
        assert [record.args for record in caplog.records] == [(build(),)]
