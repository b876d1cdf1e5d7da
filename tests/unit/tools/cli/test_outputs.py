"""Commands replace their own earlier files, and no others."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
from typer.testing import CliRunner, Result

from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS, DEFAULT_HELD_OUT_DATA
from fedbus.bus.errors import FedbusError
from fedbus.data.dataset import load_dataset
from fedbus.data.fashion_mnist import USERS
from fedbus.data.user_dataset import encode_examples
from fedbus.tools.cli.main import app
from tests.unit.data.pictures import picture, save

COMMANDS = {
    "evaluate": "evaluate --model {artifacts} --model {artifacts} --data {inputs}/shard.safetensors -o {out}",
    "export": "data export {users} -o {out}",
    "partition": "data partition {users} --users 3 -o {out}/shares.json --picture {out}/shares.png",
    "duplicates": "data duplicates {inputs}/pictures -o {out}/groups.json",
    "labels": "data labels match {inputs}/answers.json --classes {inputs}/classes.txt -o {out}/labels.json",
    "site": "site prepare {users} --name here --users 2 -o {out}",
    "logins": "nats-config -o {out}",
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
    return folder


def run(command: str, inputs: Path, out: Path, *more: str) -> Result:
    said = COMMANDS[command].format(artifacts=DEFAULT_ARTIFACTS, users=USERS, inputs=inputs, out=out)
    return CliRunner().invoke(app, [*said.split(), *more])


@pytest.mark.parametrize("command", COMMANDS)
def test_a_command_replaces_its_own_files_and_no_others(command: str, inputs: Path, tmp_path: Path) -> None:
    first = tmp_path / "first"
    first.mkdir()
    again = ["--force"] if command == "logins" else []
    for more in ([], again):
        result = run(command, inputs, first, *more)
        assert result.exit_code == 0, result.exception
    # Examples of a site are named after their digest, which no other file has.
    names = [path.name for path in first.iterdir() if not path.name.startswith("sha256-")]
    assert names
    for name in names:
        folder = tmp_path / f"with {name}".replace(" ", "-")
        folder.mkdir()
        (folder / name).write_bytes(MINE)
        result = run(command, inputs, folder)
        assert isinstance(result.exception, FedbusError), (name, result.output)
        assert result.exception.code in ("output_taken", "config_exists")
        assert [path.name for path in folder.iterdir()] == [name]
        assert (folder / name).read_bytes() == MINE


def test_a_login_that_the_operator_completed_is_kept(tmp_path: Path) -> None:
    mine = "NATS_USER=gateway\nNATS_PASSWORD=x\nFEDBUS_GATEWAY_PORT=80\n"
    (tmp_path / "gateway.env").write_text(mine)
    result = run("logins", tmp_path, tmp_path)
    assert isinstance(result.exception, FedbusError)
    assert (tmp_path / "gateway.env").read_text() == mine
