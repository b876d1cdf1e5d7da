"""A command that cannot begin its work has changed nothing."""

from __future__ import annotations

import shlex
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest
from typer.testing import CliRunner

from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS
from fedbus.artifacts.manifest import load_manifest
from fedbus.bus.errors import FedbusError, PortTakenError, StoreLockedError
from fedbus.bus.process.folder_locks import FolderBusyError, claimed
from fedbus.bus.process.systems import locked_file
from fedbus.cli.main import app
from fedbus.preparing.server_run import RunOnServer
from fedbus.sites.records.audit import SENT_LOG
from tests.support.folders import content_of
from tests.unit.data.pictures import picture, save
from tests.unit.demo.test_folder import interrupt


@pytest.fixture
def busy_port(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[int]:
    monkeypatch.chdir(tmp_path)
    with socket.create_server(("127.0.0.1", 0)) as server:
        yield server.getsockname()[1]


def assert_refused(command: str, error: type[FedbusError]) -> None:
    before = (sorted(Path().rglob("*")), content_of(Path()))
    result = CliRunner().invoke(app, shlex.split(command))
    assert isinstance(result.exception, error), result.output
    assert (sorted(Path().rglob("*")), content_of(Path())) == before


@pytest.mark.parametrize(
    "command",
    [
        "demo --clients native:1 --out interrupted --port {}",
        "demo --clients native:1 --out interrupted --rounds 7 --port {}",
        "demo --clients native:1 --port {}",
        "up --nats-port 0 --port {}",
        "up --port 0 --nats-port {}",
        "up --port 0 --nats-port 0 --metrics-port {}",
        "broker --nats-port {}",
        "lesson --host 127.0.0.1 --model interrupted --port {}",
    ],
)
def test_a_busy_port(busy_port: int, command: str) -> None:
    interrupt(Path("interrupted"), {})
    assert_refused(command.format(busy_port), PortTakenError)


def test_a_store_that_a_broker_of_another_cluster_size_uses(busy_port: int) -> None:
    Path("store/nats").mkdir(parents=True)
    with locked_file(Path("store/nats/lock")):
        assert_refused(f"up --store store --cluster 3 --nats-port 0 --port {busy_port}", StoreLockedError)


@pytest.mark.parametrize("command", ["demo --clients native:1 --out out --port {}", "sweep missing.toml --out out"])
def test_a_folder_that_another_command_uses(busy_port: int, command: str) -> None:
    Path("out").mkdir()
    with claimed(Path("out")):
        assert_refused(command.format(busy_port), FolderBusyError)


def test_a_second_site_is_refused_before_it_reads_its_data(busy_port: int) -> None:
    Path("table.csv").write_bytes(b"\0")
    with locked_file(Path(SENT_LOG)):
        command = f"site join http://127.0.0.1:{busy_port} --data table.csv --token fb_0123abcd_secret"
        assert "already running" in CliRunner().invoke(app, command).output


def test_a_demo_that_fails_names_no_deleted_path_and_each_skipped_file_once(
    busy_port: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(*arguments: object, **options: object) -> None:
        raise FedbusError("refused")

    monkeypatch.setattr(RunOnServer, "label", refuse)
    classes = load_manifest(DEFAULT_ARTIFACTS, verify=False).model.classes
    for number in range(100):
        save(picture(number, (28, 28)).convert("L"), Path("photos", classes[number % 10], f"{number}.png"))
    Path("photos", classes[0], "broken.png").write_text("no photo")
    result = CliRunner().invoke(app, "demo --clients native:1 --data photos --out unfinished")
    assert str(result.exception).startswith("refused"), result.output
    assert result.output.count("broken.png") == 1
    assert "unfinished" not in result.output
    assert not Path("unfinished").exists()


def test_a_helper_with_a_bad_address_makes_no_key(busy_port: int) -> None:
    assert_refused("helper --name other --token secret --gateway http://gateway.invalid", FedbusError)
