"""``fedbus data labels``: matching, settling by hand, and asking a model on loopback."""

from __future__ import annotations

import contextlib
import json
import os
import pty
import re
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import numpy as np
import pytest
from typer.testing import CliRunner, Result

from fedbus.agents.core.labels.errors import (
    ApiKeyMissingError,
    CostLimitError,
    LabelsFileError,
    NothingLabelledError,
    UnreadableRepliesError,
)
from fedbus.agents.core.labels.matching import LabelMatcher
from fedbus.agents.core.labels.sources import RecordedLabels
from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS, DEFAULT_HELD_OUT_DATA
from fedbus.bus.process.outputs import OutputTakenError
from fedbus.bus.process.receipts import RECEIPT
from fedbus.cli.datasets.labels import app
from fedbus.cli.main import main
from fedbus.data.dataset import DatasetManifest, ExampleEntry, load_dataset, write_dataset
from fedbus.data.errors import DatasetError
from fedbus.data.image_format import ImageFormat
from tests.unit.agents.labeller.label_server import LabelServer, label_server, system_text

CLASSES = ("tabby, tabby cat", "crane", "crane (bird)", "beagle")


def run(*arguments: object) -> Result:
    result = CliRunner().invoke(app, [str(argument) for argument in arguments])
    if result.exception is not None and not isinstance(result.exception, SystemExit):
        raise result.exception
    return result


@pytest.fixture
def matched(tmp_path: Path) -> Path:
    answers = {"1": "tabby", "2": "Crane", "3": "I don't know", "4": "zeppelin", "5": None, "6": "beagel dog"}
    (tmp_path / "answers.json").write_text(json.dumps(answers))
    (tmp_path / "classes.txt").write_text("\n".join(CLASSES))
    out = tmp_path / "out.json"
    result = run("match", tmp_path / "answers.json", "--classes", tmp_path / "classes.txt", "-o", out)
    assert "1 matched, 1 ambiguous, 4 rejected" in result.output
    return out


def test_match_writes_what_matched_and_what_was_set_aside(matched: Path):
    content = json.loads(matched.read_text())
    assert content["matched"] == {"1": "tabby, tabby cat"}
    assert content["ambiguous"]["2"]["answer"] == "Crane"
    assert sorted(content["ambiguous"]["2"]["candidates"]) == ["crane", "crane (bird)"]
    assert {id_: one["reason"] for id_, one in content["rejected"].items()} == {
        "3": "unknown",
        "4": "not_a_class",
        "5": "unknown",
        "6": "not_a_class",
    }
    assert content["rejected"]["6"]["candidates"] == ["beagle"]


def test_classes_may_be_a_json_list(matched: Path, tmp_path: Path):
    (tmp_path / "classes.json").write_text(json.dumps(CLASSES))
    again = tmp_path / "again.json"
    run("match", tmp_path / "answers.json", "--classes", tmp_path / "classes.json", "-o", again)
    assert again.read_text() == matched.read_text()


def test_a_label_that_was_changed_in_an_editor_is_never_replaced(matched: Path, tmp_path: Path):
    matched.write_text(matched.read_text().replace('"1": "tabby, tabby cat"', '"1": "beagle"'))
    run("review", matched, "--set", "2=crane")
    with pytest.raises(OutputTakenError, match="changed"):
        run("match", tmp_path / "answers.json", "--classes", tmp_path / "classes.txt", "-o", matched)
    assert json.loads(matched.read_text())["matched"] == {"1": "beagle", "2": "crane"}


def test_review_lists_what_is_open_and_settles_it_by_hand(matched: Path):
    listed = run("review", matched).output
    assert "'zeppelin'" in listed
    assert "near: beagle" in listed
    run("review", matched, "--set", "2=crane", "--set", "6=beagle", "--set", "1=beagle")
    content = json.loads(matched.read_text())
    assert content["matched"] == {"1": "beagle", "2": "crane", "6": "beagle"}
    assert content["ambiguous"] == {}
    assert list(content["rejected"]) == ["3", "4", "5"]


@pytest.mark.parametrize("setting", ["2=zeppelin", "2=Crane bird or beagle", "77=beagle", "2=beagel"])
def test_review_refuses_unknown_images_and_classes_and_changes_nothing(matched: Path, setting: str):
    before = matched.read_text()
    with pytest.raises(LabelsFileError):
        run("review", matched, "--set", "6=beagle", "--set", setting)
    assert matched.read_text() == before


def test_a_setting_without_a_class_is_a_wrong_argument(matched: Path):
    assert run("review", matched, "--set", "2").exit_code == 2


