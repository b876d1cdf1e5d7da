"""fedbus replaces and deletes only files that it has written, and that are unchanged since."""

from __future__ import annotations

import gzip
import os
import shutil
import stat
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from fedbus.bus.process.outputs import Output, OutputTakenError
from fedbus.bus.process.receipts import RECEIPT
from tests.support.folders import content_of

TABLES = Output("table")
MODELS = Output("model")
STORED = Output("stored", signature="ours:")


def test_an_output_is_replaced_and_removed_until_somebody_edits_it(tmp_path: Path) -> None:
    path = tmp_path / "new" / "table.csv"
    for content in (b"first", b"second", b"third"):
        TABLES.write(path, content)
    assert path.read_bytes() == b"third"
    path.write_bytes(b"third, edited")
    before = content_of(tmp_path)
    for change in (TABLES.check, TABLES.remove, lambda path: TABLES.write(path, b"fourth")):
        with pytest.raises(OutputTakenError, match=f"{path} has been changed"):
            change(path)
    assert content_of(tmp_path) == before
    path.write_bytes(b"third")
    TABLES.remove(path)
    assert list(path.parent.iterdir()) == []


def test_a_refusal_names_every_foreign_file_and_leaves_no_trace(tmp_path: Path) -> None:
    for name in "ab":
        (tmp_path / name).write_text("mine")
    with pytest.raises(OutputTakenError, match=f"{tmp_path / 'a'} exists.*{tmp_path / 'b'}"):
        TABLES.write_all(tmp_path, {"a": b"1", "b": b"2", "c": b"3", "below/d": b"4"})
    assert sorted(os.listdir(tmp_path)) == ["a", "b"]
    assert content_of(tmp_path) == {"a": b"mine", "b": b"mine"}


def test_an_empty_file_and_one_with_the_new_content_lose_nothing(tmp_path: Path) -> None:
    for name, content in {"empty": b"", "equal": b"new"}.items():
        (tmp_path / name).write_bytes(content)
        TABLES.write(tmp_path / name, b"new")
        TABLES.write(tmp_path / name, b"newer")
        assert (tmp_path / name).read_bytes() == b"newer"


def test_a_file_that_appears_during_the_work_stays(tmp_path: Path) -> None:
    path = tmp_path / "table.csv"
    with pytest.raises(OutputTakenError), TABLES.writing(path):
        path.write_text("mine")
    assert content_of(tmp_path) == {"table.csv": b"mine"}


def test_one_kind_does_not_replace_another(tmp_path: Path) -> None:
    MODELS.write(tmp_path / "file", b"weights")
    with pytest.raises(OutputTakenError, match=r"another output of fedbus \(model\)"):
        TABLES.write(tmp_path / "file", b"rows")


def test_a_file_of_two_kinds_stays_until_neither_needs_it(tmp_path: Path) -> None:
    path = tmp_path / "coefficients.csv"
    for content in (b"first", b"second"):
        MODELS.write(path, content)
        TABLES.write(path, content)
    TABLES.remove(path)
    assert path.read_bytes() == b"second"
    MODELS.remove(path)
    assert not path.exists()


def test_outputs_are_recognised_after_a_copy_of_their_folder_and_under_a_new_name(tmp_path: Path) -> None:
    TABLES.write(tmp_path / "old" / "täble\t1.csv", b"first")
    shutil.copytree(tmp_path / "old", tmp_path / "copy")
    assert TABLES.written_in(tmp_path / "copy") == [tmp_path / "copy" / "täble\t1.csv"]
    renamed = (tmp_path / "copy" / "täble\t1.csv").rename(tmp_path / "copy" / "other.csv")
    TABLES.write(renamed, b"second")
    assert renamed.read_bytes() == b"second"


@pytest.mark.parametrize("receipt", [b"", b"\0\xff no receipt\n", b"0" * 64 + b"\ttable\t../outside\n"])
def test_a_lost_or_damaged_receipt_only_causes_a_refusal(tmp_path: Path, receipt: bytes) -> None:
    path = tmp_path / "out" / "table.csv"
    TABLES.write(path, b"first")
    (tmp_path / "outside").write_text("mine")
    (path.parent / RECEIPT).write_bytes(receipt)
    assert TABLES.written_in(path.parent) == []
    with pytest.raises(OutputTakenError, match="no record"):
        TABLES.write(path, b"second")


def test_a_receipt_that_is_a_link_is_not_written(tmp_path: Path) -> None:
    (tmp_path / "notes").write_text("mine")
    (tmp_path / RECEIPT).symlink_to("notes")
    TABLES.write(tmp_path / "table.csv", b"rows")
    assert (tmp_path / "notes").read_text() == "mine"
    assert (tmp_path / "table.csv").read_bytes() == b"rows"


@pytest.mark.parametrize("content", [b"ours: 1", gzip.compress(b"ours: " * 100_000)], ids=["plain", "packed"])
def test_a_stored_format_needs_no_receipt_but_its_edits_count(tmp_path: Path, content: bytes) -> None:
    path = tmp_path / "file"
    path.write_bytes(content)
    STORED.write(path, b"ours: 2")
    path.write_bytes(b"ours: 2, edited")
    with pytest.raises(OutputTakenError, match="changed"):
        STORED.check(path)


@pytest.mark.parametrize("content", [b" ours: 1", b"\x1f\x8bours:", gzip.compress(b"theirs", mtime=0)])
def test_a_file_without_the_signature_is_foreign(tmp_path: Path, content: bytes) -> None:
    (tmp_path / "file").write_bytes(content)
    (tmp_path / "link").symlink_to("file")
    for name in ("file", "link"):
        with pytest.raises(OutputTakenError, match=f"{name} exists"):
            STORED.check(tmp_path / name)


