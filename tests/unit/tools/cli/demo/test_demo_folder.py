"""A demo deletes only its own files, and says when it replaces the results of another one."""

from __future__ import annotations

import json
import os
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import pytest

from fedbus.bus.process.outputs import OutputTakenError
from fedbus.tools.cli.demo.demo_folder import (
    LOG_FOLDER,
    STATE_FOLDER,
    demo_folder,
    keep_or_restart,
    remove_earlier_logs,
)
from fedbus.tools.run_control.run_lookup import RECORDING
from fedbus.tools.run_control.run_sources import RunSources, TrueLabel
from tests.support.folders import content_of, names_in


def test_only_the_second_demo_in_a_folder_warns(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    for warns in (False, True):
        with demo_folder(tmp_path, {}):
            assert ("results of an earlier run" in "".join(capsys.readouterr())) == warns
            (tmp_path / RECORDING).touch()


def test_an_interrupted_run_starts_again_if_its_labels_or_examples_have_changed(tmp_path: Path) -> None:
    record = tmp_path / STATE_FOLDER / "command.json"
    broker = tmp_path / STATE_FOLDER / "nats"
    no_process = 2**31 - 1
    plain = RunSources()
    labelled = replace(plain, true_labels=(TrueLabel(0, 1, is_reviewed=True),))
    swapped = replace(labelled, users=plain.evaluated_on)
    for sources, continues in (plain, False), (plain, True), (labelled, False), (labelled, True), (swapped, False):
        with suppress(KeyboardInterrupt), demo_folder(tmp_path, {}) as demo:
            assert keep_or_restart(demo, sources) == broker.exists() == continues
            broker.mkdir(exist_ok=True)
            raise KeyboardInterrupt
        record.write_text(json.dumps(json.loads(record.read_text()) | {"process": no_process}))


def test_only_the_logs_of_an_earlier_demo_are_removed(tmp_path: Path) -> None:
    remove_earlier_logs(tmp_path)
    logs = tmp_path / LOG_FOLDER
    with demo_folder(tmp_path, {}):
        logs.mkdir()
        for name in ("gateway.log", "gateway.log.1", "browser-1.log", "native-12.log", "helper-own.log", "mine.log"):
            (logs / name).write_text("a line")
    with demo_folder(tmp_path, {}):
        remove_earlier_logs(tmp_path)
    assert names_in(logs) == ["mine.log"]


@pytest.mark.parametrize(
    "name",
    [
        "state/notes.txt",
        "state/nats/jetstream/store",
        "state/command.json",
        "state",
        "logs/gateway.log",
        "logs",
        "README.md",
        "schema.json",
        "newest/inference.onnx",
        "data/given-model/weights.safetensors",
    ],
)
def test_a_foreign_file_stops_a_demo_before_it_changes_anything(tmp_path: Path, name: str) -> None:
    (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
    (tmp_path / name).write_text("mine")
    before = sorted(tmp_path.rglob("*"))
    with pytest.raises(OutputTakenError, match=str(tmp_path / name.partition("/")[0])), demo_folder(tmp_path, {}):
        pytest.fail("the demo has begun")
    assert sorted(tmp_path.rglob("*")) == before
    assert content_of(tmp_path) == {name: b"mine"}


def test_a_demo_leaves_the_folder_of_one_that_is_running(tmp_path: Path) -> None:
    command = tmp_path / STATE_FOLDER / "command.json"
    command.parent.mkdir()
    command.write_text(json.dumps({"run": "first", "options": {}, "process": os.getppid()}))
    with pytest.raises(OutputTakenError, match="in use by the demo first"), demo_folder(tmp_path, {}):
        pytest.fail("the demo has begun")
    assert command.exists()


def test_a_file_that_was_added_to_the_state_of_a_demo_stays(tmp_path: Path) -> None:
    state = tmp_path / STATE_FOLDER
    with demo_folder(tmp_path, {}):
        (state / "nats").mkdir()
        (state / "notes.txt").write_text("mine")
    assert names_in(state) == ["notes.txt"]


@pytest.mark.parametrize("ending", [KeyboardInterrupt(), OutputTakenError("a file has appeared")])
def test_an_unfinished_demo_keeps_its_state_until_another_one_takes_the_folder(
    tmp_path: Path, ending: BaseException
) -> None:
    def begin() -> None:
        with demo_folder(tmp_path, {"rounds": 2}):
            (tmp_path / STATE_FOLDER / "nats").mkdir()
            (tmp_path / LOG_FOLDER).mkdir()
            (tmp_path / LOG_FOLDER / "gateway.log").write_text("a line")
            raise ending

    with pytest.raises(type(ending)):
        begin()
    assert names_in(tmp_path / STATE_FOLDER) == ["command.json", "nats"]
    with demo_folder(tmp_path, {"rounds": 3}):
        remove_earlier_logs(tmp_path)
        assert names_in(tmp_path / STATE_FOLDER) == ["command.json"]
    assert content_of(tmp_path) == {}