@pytest.mark.parametrize("content", ["[1, 2]", "{", '{"a": 1}', '{"matched": {}}'])
def test_files_that_are_something_else_are_refused(tmp_path: Path, content: str):
    path = tmp_path / "file.json"
    path.write_text(content)
    with pytest.raises(LabelsFileError):
        run("review", path)
    with pytest.raises(LabelsFileError):
        run("match", path, "--classes", path, "-o", tmp_path / "out.json")
    assert not (tmp_path / "out.json").exists()


def test_labels_by_id_become_labels_that_a_run_finds_once_their_dataset_is_named(dataset: Path, tmp_path: Path):
    labels, out = tmp_path / "train.json", tmp_path / "labels.json"
    labels.write_text(json.dumps({"pic-0": "beagle", "pic-1": "tabby", "pic-2": "beagle", "pic-4": "beagle"}))
    assert "4 matched, 0 ambiguous, 1 rejected" in run("match", labels, "--dataset", dataset, "-o", out).output
    opened = load_dataset(dataset)
    said = RecordedLabels(out.read_bytes(), "labels.json").label("u", opened.images, LabelMatcher(opened.classes))
    assert said.labels == (0, 1, 0, None, 0)


def test_answers_about_pictures_that_were_held_out_are_left_out_and_named(dataset: Path, tmp_path: Path):
    labels, out = tmp_path / "train.json", tmp_path / "labels.json"
    labels.write_text(json.dumps({"pic-0": "beagle", "pic-9": "beagle"}))
    assert (
        f"ignored, because they are not in {dataset}: pic-9"
        in run("match", labels, "--dataset", dataset, "-o", out).output
    )
    assert "pic-9" not in out.read_text()


def test_labels_of_another_dataset_or_without_classes_are_refused(dataset: Path, tmp_path: Path):
    labels, out = tmp_path / "train.json", tmp_path / "labels.json"
    labels.write_text(json.dumps({"pic-8": "beagle", "pic-9": "beagle"}))
    with pytest.raises(LabelsFileError, match=r"none.* 2 images.*'pic-8'"):
        run("match", labels, "--dataset", dataset, "-o", out)
    with pytest.raises(LabelsFileError, match="no class names given"):
        run("match", labels, "-o", out)
    assert not out.exists()


