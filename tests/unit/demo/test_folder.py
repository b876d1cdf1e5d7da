"""A demo deletes only its own files, and says when it replaces the results of another one."""

from __future__ import annotations

import shutil
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest

from fedbus.bus.errors import PortTakenError
from fedbus.bus.process.folder_locks import FolderBusyError
from fedbus.bus.process.outputs import OutputTakenError
from fedbus.data.dataset import HELD_OUT, USERS, DatasetManifest, ExampleEntry, write_dataset
from fedbus.data.errors import PreparationError
from fedbus.data.preparing.options import Preparation
from fedbus.demo.folder import LOG_FOLDER, STATE_FOLDER, EarlierData, demo_folder, remove_earlier_logs
from fedbus.preparing.datasets.from_files import prepare_data
from fedbus.preparing.listener import PreparationListener
from fedbus.requests.sources import RunSources, TrueLabel
from fedbus.runs.lookup import RECORDING
from tests.support.folders import content_of, names_in


def test_only_the_second_demo_in_a_folder_warns(tmp_path: Path) -> None:
    said: list[str] = []
    for warns in (False, True):
        with demo_folder(tmp_path, {}, PreparationListener(said.append)):
            assert ("results of an earlier run" in "".join(said)) == warns
            (tmp_path / RECORDING).touch()


def test_an_interrupted_run_starts_again_if_its_labels_or_examples_have_changed(tmp_path: Path) -> None:
    broker = tmp_path / STATE_FOLDER / "nats"
    plain = RunSources()
    labelled = replace(plain, true_labels=(TrueLabel(0, 1, is_reviewed=True),))
    swapped = replace(labelled, users=plain.evaluated_on)
    for sources, continues in (plain, False), (plain, True), (labelled, False), (labelled, True), (swapped, False):
        with suppress(KeyboardInterrupt), demo_folder(tmp_path, {}) as demo:
            assert demo.keep_or_restart(sources) == broker.exists() == continues
            broker.mkdir(exist_ok=True)
            demo.note_start()
            raise KeyboardInterrupt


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


def test_a_second_demo_is_refused_the_folder_of_one_that_is_running(tmp_path: Path) -> None:
    with demo_folder(tmp_path / "out", {}):
        before = content_of(tmp_path)
        for settings in ({}, {"rounds": 3}):
            with pytest.raises(FolderBusyError), demo_folder(tmp_path / "out", settings):
                pytest.fail("the demo has begun")
        assert content_of(tmp_path) == before


def test_demos_without_a_chosen_folder_continue_only_one_that_is_not_running(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    interrupt(None, {})
    with demo_folder(None, {}) as first, demo_folder(None, {}) as second:
        assert (first.continues, second.continues) == (True, False)


def interrupt(out: Path | None, settings: dict[str, int]) -> None:
    with suppress(KeyboardInterrupt), demo_folder(out, settings) as demo:
        demo.keep_or_restart(RunSources())
        (demo.out / STATE_FOLDER / "nats").mkdir(exist_ok=True)
        (demo.out / STATE_FOLDER / "nats" / "events").write_text("round 3")
        demo.note_start()
        raise KeyboardInterrupt


@pytest.mark.parametrize("rounds", [2, 3])
@pytest.mark.parametrize("error", [PortTakenError("taken"), KeyError(), KeyboardInterrupt()])
def test_a_demo_that_ends_before_its_start_keeps_an_interrupted_one(
    tmp_path: Path, rounds: int, error: BaseException
) -> None:
    interrupt(tmp_path, {"rounds": 2})
    before = content_of(tmp_path)
    with suppress(type(error)), demo_folder(tmp_path, {"rounds": rounds}) as demo:
        if not demo.keep_or_restart(RunSources()):
            (tmp_path / STATE_FOLDER / "spool").mkdir()
            (tmp_path / STATE_FOLDER / "spool" / "upload").touch()
        raise error
    assert content_of(tmp_path) == before


def test_a_demo_that_fails_after_its_start_continues(tmp_path: Path) -> None:
    with suppress(KeyError), demo_folder(tmp_path, {}) as demo:
        demo.keep_or_restart(RunSources())
        demo.note_start()
        raise KeyError
    with demo_folder(tmp_path, {}) as again:
        assert (again.continues, again.run) == (True, demo.run)


def prepare_table(folder: Path, rows: int) -> None:
    table = folder / "table.csv"
    table.write_text("x,label\n" + "".join(f"{row * 0.37},{'ab'[row % 2]}\n" for row in range(rows)))
    prepare_data(Preparation(table, folder / "new" / "out" / "data", held_out=0.2))


@pytest.mark.parametrize("error", [PreparationError("too many users"), KeyboardInterrupt()])
def test_a_demo_without_results_gives_earlier_results_their_data_back(tmp_path: Path, error: BaseException) -> None:
    out = tmp_path / "new" / "out"
    prepare_table(tmp_path, 60)
    (out / RECORDING).touch()
    (out / "data" / "mine.txt").write_text("mine")
    before = content_of(out / "data")
    with suppress(type(error)), demo_folder(out, {}):
        prepare_table(tmp_path, 80)
        assert content_of(out / "data") != before
        raise error
    assert content_of(out / "data") == before
    prepare_table(tmp_path, 70)


def test_a_first_demo_that_fails_before_its_start_leaves_nothing(tmp_path: Path) -> None:
    with suppress(KeyError), demo_folder(tmp_path / "new" / "out", {}):
        prepare_table(tmp_path, 60)
        raise KeyError
    assert names_in(tmp_path) == ["table.csv"]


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
    with demo_folder(tmp_path, {"rounds": 3}) as demo:
        assert not demo.keep_or_restart(RunSources())
        remove_earlier_logs(tmp_path)
        demo.note_start()
        assert not any(tmp_path.rglob("nats"))
    assert content_of(tmp_path) == {}


def prepare(folder: Path, rows: int) -> None:
    header = DatasetManifest(name="x", licence="x", notice="", classes=("a", "b"), values=1)
    entries = [ExampleEntry(id=str(row), source="", label="a") for row in range(rows)]
    write_dataset(folder, header, entries, np.full((rows, 1), rows, np.float32))


def tree_of(folder: Path) -> dict[Path, bytes | bool]:
    return {path: path.is_dir() or path.read_bytes() for path in folder.rglob("*")}


def test_the_earlier_dataset_returns_a_new_one_goes_and_own_files_stay(tmp_path: Path) -> None:
    data = tmp_path / "data"
    earlier = EarlierData(data, tmp_path / "copy")
    prepare(data / USERS, 3)
    before = tree_of(tmp_path)
    earlier.keep()
    prepare(data / USERS, 5)
    prepare(data / HELD_OUT, 2)
    notes = data / USERS / "notes.txt"
    notes.write_text("mine")
    for _ in range(2):
        earlier.restore()
        assert tree_of(tmp_path) == before | {notes: b"mine"}


def test_a_copy_that_was_interrupted_or_is_outdated_replaces_nothing(tmp_path: Path) -> None:
    data, copy = tmp_path / "data", tmp_path / "copy"
    earlier = EarlierData(data, copy)
    prepare(data / HELD_OUT, 2)
    earlier.keep()
    shutil.rmtree(data)
    prepare(data / USERS, 3)
    before = tree_of(data)
    earlier.keep()
    earlier.restore()
    assert tree_of(data) == before
    (copy / USERS).mkdir(parents=True)
    earlier.restore()
    assert (tree_of(data), copy.exists()) == (before, False)