def test_a_link_stays_and_its_target_is_written(tmp_path: Path) -> None:
    link = tmp_path / "latest.csv"
    link.symlink_to(tmp_path / "elsewhere" / "table.csv")
    for content in (b"first", b"second"):
        TABLES.write(link, content)
    assert link.is_symlink()
    assert (tmp_path / "elsewhere" / "table.csv").read_bytes() == b"second"


def test_a_folder_in_place_of_a_file_and_the_reverse_are_named(tmp_path: Path) -> None:
    (tmp_path / "folder").mkdir()
    (tmp_path / "file").touch()
    with pytest.raises(OutputTakenError, match="folder is a folder"):
        TABLES.write(tmp_path / "folder", b"rows")
    for write in (lambda path: TABLES.write(path, b"rows"), lambda path: TABLES.write_all(path, {"a": b"rows"})):
        with pytest.raises(OutputTakenError, match="file is not a folder"):
            write(tmp_path / "file" / "below")


def test_staged_files_replace_the_outdated_ones_together_or_not_at_all(tmp_path: Path) -> None:
    MODELS.write_all(tmp_path, {"weights": b"1", "tokenizer": b"1"})
    (tmp_path / "notes").write_text("mine")
    before = content_of(tmp_path)
    with pytest.raises(KeyError), MODELS.staging(tmp_path, outdated=MODELS.written_in(tmp_path)) as staged:  # noqa: PT012
        (staged / "weights").write_text("2")
        raise KeyError
    assert content_of(tmp_path) == before
    MODELS.write_all(tmp_path, {"weights": b"2"}, outdated=MODELS.written_in(tmp_path))
    assert content_of(tmp_path) == {"weights": b"2", "notes": b"mine"}


def test_writers_at_the_same_time_keep_each_others_entries(tmp_path: Path) -> None:
    def write(number: int) -> None:
        TABLES.write(tmp_path / f"{number}.csv", b"%d" % number, durable=False)
        TABLES.write(tmp_path / "state", b"state %d" % number, durable=False)

    with ThreadPoolExecutor(8) as pool:
        list(pool.map(write, range(200)))
    assert len(TABLES.written_in(tmp_path)) == 201
    TABLES.remove(*TABLES.written_in(tmp_path))
    assert os.listdir(tmp_path) == []


def test_a_pipe_is_written_to_directly(tmp_path: Path) -> None:
    pipe, link, read = tmp_path / "pipe", tmp_path / "link", list[bytes]()
    os.mkfifo(pipe)
    link.symlink_to(pipe)
    for path in (pipe, link):
        reader = threading.Thread(target=lambda: read.append(pipe.read_bytes()), daemon=True)
        reader.start()
        TABLES.check(path)
        TABLES.write(path, b"content")
        # If the pipe had been replaced by a file, its reader would never return.
        assert stat.S_ISFIFO(pipe.stat().st_mode)
        reader.join()
    assert read == [b"content"] * 2
    assert link.is_symlink()


def test_an_update_keeps_who_owns_a_file_and_an_edit_gives_it_to_the_person(tmp_path: Path) -> None:
    path = tmp_path / "table.csv"
    TABLES.write(path, b"first")
    TABLES.update(path, b"updated")
    TABLES.check(path)
    for change, content in ((TABLES.edit, b"edited"), (TABLES.update, b"updated again"), (TABLES.edit, b"once more")):
        change(path, content)
        with pytest.raises(OutputTakenError):
            TABLES.write(path, b"replaced")
        assert path.read_bytes() == content
    assert (TABLES.written_in(tmp_path), MODELS.written_in(tmp_path)) == ([path], [])


def test_an_edited_file_is_no_longer_recognised_by_its_signature(tmp_path: Path) -> None:
    path = tmp_path / "copied"
    path.write_bytes(b"ours: first")
    STORED.edit(path, b"ours: edited")
    with pytest.raises(OutputTakenError):
        STORED.remove(path)
    assert path.read_bytes() == b"ours: edited"


def test_a_foreign_file_is_replaced_only_if_it_is_adopted_recognised_or_forced(tmp_path: Path) -> None:
    paths = adopted, recognised, forced, foreign = [tmp_path / name for name in "abcd"]
    for path in paths:
        path.write_text(path.name)
    output = Output("table", recognises=lambda path: path == recognised)
    output.adopt(adopted)
    output.write(adopted, b"1")
    output.write(recognised, b"2")
    with output.writing(forced, force=True, mode=0o600) as stream:
        stream.write(b"3")
    with pytest.raises(OutputTakenError):
        output.write(foreign, b"4")
    assert [path.read_text() for path in paths] == ["1", "2", "3", "d"]
    assert stat.S_IMODE(forced.stat().st_mode) == 0o600


def test_fixed_files_are_completed_unless_another_file_has_one_of_their_names(tmp_path: Path) -> None:
    kept, missing, refused = tmp_path / "kept", tmp_path / "below" / "missing", tmp_path / "refused"
    kept.write_bytes(b"1")
    TABLES.create(tmp_path, {kept: b"1", missing: b"2"})
    with pytest.raises(OutputTakenError):
        TABLES.create(tmp_path, {refused: b"3", kept: b"4"})
    assert {path: path.read_bytes() for path in tmp_path.rglob("*") if path.is_file()} == {kept: b"1", missing: b"2"}