@pytest.fixture
def server(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Iterator[LabelServer]:
    with label_server("beagle", "tabby, tabby cat") as running:
        monkeypatch.setenv("OPENAI_API_KEY", "key")
        monkeypatch.setenv("OPENAI_BASE_URL", running.url)
        monkeypatch.setenv("FEDBUS_LABELLER_CACHE", str(tmp_path / "labels.sqlite"))
        yield running


@pytest.fixture
def dataset(tmp_path: Path) -> Path:
    pixels = np.zeros((5, 4, 4, 1), np.uint8)
    pixels[:, 0, 0, 0] = (0, 1, 2, 3, 2)
    facts = DatasetManifest(
        name="five",
        licence="none",
        notice="",
        image=ImageFormat(size=4, channels=1),
        classes=("beagle", "tabby, tabby cat"),
    )
    entries = [ExampleEntry(id=f"pic-{index}", source=f"{index}.png") for index in range(5)]
    write_dataset(tmp_path / "five", facts, entries, pixels)
    return tmp_path / "five"


def test_run_asks_about_every_image_once_and_matches_the_answers(dataset: Path, server: LabelServer, tmp_path: Path):
    server.refused_pixels = {3}
    out = tmp_path / "labels.json"
    output = run("run", dataset, "-o", out, "--images-per-request", 2).output
    assert "4 of 5 images to label" in output
    content = json.loads(out.read_text())
    assert content["matched"] == {
        "pic-0": "beagle",
        "pic-1": "tabby, tabby cat",
        "pic-2": "beagle",
        "pic-4": "beagle",
    }
    assert content["rejected"]["pic-3"]["reason"] == "refused"
    assert content["images"]["pic-2"] == content["images"]["pic-4"] != content["images"]["pic-0"]
    run("review", out, "--set", "pic-4=tabby")
    assert {id_ for id_, name in json.loads(out.read_text())["matched"].items() if name[0] == "t"} == {
        *("pic-1", "pic-2", "pic-4")  # 2 and 4 are equal
    }
    count = len(server.requests)
    assert "0 of 5 images to label" in run("run", dataset, "-o", out).output
    assert len(server.requests) == count


def test_a_dry_run_warns_of_tiny_images(dataset: Path, server: LabelServer, tmp_path: Path):
    output = run("run", dataset, "-o", tmp_path / "labels.json", "--dry-run").output
    assert "sees only the prepared 4 x 4 grey pixels" in output
    assert server.requests == []


def test_descriptions_in_the_file_of_classes_reach_the_model(dataset: Path, server: LabelServer, tmp_path: Path):
    (tmp_path / "classes.csv").write_text("name,description\nbeagle,a small hound\ntabby,\n")
    run("run", dataset, "-o", tmp_path / "labels.json", "--classes", tmp_path / "classes.csv")
    assert "beagle: a small hound" in system_text(server.requests[0])


def test_a_classifier_labels_without_a_key_or_a_price_and_its_labels_become_those_of_the_dataset(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setenv("FEDBUS_LABELLER_CACHE", str(tmp_path / "labels.sqlite"))
    sample, folder, out = load_dataset(DEFAULT_HELD_OUT_DATA), tmp_path / "five", tmp_path / "labels.json"
    write_dataset(folder, sample.manifest, sample.manifest.entries[:5], sample.images[:5])
    output = run("run", folder, "-o", out, "--model", f"model:{DEFAULT_ARTIFACTS / 'base'}").output
    # On a busy machine, a line of progress comes first.
    assert output.splitlines()[-1] == f"{out}: 5 matched, 0 ambiguous, 0 rejected"
    assert "$" not in output
    content = json.loads(out.read_text())
    first = sample.manifest.entries[0].id
    del content["matched"][first]
    out.write_text(json.dumps(content))
    assert "4 of 5 images labelled" in run("apply", out, folder).output
    assert {entry.id: entry.label for entry in load_dataset(folder).manifest.entries} == {
        first: None,
        **content["matched"],
    }


def test_labels_of_another_dataset_or_other_classes_are_not_applied(matched: Path, dataset: Path):
    before = (dataset / "manifest.json").read_text()
    with pytest.raises(LabelsFileError, match="none of the 1 images"):
        run("apply", matched, dataset)
    matched.write_text(matched.read_text().replace('"1": "tabby, tabby cat"', '"pic-1": "crane"'))
    with pytest.raises(DatasetError, match="has no class 'crane'"):
        run("apply", matched, dataset)
    assert (dataset / "manifest.json").read_text() == before


def test_running_again_keeps_what_the_user_settled(dataset: Path, server: LabelServer, tmp_path: Path):
    server.refused_pixels = {3}
    out = tmp_path / "labels.json"
    run("run", dataset, "-o", out)
    run("review", out, "--set", "pic-3=beagle", "--set", "pic-0=tabby")
    settled = out.read_text()
    assert "kept 2 reviewed labels" in run("run", dataset, "-o", out).output
    assert json.loads(out.read_text())["matched"] == json.loads(settled)["matched"]
    assert "pic-3" not in json.loads(out.read_text())["rejected"]
    assert "kept 2 reviewed labels" in run("run", dataset, "-o", out, "--model", "gpt-4o").output


def test_a_file_that_does_not_record_what_was_settled_is_kept_aside(dataset: Path, server: LabelServer, tmp_path: Path):
    out = tmp_path / "labels.json"
    (tmp_path / "labels.json.1").write_text("mine")
    run("run", dataset, "-o", out)
    new = out.read_text()
    run("review", out, "--set", "pic-0=tabby")
    content = json.loads(out.read_text())
    # As released versions wrote it.
    del content["settled"]
    earlier = json.dumps(content, indent=2)
    out.write_text(earlier)
    (tmp_path / RECEIPT).unlink()
    assert "it is kept as" in run("run", dataset, "-o", out).output
    assert (out.read_text(), (tmp_path / "labels.json.2").read_text()) == (new, earlier)
    assert (tmp_path / "labels.json.1").read_text() == "mine"
    assert "kept" not in run("run", dataset, "-o", out).output


def test_settled_labels_of_other_images_are_not_overwritten(matched: Path, dataset: Path, server: LabelServer):
    run("review", matched, "--set", "2=crane")
    before = matched.read_text()
    with pytest.raises(LabelsFileError, match=r"lost, 1 .*'2'"):
        run("run", dataset, "-o", matched)
    assert matched.read_text() == before
    assert server.requests == []


def test_ctrl_c_says_that_the_answers_are_kept_and_a_terminal_shows_the_progress(
    dataset: Path, server: LabelServer, tmp_path: Path
):
    server.script.append("answer")
    server.always = "hang"
    terminal, inside = pty.openpty()
    command = [
        sys.executable,
        "-m",
        "fedbus",
        "data",
        "labels",
        "run",
        str(dataset),
        "-o",
        str(tmp_path / "out.json"),
    ]
    command += ["--images-per-request", "1", "--concurrency", "1"]
    process = subprocess.Popen(command, stdin=inside, stdout=inside, stderr=inside, close_fds=True)
    os.close(inside)
    shown = b""
    try:
        while b"1/4" not in shown:
            shown += os.read(terminal, 4096)
        process.send_signal(signal.SIGINT)
        with contextlib.suppress(OSError):
            while part := os.read(terminal, 4096):
                shown += part
        assert process.wait(20) == 130, shown.decode()
    finally:
        process.kill()
        process.wait(5)
        os.close(terminal)
    assert b"all answers so far are kept" in shown
    assert b"Traceback" not in shown


def test_a_run_that_labels_nothing_writes_its_file_and_fails(
    dataset: Path,
    server: LabelServer,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
):
    server.wrong = dict.fromkeys(range(4), "zeppelin")
    server.refused_pixels = {3}
    out = tmp_path / "labels.json"
    with pytest.raises(NothingLabelledError, match="4 not a class, 1 refused") as raised:
        run("run", dataset, "-o", out, "--images-per-request", 1)
    assert "data labels review" in raised.value.hint
    assert json.loads(out.read_text())["matched"] == {}
    monkeypatch.setattr(sys, "argv", ["fedbus", "data", "labels", "run", str(dataset), "-o", str(out)])
    with pytest.raises(SystemExit) as ended:
        main()
    assert ended.value.code == 1
    assert "[nothing_labelled]" in capsys.readouterr().err


def test_a_run_whose_first_replies_cannot_be_read_stops_and_writes_nothing(server: LabelServer, tmp_path: Path):
    server.always = "missing"
    with pytest.raises(UnreadableRepliesError, match="cannot be read"):
        run("run", DEFAULT_HELD_OUT_DATA, "-o", tmp_path / "labels.json")
    assert len(server.requests) <= 12
    assert not (tmp_path / "labels.json").exists()


def test_a_dataset_without_images_has_nothing_to_label(server: LabelServer, tmp_path: Path):
    facts = DatasetManifest(
        name="none", licence="none", notice="", image=ImageFormat(size=4, channels=1), classes=("cat", "dog")
    )
    write_dataset(tmp_path / "none", facts, [], np.zeros((0, 4, 4, 1), np.uint8))
    with pytest.raises(NothingLabelledError, match="no images"):
        run("run", tmp_path / "none", "-o", tmp_path / "labels.json", "--dry-run")


def test_a_dry_run_needs_no_key_and_asks_nothing(
    dataset: Path, server: LabelServer, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.delenv("OPENAI_API_KEY")
    output = run("run", dataset, "-o", tmp_path / "labels.json", "--dry-run").output
    assert "less than $0.01 at the price of " in output
    assert "tokens" in output
    assert server.requests == []
    assert not (tmp_path / "labels.json").exists()
    with pytest.raises(ApiKeyMissingError):
        run("run", dataset, "-o", tmp_path / "labels.json")


@pytest.mark.usefixtures("server")
def test_a_dry_run_with_many_classes_names_the_cost_with_and_without_the_prompt_cache(tmp_path: Path):
    (tmp_path / "classes.txt").write_text("\n".join(f"thing {index}" for index in range(1_000)))
    options = ("-o", tmp_path / "labels.json", "--classes", tmp_path / "classes.txt", "--dry-run")
    output = run("run", DEFAULT_HELD_OUT_DATA, *options).output
    with_cache, without_cache = map(float, re.findall(r"about \$([\d.]+)", output))
    assert 3 * with_cache < without_cache


def test_a_run_that_may_cost_too_much_is_refused_before_it_asks(server: LabelServer, tmp_path: Path):
    with pytest.raises(CostLimitError):
        run("run", DEFAULT_HELD_OUT_DATA, "-o", tmp_path / "labels.json", "--max-cost", "0.01")
    assert server.requests == []
    assert len(load_dataset(DEFAULT_HELD_OUT_DATA)) == 2000


def test_review_asks_in_a_terminal_and_writes_each_choice_at_once(matched: Path):
    terminal, inside = pty.openpty()
    command = [sys.executable, "-c", "from fedbus.cli.datasets.labels import app; app()", "review", str(matched)]
    process = subprocess.Popen(command, stdin=inside, stdout=inside, stderr=inside, close_fds=True)
    os.close(inside)
    try:
        # 2 (ambiguous): its second candidate. 3: left open. 4: a typing error, then a class. 5 and 6: left open.
        os.write(terminal, b"2\n\nzeppelin\nbeagle\n\n\n")
        shown = b""
        with contextlib.suppress(OSError):  # a terminal whose other side has closed is an error and no end of file
            while part := os.read(terminal, 4096):
                shown += part
        assert process.wait(20) == 0, shown.decode()
    finally:
        process.kill()
        process.wait(5)
        os.close(terminal)
    content = json.loads(matched.read_text())
    assert content["matched"] == {"1": "tabby, tabby cat", "2": "crane (bird)", "4": "beagle"}
    assert list(content["rejected"]) == ["3", "5", "6"]
    assert b"is not one of the 4 classes" in shown
