"""A folder never has old files beside new ones, whenever its writer is stopped."""

from __future__ import annotations

import errno
import itertools
import os
import signal
import stat
import warnings
from collections.abc import Callable
from pathlib import Path

import pytest

from fedbus.bus.process import moving
from fedbus.bus.process.outputs import Output, OutputTakenError, together
from fedbus.bus.process.receipts import RECEIPT
from fedbus.bus.process.systems import exchange_folders
from fedbus.bus.process.temporary_folders import remove_left_behind, temporary_folder
from tests.support.disturbed import before_each_step
from tests.support.folders import content_of

MODELS = Output("model", last=("README",))
REPORTS = Output("report")
OLD = dict.fromkeys(("README", "weights", "tokenizer", "web/graph"), b"old")
NEW = dict.fromkeys(("README", "weights", "web/small"), b"new")


def write(out: Path, files: dict[str, bytes]) -> None:
    MODELS.write_all(out, files, outdated=[*MODELS.written_in(out), *MODELS.written_in(out / "web")])


def is_stopped(out: Path, step: int, number: signal.Signals) -> bool:
    """Write the new files in a fork that gets a signal before this step. Return False if it has fewer steps."""
    # The fork takes no lock of another thread.
    with warnings.catch_warnings(action="ignore", category=DeprecationWarning):
        child = os.fork()
    if not child:
        status = 1
        try:
            signal.signal(signal.SIGTERM, signal.SIG_DFL)
            signal.signal(signal.SIGINT, signal.default_int_handler)
            before_each_step(out.parent, lambda now: now == step and signal.raise_signal(number))
            write(out, NEW)
            status = 0
        finally:
            os._exit(status)
    return os.waitpid(child, 0)[1] != 0


def visible(out: Path) -> dict[str, bytes]:
    return {name: content for name, content in content_of(out).items() if not name.startswith(".")}


@pytest.mark.in_ci("own-SIGKILL", "shared-SIGTERM")
@pytest.mark.parametrize("stop", ["SIGKILL", "SIGTERM", "SIGINT"])
@pytest.mark.parametrize("place", ["missing", "own", "link", "shared", "current"])
def test_a_writer_that_is_stopped_at_any_step_leaves_one_result_and_can_be_repeated(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, place: str, stop: str
) -> None:
    mine = {"notes": b"mine"} if place == "shared" else {}
    for step in itertools.count():
        real = out = tmp_path / str(step) / "out"
        out.parent.mkdir()
        if place != "missing":
            write(out, OLD)
        if place == "link":
            out = real.with_name("link")
            out.symlink_to(real)
        if place == "current":
            monkeypatch.chdir(out)
        if mine:
            (out / "notes").write_bytes(mine["notes"])
        if not is_stopped(out, step, signal.Signals[stop]):
            break
        left = visible(out)
        if place == "missing":
            assert left == NEW or not out.exists()
        elif stop == "SIGKILL" and place in ("shared", "current") and "README" not in left:
            assert any(mine.items() <= left.items() <= (whole | mine).items() for whole in (OLD, NEW))
        else:
            assert left in (OLD | mine, NEW | mine)
        write(out, NEW)
        assert content_of(real.parent) == {f"out/{name}": content for name, content in (NEW | mine).items()}
        assert {path.name for path in real.parent.rglob(".*")} == {RECEIPT}
    assert step > 10


def test_a_folder_stays_the_one_that_other_programs_have_open(tmp_path: Path) -> None:
    write(tmp_path / "out", OLD)
    before = (tmp_path / "out").stat()
    write(tmp_path / "out", NEW)
    assert os.path.samestat(before, (tmp_path / "out").stat())


def test_files_that_appear_during_the_exchange_stay(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    out = tmp_path / "out"
    write(out, OLD)
    names = iter(["before", "between"])

    def exchange(first: Path, second: Path) -> None:
        if second == out:
            (out / next(names)).write_bytes(b"mine")
        exchange_folders(first, second)

    monkeypatch.setattr(moving, "exchange_folders", exchange)
    write(out, NEW)
    assert content_of(out) == NEW | {"before": b"mine", "between": b"mine"}


def refusing(error: int, call: Callable[..., None] | None = None, name: str = "") -> Callable[[Path, Path], None]:
    """Return a function that fails, or with ``call`` only when new content is to get this name."""

    def refuse(source: Path, target: Path) -> None:
        if call is None or (target.name == name and source.read_bytes() == b"new"):
            raise OSError(error, os.strerror(error), str(source))
        call(source, target)

    return refuse


def test_without_an_exchange_a_failed_move_brings_the_old_files_back(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    out = tmp_path / "out"
    write(out, OLD)
    monkeypatch.setattr(moving, "exchange_folders", refusing(errno.ENOSYS))
    with monkeypatch.context() as patch:
        patch.setattr(os, "replace", refusing(errno.ENOSPC, os.replace, "README"))
        with pytest.raises(OSError, match="No space") as caught:
            write(out, NEW)
    assert caught.value.filename == str(out)
    assert content_of(out) == OLD
    write(out, NEW)
    assert (content_of(out), os.listdir(tmp_path)) == (NEW, ["out"])


def test_several_kinds_change_together_or_not_at_all(tmp_path: Path) -> None:
    def write_both(content: bytes) -> None:
        with together(tmp_path) as change:
            MODELS.write_all(tmp_path, {"weights": content, "table": content})
            REPORTS.write(tmp_path / "table", content)
            REPORTS.write(tmp_path / "photos" / "first", content)
            change.keep_private(tmp_path / "photos")

    write_both(b"first")
    write_both(b"second")
    assert content_of(tmp_path) == dict.fromkeys(("weights", "table", "photos/first"), b"second")
    assert stat.S_IMODE((tmp_path / "photos").stat().st_mode) == 0o700
    (tmp_path / "photos" / "first").write_bytes(b"edited")
    with pytest.raises(OutputTakenError, match="first has been changed"):
        write_both(b"third")
    assert (tmp_path / "weights").read_bytes() == b"second"


def test_a_failure_leaves_no_new_folder(tmp_path: Path) -> None:
    with pytest.raises(KeyError), MODELS.staging(tmp_path / "runs" / "today" / "out"):
        raise KeyError
    assert os.listdir(tmp_path) == []


def test_a_temporary_folder_never_looks_abandoned_while_it_gets_results(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def exchange_and_clean_up(first: Path, second: Path) -> None:
        exchange_folders(first, second)
        assert remove_left_behind(tmp_path) == 0

    monkeypatch.setattr(moving, "exchange_folders", exchange_and_clean_up)
    with temporary_folder("data", tmp_path) as out:
        for files in (OLD, NEW):
            write(out, files)
            assert visible(out) == files
