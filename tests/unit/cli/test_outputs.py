"""Commands replace their own unedited files, and no others."""

from __future__ import annotations

import json
import shutil
from pathlib import Path

import pytest
from typer.testing import CliRunner, Result

from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS, DEFAULT_HELD_OUT_DATA
from fedbus.bus.errors import FedbusError
from fedbus.bus.process.receipts import RECEIPT
from fedbus.cli.main import app
from fedbus.data.dataset import load_dataset
from fedbus.data.fashion_mnist import USERS
from fedbus.data.user_dataset import encode_examples
from tests.support.folders import content_of, names_in
from tests.support.small_data import few_held_out
from tests.unit.data.pictures import picture, save

COMMANDS = {
    "evaluate": "evaluate --model {artifacts} --model {artifacts} --data {inputs}/shard.safetensors -o {out}",
    "export": "data export {users} -o {out}",
    "partition": "data partition {users} --users 3 -o {out}/shares.json --picture {out}/shares.png",
    "duplicates": "data duplicates {inputs}/pictures -o {out}/groups.json",
    "labels": "data labels match {inputs}/answers.json --classes {inputs}/classes.txt -o {out}/labels.json",
    "logins": "nats-config -o {out}",
    "prepare": "data prepare {inputs}/table.csv -o {out}",
    "schema": "site schema {inputs}/table.csv -o {out}/schema.json",
    "simulate": "simulate --users 2 --rounds 1 --workers 1 --held-out {held_out} -o {out}",
    "fit": "simulate --data {inputs}/table.csv --model linear --users 2 --examples 50 --workers 1 -o {out}",
    "model": "model export {inputs}/run -o {out}",
    "report": "report {inputs}/run -o {out}",
    "users": "users {inputs}/run -o {out}/users.csv",
    "predict": "model predict {inputs}/run {inputs}/pictures -o {out}/predictions.csv",
    "plot": "plot {inputs}/run/recording.jsonl.gz -o {out}/figure.svg",
    "tables": "export {inputs}/run --to csv -o {out}",
    "package": "client-package -o {out}",
}
MINE = b"mine, and there is no copy of it\n"


