"""A helper's folder keeps each key with its statement and its answers, and notices every loss."""

from __future__ import annotations

import stat
from collections.abc import Callable
from pathlib import Path

import pytest

from fedbus.agents.core.rounds.helper_rules import NewSum, SummedRound
from fedbus.agents.helper import folder as module
from fedbus.agents.helper.folder import (
    IDENTITY,
    JOURNAL,
    KEY,
    LATEST_FILE,
    HelperFolder,
    HelperFolderError,
    HelperLockedError,
    StoredRun,
)
from tests.support.builders import run_started
from tests.unit.agents.core.privacy.protected_run import protected_config

STARTED = run_started(protected_config())


def answer(number: int) -> NewSum:
    return NewSum(SummedRound(round=number, inputs="0" * 64, tasks={"user": number}), b"sum\n%d" % number)


@pytest.fixture
def folder(tmp_path: Path) -> HelperFolder:
    return HelperFolder(tmp_path / "north", "north")


@pytest.fixture
def place(folder: HelperFolder) -> Path:
    """Return the folder of a run with two answers."""
    path = folder.folder_of(STARTED, "event")
    stored = folder.create(path, STARTED)
    stored.write(answer(1))
    stored.write(answer(2))
    return path


def test_identity_and_answers_survive_a_restart(folder: HelperFolder, place: Path) -> None:
    assert HelperFolder(folder.path, "north").pin == folder.pin == f"north:{StoredRun(place).signed.key}"
    assert [line.record for line in StoredRun(place).summed.values()] == [answer(1).record, answer(2).record]
    assert StoredRun(place).sum_of(2) == answer(2).sum
    with pytest.raises(HelperFolderError, match="no longer has"):
        StoredRun(place).sum_of(1)


def test_only_the_owner_can_read_the_folder(folder: HelperFolder, place: Path) -> None:
    modes = {stat.S_IMODE(path.stat().st_mode) for path in (folder.path / IDENTITY, *place.iterdir())}
    assert (stat.S_IMODE(folder.path.stat().st_mode), modes) == (0o700, {0o600})


def test_a_folder_with_other_files_is_left_alone(tmp_path: Path) -> None:
    (tmp_path / "letter.txt").touch()
    with pytest.raises(HelperFolderError, match="not a helper's"):
        HelperFolder(tmp_path, "north")
    assert [path.name for path in tmp_path.iterdir()] == ["letter.txt"]


def test_a_second_helper_can_print_the_key_but_not_lock_the_folder(folder: HelperFolder) -> None:
    with folder.locked():
        second = HelperFolder(folder.path, "north")
        with pytest.raises(HelperLockedError), second.locked():
            pass
    with second.locked():
        assert second.pin == folder.pin


def test_runs_of_the_same_name_have_their_own_folders(folder: HelperFolder) -> None:
    other = STARTED.model_copy(update={"config_digest": "1" * 64})
    places = {folder.folder_of(STARTED, "a"), folder.folder_of(STARTED, "../b"), folder.folder_of(other, "a")}
    assert len(places) == 3
    assert {place.parent for place in places} == {folder.path / "runs"}


DAMAGES: dict[str, Callable[[bytes], bytes | None]] = {
    "missing": lambda _: None,
    "empty": lambda _: b"",
    "cut": lambda text: text.partition(b"\n")[0][:-1] + b"\n",
    "changed": lambda text: text.replace(b'"size":', b'"size":-').replace(b"user", b"usar"),
}


@pytest.mark.parametrize("damage", DAMAGES)
@pytest.mark.parametrize("name", [JOURNAL, LATEST_FILE])
def test_a_key_with_a_damaged_journal_cannot_be_used(name: str, damage: str, folder: HelperFolder, place: Path) -> None:
    content = DAMAGES[damage]((place / name).read_bytes())
    (place / name).unlink()
    if content is not None:
        (place / name).write_bytes(content)
    with pytest.raises(HelperFolderError, match="missing or damaged"):
        folder.load(place)


def test_a_journal_that_lacks_its_last_answer_is_damaged(folder: HelperFolder, place: Path) -> None:
    (place / JOURNAL).write_bytes((place / JOURNAL).read_bytes().splitlines(keepends=True)[0])
    with pytest.raises(HelperFolderError, match="missing or damaged"):
        folder.load(place)


def test_the_error_about_a_damaged_key_does_not_quote_it(folder: HelperFolder, place: Path) -> None:
    (place / KEY).write_text((place / KEY).read_text()[:60])
    with pytest.raises(HelperFolderError) as raised:
        folder.load(place)
    assert "private" not in str(raised.value)
    assert raised.value.__suppress_context__


def test_an_interrupted_answer_does_not_count(place: Path) -> None:
    with (place / JOURNAL).open("ab") as journal:
        journal.write(b'{"record": {"round": 3' + b" " * 500)
    StoredRun(place).write(answer(4))
    assert list(StoredRun(place).summed) == [1, 2, 4]


def test_the_key_is_deleted_before_the_journal(
    folder: HelperFolder, place: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    left: list[str] = []
    monkeypatch.setattr(module, "crash_point", lambda _: left.extend(path.name for path in place.iterdir()))
    assert folder.delete(place)
    assert (sorted(left), place.exists()) == ([JOURNAL, LATEST_FILE], False)


def test_other_files_beside_the_runs_are_not_taken_for_runs(folder: HelperFolder, place: Path) -> None:
    (place.parent / "shop.v2").mkdir()
    (place.parent / "notes.txt").touch()
    assert list(module.stored_runs(folder.path)) == [place]


def test_the_number_of_stored_runs_is_limited(
    folder: HelperFolder, place: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(module, "MAX_STORED_RUNS", 2)
    folder.create(folder.folder_of(STARTED, "second"), STARTED)
    with pytest.raises(HelperFolderError, match="keys of 2 runs"):
        folder.create(folder.folder_of(STARTED, "third"), STARTED)
