"""What the command line takes, and what it says about the rest."""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest
import typer
from typer.testing import CliRunner

from fedbus import load_recording, simulate
from fedbus.agents.core.rounds.settings import SettingsConflictError
from fedbus.agents.core.schemas.run_config import AsynchronousSpec, Steps
from fedbus.agents.gateway.settings import GatewaySettings
from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS as ARTIFACTS
from fedbus.agents.runtime.bundled_files import DEFAULT_USERS_DATA
from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.agents.runtime.settings import variable
from fedbus.artifacts.manifest import load_manifest
from fedbus.bus.errors import FedbusError
from fedbus.cli.main import app, main
from fedbus.cli.shared.options import given_settings
from fedbus.dashboard.forms.new_run import read_form
from fedbus.requests.run_toml import as_toml
from fedbus.system.client_mix import MAX_CLIENTS, ClientMix, ClientMixError, parse_clients
from tests.support.builders import run_started
from tests.support.run_options import config_of_options, run_in_file

Fedbus = Callable[..., tuple[int, str, str]]


@pytest.fixture
def fedbus(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> Fedbus:
    """Run a command in this process, which is quicker than starting one, and return its exit code and both outputs."""

    def run(*arguments: str) -> tuple[int, str, str]:
        monkeypatch.setattr(sys, "argv", ["fedbus", *arguments])
        with pytest.raises(SystemExit) as ended:
            main()
        return int(ended.value.code or 0), *capsys.readouterr()

    return run


@pytest.mark.parametrize(
    ("text", "mix"),
    [
        ("browser:2", ClientMix(browser=2)),
        ("native:3", ClientMix(native=3)),
        ("browser:1,native:1", ClientMix(browser=1, native=1)),
        ("native:1, native:2", ClientMix(native=3)),
        ("none", ClientMix()),
        (f"native:{MAX_CLIENTS}", ClientMix(native=MAX_CLIENTS)),
    ],
)
def test_clients_are_named_by_kind_and_count(text: str, mix: ClientMix) -> None:
    assert parse_clients(text) == mix


@pytest.mark.parametrize("text", ["", "browser", "firefox:1", "native:0", "native:-1", f"native:{MAX_CLIENTS + 1}"])
def test_other_clients_are_refused(text: str) -> None:
    with pytest.raises(ClientMixError):
        parse_clients(text)


@pytest.mark.parametrize("kind", ["native", "browser"])
def test_fedbus_client_has_the_limit_of_the_option_clients(fedbus: Fedbus, kind: str) -> None:
    code, _, errors = fedbus("client", f"--{kind}", str(MAX_CLIENTS + 1))
    assert code == 2
    assert f"less than or equal to {MAX_CLIENTS}" in errors


@pytest.mark.parametrize(("quorum", "fraction"), [(1.0, 1.0), (0.5, 0.5), (30, 0.3), (100, 1.0)])
def test_a_quorum_is_a_share_or_a_count(quorum: float, fraction: float) -> None:
    config = config_of_options(artifacts=ARTIFACTS, users=100, examples=1, rounds=1, seed=0, quorum=quorum)
    assert config.quorum.fraction == pytest.approx(fraction)


@pytest.mark.parametrize("wrong", [{"quorum": 1.5}, {"quorum": 101}, {"labeller": "guess"}, {"train_on": "some"}])
def test_options_that_typer_cannot_check_are_checked(wrong: dict[str, object]) -> None:
    options: dict[str, object] = {"users": 100, "examples": 1, "rounds": 1, "seed": 0, "quorum": 1.0, **wrong}
    with pytest.raises(WrongUsageError if "quorum" in wrong else typer.BadParameter):
        config_of_options(artifacts=ARTIFACTS, **options)


def test_the_options_of_an_asynchronous_run_are_in_its_config_and_its_run_file(tmp_path: Path) -> None:
    options = {"artifacts": ARTIFACTS, "users": 9, "examples": 1, "rounds": 1, "seed": 0, "quorum": 1.0}
    assert config_of_options(**options).asynchronous is None
    config = config_of_options(**options, buffer=5, max_staleness=3)
    assert config.asynchronous == AsynchronousSpec(buffer=5, max_staleness=3)
    file = tmp_path / "run.toml"
    file.write_text(as_toml(run_started(config)))
    assert run_in_file(file).config.asynchronous == config.asynchronous
    file.write_text("[asynchronous]\nbufer = 5\n")
    with pytest.raises(FedbusError, match=r"no setting asynchronous\.bufer"):
        run_in_file(file)


def test_a_staleness_without_a_buffer_or_period_is_refused() -> None:
    options = {"artifacts": ARTIFACTS, "users": 9, "examples": 1, "rounds": 1, "seed": 0, "quorum": 1.0}
    with pytest.raises(SettingsConflictError, match=r"when.*new model"):
        config_of_options(**options, max_staleness=3)


def test_a_strategy_is_told_its_settings_and_the_config_says_all_of_them() -> None:
    options = {"artifacts": ARTIFACTS, "users": 1, "examples": 1, "rounds": 1, "seed": 0, "quorum": 1.0}
    config = config_of_options(**options, strategy="fedadam", strategy_set=["server_learning_rate=0.1", "tau=1e-2"])
    assert config.strategy_settings == {"server_learning_rate": 0.1, "beta1": 0.9, "beta2": 0.99, "tau": 0.01}
    # A config without settings is, byte for byte, what it was before there were any: so is its digest.
    assert "strategy_settings" not in config_of_options(**options, strategy="fedavg").model_dump_json()
    given = given_settings({"strategy_set": ["a=1", "b=0.5", "c=true", "d=x=y"]})
    assert given["strategy_settings"] == {"a": 1, "b": 0.5, "c": True, "d": "x=y"}


@pytest.mark.parametrize("texts", [["tau"], ["=1"], ["tau=1", "tau=2"]])
def test_a_setting_is_a_name_and_a_value_once(texts: list[str]) -> None:
    with pytest.raises(typer.BadParameter):
        given_settings({"strategy_set": texts})


@pytest.mark.parametrize(
    ("arguments", "code"),
    [
        (["--strategy", "fedprox"], "strategy_unknown"),
        (["--strategy", "fedadam", "--strategy-set", "learning_rate=1"], "strategy_settings"),
        (["--encoding", "int4"], "encoding"),
    ],
)
@pytest.mark.parametrize("command", [["run", "start"], ["demo", "--clients", "none"]])
def test_an_unknown_strategy_or_setting_is_refused_before_anything_is_started(
    fedbus: Fedbus, command: list[str], arguments: list[str], code: str
) -> None:
    exit_code, _, said = fedbus(*command, *arguments)
    assert exit_code == 1
    assert f"[{code}]" in said


def test_the_learning_rate_comes_from_the_artifacts_unless_it_is_given() -> None:
    options = {"artifacts": ARTIFACTS, "users": 1, "examples": 1, "rounds": 1, "seed": 0, "quorum": 1.0}
    assert config_of_options(**options).training.learning_rate == load_manifest(ARTIFACTS).optimizer.learning_rate
    assert config_of_options(**options, learning_rate=0.5).training.learning_rate == 0.5


@pytest.mark.parametrize(
    ("asked", "found"), [({}, None), ({"clip_to_median": 3.0}, 3.0), ({"clip_to_median": 0}, None)]
)
def test_a_run_clips_to_the_median_if_it_is_told_to(asked: dict[str, float], found: float | None) -> None:
    config = config_of_options(artifacts=ARTIFACTS, users=3, examples=2, rounds=1, seed=0, quorum=1.0, **asked)
    assert config.clip_to_median == found


@pytest.fixture
def of_text(tmp_path: Path) -> Path:
    """Artifacts of which nothing is there but a manifest: that of a model of text."""
    manifest = json.loads((ARTIFACTS / "manifest.json").read_text())
    facts = {"architecture": "Letters", "tokens": 8, "classes": ["a", "b"], "parameters_total": 1, "licence": "MIT"}
    (tmp_path / "manifest.json").write_text(json.dumps(manifest | {"kind": "text", "model": facts}))
    return tmp_path


def test_the_kind_follows_from_the_artifacts_and_the_rest_from_the_kind(of_text: Path) -> None:
    options = {"artifacts": of_text, "data": of_text, "users": 1, "examples": 1, "rounds": 1, "seed": 0, "quorum": 1.0}
    config = config_of_options(**options)
    assert (config.kind, config.steps, config.labelling.error_rate) == ("text", Steps("all", 10, 0), 0.0)
    asked = config_of_options(**options, train_on="mismatched", batch_size=3, label_noise=0.2)
    assert (asked.steps, asked.labelling.error_rate) == (Steps("mismatched", 3, 0), 0.2)
    for wrong in ({"labeller": "openai"}, {"augmentations": 2}):
        with pytest.raises(SettingsConflictError):
            config_of_options(**options, **wrong)


def test_a_file_of_settings_says_the_same_as_options(of_text: Path) -> None:
    path = of_text / "run.toml"
    shutil.copytree(DEFAULT_USERS_DATA, of_text / "data")
    path.write_text("[sources]\nartifacts = '.'\ndata = 'data'\n[training]\nbatch_size = 3\n")
    read = run_in_file(path).config
    assert (read.kind, read.steps, read.labelling.error_rate) == ("text", Steps("all", 3, 0), 0.0)
    path.write_text(as_toml(run_started(read)))
    assert run_in_file(path).config == read


def test_a_run_has_no_time_limit_unless_it_is_given() -> None:
    options = {"artifacts": ARTIFACTS, "users": 1, "examples": 1, "rounds": 1, "seed": 0, "quorum": 1.0}
    assert config_of_options(**options, time_limit=2.5).training.time_limit_s == 2.5
    assert "time_limit_s" not in config_of_options(**options).model_dump_json()


def test_images_can_be_trained_on_in_batches() -> None:
    options = {"artifacts": ARTIFACTS, "users": 1, "examples": 1, "rounds": 1, "seed": 0, "quorum": 1.0}
    assert config_of_options(**options, train_on="all").steps == Steps("all", 10, 0)
    with pytest.raises(SettingsConflictError, match="batch size"):
        config_of_options(**options, batch_size=10)


@pytest.mark.parametrize(
    ("arguments", "says"),
    [
        (("demo", "--clients", "lynx:1"), "browser:N or native:N"),
        (("demo", "--usres", "3"), "--users"),
        (("demo", "--users", "0"), "greater than or equal to 1"),
        (("agent", "manager"), "labeller"),
        (("replay", "no-such-file"), "does not exist"),
        (("client",), "--native N or --browser N"),
    ],
)
def test_a_wrong_argument_gets_a_clear_line_and_a_hint(fedbus: Fedbus, arguments: tuple[str, ...], says: str) -> None:
    exit_code, _, said = fedbus(*arguments)
    assert exit_code == 2
    assert says in said
    assert len(said.strip().splitlines()) == 2


def test_the_help_of_agents_names_the_variable_of_the_gateways_port() -> None:
    assert variable(GatewaySettings, "port") in CliRunner().invoke(app, ["agent", "gateway", "--help"]).output


def test_the_help_names_every_command() -> None:
    done = subprocess.run([sys.executable, "-m", "fedbus", "--help"], capture_output=True, text=True, timeout=60)
    assert done.returncode == 0
    for command in ("demo", "up", "agent", "run", "round", "client", "watch", "record", "replay", "report", "doctor"):
        assert command in done.stdout


@pytest.mark.parametrize(
    ("command", "environment", "code"),
    [
        (["demo", "--clients", "native:1", "--labeller", "openai"], {"OPENAI_API_KEY": ""}, "openai_key_missing"),
        (["demo", "--clients", "native:1", "--labeller", "openai"], {"OPENAI_API_KEY": "a b"}, "openai_key_unusable"),
        (
            ["demo", "--clients", "native:1", "--labeller", "recorded"],
            {"FEDBUS_LABELS_FILE": ""},
            "labels_file_invalid",
        ),
        (["up"], {"OPENAI_API_KEY": "a b"}, "openai_key_unusable"),
    ],
)
def test_what_the_labeller_needs_of_this_machine_is_asked_for_before_anything_is_started(
    command: list[str], environment: dict[str, str], code: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    result = CliRunner(env=environment).invoke(app, command)
    assert isinstance(result.exception, FedbusError)
    assert result.exception.code == code
    assert list(tmp_path.iterdir()) == []


def test_a_run_with_a_model_that_is_shut_down_is_told_the_date_and_the_successor(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("OPENAI_BASE_URL", raising=False)
    options = {"artifacts": ARTIFACTS, "users": 2, "examples": 1, "rounds": 1, "seed": 0, "quorum": 1}
    config_of_options(**options, labeller="openai")
    config_of_options(**options, label_model="gpt-4o")
    assert capsys.readouterr().err == ""
    config_of_options(**options, labeller="openai", label_model="gpt-4o")
    assert "down on 14 January 2027; use gpt-6-luna instead (--label-model)" in capsys.readouterr().err


def test_a_settings_file_with_an_older_model_keeps_it(tmp_path: Path) -> None:
    config = config_of_options(
        artifacts=ARTIFACTS, users=2, examples=1, rounds=1, seed=0, quorum=1, label_model="gpt-4o"
    )
    path = tmp_path / "run.toml"
    path.write_text(as_toml(run_started(config)))
    assert run_in_file(path).config == config


def test_commands_python_and_the_form_have_the_same_defaults(fedbus: Fedbus, tmp_path: Path) -> None:
    recording = tmp_path / "trial.jsonl"
    assert fedbus("simulate", "--users", "3", "--rounds", "1", "--record", str(recording))[0] == 0
    command, program = load_recording(recording).view, simulate(users=3, rounds=1).view
    assert command.started.config == program.started.config == read_form({"users": "3", "rounds": "1"}).run.config
    assert command.finished.final_model == program.finished.final_model
    assert (command.started.config.strategy, command.started.config.clip_to_median) == ("fedavg", None)


def test_the_folder_of_a_model_that_labels_is_stored_with_its_whole_path(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    (tmp_path / "here" / "model").mkdir(parents=True)
    options = {"artifacts": ARTIFACTS, "users": 1, "examples": 1, "rounds": 1, "seed": 0, "quorum": 1.0}
    given = config_of_options(**options, labeller="model:here/model").labelling
    (tmp_path / "here" / "run.toml").write_text('[labelling]\nprovider = "model"\nmodel = "model"')
    read = run_in_file(tmp_path / "here" / "run.toml").config.labelling
    assert [(spec.provider, spec.model) for spec in (given, read)] == [("model", str(tmp_path / "here" / "model"))] * 2
    assert config_of_options(**options, labeller="model:microsoft/resnet-50").labelling.model == "microsoft/resnet-50"
    for wrong in ("model", "model:", "openai:gpt"):
        with pytest.raises(typer.BadParameter):
            config_of_options(**options, labeller=wrong)
