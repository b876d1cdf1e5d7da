"""An export replaces only files that earlier exports of the same run wrote."""

from __future__ import annotations

import shlex
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest

from fedbus.bus.process.outputs import OutputTakenError
from fedbus.bus.recording.files import RecordingContent
from tests.support.exporting import export, foreign, view_of

DAY = timedelta(days=1)


def content(folder: Path) -> dict[str, bytes]:
    return {str(path.relative_to(folder)): path.read_bytes() for path in folder.rglob("*") if path.is_file()}


@pytest.mark.parametrize("text", ["when,what\n", "round,model_sha256\n", "no table at all\0\xff"])
@pytest.mark.parametrize("name", ["rounds", "users", "clients"])
@pytest.mark.parametrize("target", ["csv", "parquet"])
def test_a_file_that_no_export_wrote_is_not_overwritten(
    target: str, name: str, text: str, recorded_run: RecordingContent, tmp_path: Path
) -> None:
    file = tmp_path / "shop" / f"{name}.{target}"
    file.parent.mkdir()
    file.write_text(text, encoding="latin-1")
    before = content(tmp_path)
    with pytest.raises(OutputTakenError, match=str(file)):
        export(target, view_of(recorded_run, "shop"), tmp_path)
    assert content(tmp_path) == before


@pytest.mark.parametrize("target", ["csv", "parquet"])
def test_tables_of_an_earlier_run_of_the_same_name_are_replaced(
    target: str, recorded_run: RecordingContent, tmp_path: Path
) -> None:
    for shift in (timedelta(), DAY):
        export(target, view_of(recorded_run, "shop", shift), tmp_path)
    replaced = content(tmp_path)
    export(target, view_of(recorded_run, "shop", DAY), tmp_path / "new")
    assert content(tmp_path / "new") == replaced


@foreign
@pytest.mark.parametrize("other", ["run", "program", "text"])
def test_tensorboard_mixes_no_other_event_file_into_a_run(
    other: str, recorded_run: RecordingContent, tmp_path: Path
) -> None:
    writers = pytest.importorskip("tensorboard.summary.writer.event_file_writer")
    export("tensorboard", view_of(recorded_run, "shop", DAY if other == "run" else timedelta()), tmp_path)
    if other == "program":
        writers.EventFileWriter(str(tmp_path / "shop"), filename_suffix=".mine").close()
    if other == "text":
        (tmp_path / "shop" / "events.out.tfevents.text").write_text("notes")
    before = content(tmp_path)
    with pytest.raises(OutputTakenError, match="TensorBoard would mix"):
        export("tensorboard", view_of(recorded_run, "shop"), tmp_path)
    assert content(tmp_path) == before


@foreign
@pytest.mark.parametrize("kept_bytes", [0, 30, 200, -1])
def test_tensorboard_replaces_the_file_of_an_interrupted_export(
    kept_bytes: int, recorded_run: RecordingContent, tmp_path: Path
) -> None:
    pytest.importorskip("tensorboard")
    export("tensorboard", view_of(recorded_run, "shop"), tmp_path)
    (file,) = (tmp_path / "shop").iterdir()
    whole = file.read_bytes()
    file.write_bytes(whole[:kept_bytes])
    export("tensorboard", view_of(recorded_run, "shop"), tmp_path)
    assert [len(written) for written in content(tmp_path).values()] == [len(whole)]


@pytest.mark.large
@foreign
def test_wandb_keeps_folders_of_other_runs_and_of_the_user(
    wandb: Any, recorded_run: RecordingContent, tmp_path: Path
) -> None:
    export("wandb", view_of(recorded_run, "pet-shop"), tmp_path)
    export("wandb", view_of(recorded_run, "shop", DAY), tmp_path)
    wandb.init(project="mine", id="shop", dir=str(tmp_path), config={"data": "photos"}).finish()
    others = set((tmp_path / "wandb").glob("offline-run-*"))
    assert len(others) == 3
    for _ in range(2):
        exporter = export("wandb", view_of(recorded_run, "shop"), tmp_path)
        (written,) = set((tmp_path / "wandb").glob("offline-run-*")) - others
        assert Path(shlex.split(exporter.hint)[-1]).resolve() == written.resolve()