@pytest.fixture(scope="module")
def inputs(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("inputs")
    held_out = load_dataset(DEFAULT_HELD_OUT_DATA)
    (folder / "shard.safetensors").write_bytes(encode_examples(held_out.images[:20], held_out.labels[:20]))
    save(picture(1), folder / "pictures" / "1.png")
    (folder / "answers.json").write_text(json.dumps({"1": "bag"}))
    (folder / "classes.txt").write_text("bag\ncoat\n")
    rows = (f"{20 + row % 53},{row * 7 % 31}.5,{'no' if row % 3 else 'yes'}" for row in range(200))
    (folder / "table.csv").write_text("\n".join(["age,dose,label", *rows]))
    assert run("simulate", folder, folder / "run").exit_code == 0
    return folder


def words_of(command: str, inputs: Path, out: Path) -> list[str]:
    folders = {"artifacts": DEFAULT_ARTIFACTS, "users": USERS, "held_out": few_held_out()}
    return command.format(inputs=inputs, out=out, **folders).split()


def run(command: str, inputs: Path, out: Path, *more: str) -> Result:
    return CliRunner().invoke(app, [*words_of(COMMANDS[command], inputs, out), *more])


@pytest.mark.parametrize("command", COMMANDS)
@pytest.mark.in_ci(*COMMANDS.keys() - {"package"})
def test_a_command_replaces_its_own_unedited_files_and_no_others(command: str, inputs: Path, tmp_path: Path) -> None:
    first = tmp_path / "first"
    first.mkdir()
    again = ["--force"] if command == "logins" else []
    for more in ([], again):
        result = run(command, inputs, first, *more)
        assert result.exit_code == 0, result.exception
    # Files of examples have names that no other file has, and their manifest reports a change as damage.
    names = [name for name in content_of(first) if not name.startswith(("sha256-", "vectors-"))]
    assert names
    for number, name in enumerate(names):
        foreign = tmp_path / f"foreign-{number}"
        (foreign / name).parent.mkdir(parents=True)
        (foreign / name).write_bytes(MINE)
        edited = shutil.copytree(first, tmp_path / f"edited-{number}")
        with (edited / name).open("ab") as file:
            file.write(b"\n")
        for folder in (foreign, edited):
            before = (names_in(folder), content_of(folder))
            result = run(command, inputs, folder)
            assert isinstance(result.exception, FedbusError), (name, result.output)
            assert str(folder / name) in result.exception.message
            assert (names_in(folder), content_of(folder)) == before
        assert not (foreign / RECEIPT).exists()


def test_an_export_leaves_another_projects_readme_and_model(inputs: Path, tmp_path: Path) -> None:
    for name in ("README.md", "inference.onnx"):
        (tmp_path / name).write_bytes(MINE)
    result = run("model", inputs, tmp_path)
    assert isinstance(result.exception, FedbusError)
    assert f"{tmp_path / 'README.md'} exists" in result.exception.message
    assert content_of(tmp_path) == {"README.md": MINE, "inference.onnx": MINE}


def test_a_dataset_without_a_receipt_is_prepared_again_unless_its_schema_was_edited(
    inputs: Path, tmp_path: Path
) -> None:
    for is_edited in (False, False, True):
        (tmp_path / RECEIPT).unlink(missing_ok=True)
        if is_edited:
            (tmp_path / "schema.json").write_text((tmp_path / "schema.json").read_text().replace("dose", "mg"))
        assert run("prepare", inputs, tmp_path).exit_code == int(is_edited)
    assert "mg" in (tmp_path / "schema.json").read_text()


@pytest.mark.parametrize("name", ["connection.json", "nats/nats-server.conf"])
def test_a_broker_refuses_a_store_with_another_programs_settings(tmp_path: Path, name: str) -> None:
    (tmp_path / "nats").mkdir()
    (tmp_path / name).write_bytes(MINE)
    result = CliRunner().invoke(app, ["broker", "--store", str(tmp_path), "--nats-port", "0"])
    assert isinstance(result.exception, FedbusError), result.output
    assert name in result.exception.message
    assert (tmp_path / name).read_bytes() == MINE


def test_sample_pictures_are_completed_but_replace_nothing(tmp_path: Path) -> None:
    command = ["data", "sample", "pictures", "-o", str(tmp_path)]
    assert CliRunner().invoke(app, command).exit_code == 0
    missing, edited, *_ = sorted(tmp_path.rglob("*.png"))
    missing.unlink()
    assert CliRunner().invoke(app, command).exit_code == 0
    assert missing.exists()
    edited.write_bytes(MINE)
    assert str(edited) in str(CliRunner().invoke(app, command).exception)
    assert edited.read_bytes() == MINE


def test_a_preparation_does_not_undo_the_labels_that_were_applied(inputs: Path, tmp_path: Path) -> None:
    def exit_code(command: str) -> int:
        return CliRunner().invoke(app, command.split()).exit_code

    prepare = f"data prepare {inputs}/pictures -o {tmp_path}/data"
    assert exit_code(prepare) == 0
    (tmp_path / "answers.json").write_text(json.dumps({load_dataset(tmp_path / "data").manifest.entries[0].id: "coat"}))
    match = f"data labels match {tmp_path}/answers.json --classes {inputs}/classes.txt -o {tmp_path}/labels.json"
    assert exit_code(match) == 0
    for _ in range(2):
        assert exit_code(f"data labels apply {tmp_path}/labels.json {tmp_path}/data") == 0
        assert exit_code(prepare) == 1
    assert [entry.label for entry in load_dataset(tmp_path / "data").manifest.entries] == ["coat"]


@pytest.mark.parametrize("command", ["fork {0} --at 1 -o {0}", "simulate --from {0} --record {0}/recording.jsonl.gz"])
def test_a_run_does_not_replace_the_recording_from_which_it_starts(inputs: Path, command: str) -> None:
    before = content_of(inputs / "run")
    result = CliRunner().invoke(app, command.format(inputs / "run").split())
    assert (result.exit_code, "replace" in result.output) == (2, True)
    assert content_of(inputs / "run") == before


def test_a_login_that_the_operator_completed_is_kept(tmp_path: Path) -> None:
    mine = "NATS_USER=gateway\nNATS_PASSWORD=x\nFEDBUS_GATEWAY_PORT=80\n"
    (tmp_path / "gateway.env").write_text(mine)
    result = run("logins", tmp_path, tmp_path)
    assert isinstance(result.exception, FedbusError)
    assert (tmp_path / "gateway.env").read_text() == mine
