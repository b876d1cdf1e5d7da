"""Check that commands and names in the documentation of earlier versions still work."""

from __future__ import annotations

import importlib
import importlib.util
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
import typer.main
from typer.testing import CliRunner

from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS as ARTIFACTS
from fedbus.agents.runtime.environment_checks import settings_classes
from fedbus.agents.runtime.settings import variables
from fedbus.bus.recording.files import RecordingContent
from fedbus.tools.cli.main import app
from fedbus.tools.run_control.parsing import RunFileError
from tests.support.run_options import config_of_options, run_in_file

ROOT = Path(__file__).parents[3]
MODULES = """
agents.aggregator agents.client agents.dispatcher agents.evaluator agents.gateway agents.healthcheck agents.labeller
agents.runtime.health agents.words benchmarks benchmarks.bench_encodings benchmarks.bench_gateway
benchmarks.bench_reduced
benchmarks.bench_split benchmarks.torch_loop bus.asyncapi tests.vectors.make_vectors
"""
"""Modules for ``python -m`` in earlier documentation."""
IMPORTS = [
    ("agents.core.strategies.gathering", "EachUpdate"),
    ("agents.core.strategies.gathering", "RunningMean"),
    ("agents.core.strategies.strategy", "Step"),
    ("agents.core.strategies.strategy", "Strategy"),
    ("fedbus.events", "ModelEvaluated"),
]
COMMANDS = [
    "agent", "artifacts build", "artifacts show", "broker", "client", "clients", "data duplicates", "data export",
    "data import", "data partition", "data prepare", "data sample", "demo", "dlq list", "dlq retry", "dlq show",
    "doctor", "env", "evaluate", "export", "gc", "model export", "nats-config", "page", "profile", "record", "replay",
    "report", "round start", "run cancel", "run list", "run show", "run start", "site prepare", "site up",
    "token create", "token list", "token revoke", "top", "up", "verify", "watch",
]  # fmt: skip
OPTIONS = {
    "run start": "--go --images --select --over-norm",
    "demo": "--images --select",
    "artifacts build": "--prefix --license",
    "data prepare": "--speaker --license",
    "data partition": "--images",
    "site prepare": "--images",
}
"""Options by command."""
RUN_FILE = """
images_per_user = 7
over_norm = "refuse"
max_update_norm = 2.0
[training]
select = "mismatched"
"""
NEW_RUN_FILE = """
examples_per_user = 7
norm_action = "reject"
max_update_norm = 2.0
[training]
train_on = "misclassified"
"""
ROUTES = """
/clients /form /healthz /me /metrics /objects/{sha256} /readyz /runs /runs/{run}/events /runs/{run}/scaling
"""
OF_COMPOSE = "BALANCED_PAGE BROKERS ENTRANCE JOIN_TOKEN PAGE"
OF_PROCESSES = """
AGGREGATOR_SHARED_MB CHROMIUM CRASH_AT CRASH_ONCE GATEWAY_ADMIN_TOKEN GATEWAY_CA GATEWAY_CHUNK_BYTES GATEWAY_HEARTBEAT_S
GATEWAY_HOST GATEWAY_HOSTS GATEWAY_ISOLATION GATEWAY_JOIN_TOKEN GATEWAY_LEASE_S GATEWAY_MAX_ADDRESS_REJECTIONS
GATEWAY_MAX_CLIENTS GATEWAY_MAX_CONNECTIONS GATEWAY_MAX_ERRORS GATEWAY_MAX_FAILURES GATEWAY_MAX_REJECTIONS
GATEWAY_MAX_SPOOL_BYTES GATEWAY_MAX_TOKEN_TASKS GATEWAY_MAX_TOKEN_WATCHERS GATEWAY_MAX_UPLOAD_BYTES GATEWAY_MAX_WATCHERS
GATEWAY_MESSAGES_PER_S GATEWAY_OPERATOR_PASSWORD GATEWAY_ORIGINS GATEWAY_PORT GATEWAY_REQUEST_S GATEWAY_SHUT_OUT_S
GATEWAY_SPOOL_DIR GATEWAY_STALL_S GATEWAY_STATIC_DIR GATEWAY_TLS_CERT GATEWAY_TLS_KEY GATEWAY_URL GATEWAY_URL_FILE
LABELLER_ATTEMPTS LABELLER_CACHE LABELLER_MATCH_THRESHOLD LABELLER_MAX_BACKOFF_S LABELLER_MAX_COST
LABELLER_REQUEST_TIMEOUT_S LABELS_FILE LOG_BYTES LOG_JSON METRICS_HOST METRICS_PORT REPLICAS SITE_FOLDER
SITE_HUB STRATEGIES
"""
"""Environment variables without their prefix FEDBUS_."""
moved = pytest.mark.filterwarnings("ignore:the package .* is part of fedbus now:DeprecationWarning")


@pytest.fixture(autouse=True)
def _first_import(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let each test import the old packages for the first time, which is when they warn."""
    for name in [name for name in sys.modules if name.partition(".")[0] in ("agents", "bus")]:
        monkeypatch.delitem(sys.modules, name)


@moved
@pytest.mark.parametrize("name", MODULES.split())
def test_modules_for_python_m_still_exist(name: str) -> None:
    found = importlib.util.find_spec(name)
    assert found is not None
    if found.submodule_search_locations:
        assert importlib.util.find_spec(f"{name}.__main__") is not None


@moved
@pytest.mark.parametrize(("module", "name"), IMPORTS)
def test_imported_names_still_exist(module: str, name: str) -> None:
    assert hasattr(importlib.import_module(module), name)


def find_command(words: str) -> Any:
    """Return a command by its name or alias."""
    command: Any = typer.main.get_command(app)
    for word in words.split():
        command = command.get_command(None, word)
        assert command is not None, words
    return command


def test_commands_still_exist() -> None:
    for words in COMMANDS:
        find_command(words)


@pytest.mark.parametrize(("words", "options"), OPTIONS.items())
def test_every_option_is_accepted_and_hidden(words: str, options: str) -> None:
    command = find_command(words)
    context = command.make_context(words, [], resilient_parsing=True)
    accepted = command.make_parser(context)._long_opt
    shown = {name for option in command.params for name in option.opts}
    for name in options.split():
        assert name in accepted
        assert name not in shown


@pytest.mark.parametrize(("group", "name"), [("", "page"), ("data", "import")])
def test_the_help_shows_only_the_new_name_of_a_command(group: str, name: str) -> None:
    assert name not in find_command(group).list_commands(None)
    assert f" {name} " not in CliRunner().invoke(app, [*group.split(), "--help"]).output


@pytest.mark.parametrize(
    ("earlier", "new"),
    [
        ({"train_on": "mismatched"}, {"train_on": "misclassified"}),
        ({"norm_action": "refuse"}, {"norm_action": "reject"}),
    ],
)
def test_earlier_values_of_options_give_the_same_run(earlier: dict[str, str], new: dict[str, str]) -> None:
    options: dict[str, Any] = {"artifacts": ARTIFACTS, "users": 1, "examples": 1, "rounds": 1, "seed": 0, "quorum": 1.0}
    assert config_of_options(**options, **earlier) == config_of_options(**options, **new)


def test_run_files_with_earlier_and_new_names_give_the_same_run(tmp_path: Path) -> None:
    earlier, new = tmp_path / "earlier.toml", tmp_path / "new.toml"
    earlier.write_text(RUN_FILE)
    new.write_text(NEW_RUN_FILE)
    config = run_in_file(earlier).config
    assert config == run_in_file(new).config
    assert (config.images_per_user, config.over_norm, config.training.select) == (7, "refuse", "mismatched")


def test_a_run_file_with_both_names_of_a_setting_is_rejected(tmp_path: Path) -> None:
    file = tmp_path / "run.toml"
    file.write_text("images_per_user = 7\nexamples_per_user = 7\n")
    with pytest.raises(RunFileError, match="examples_per_user and images_per_user are the same setting"):
        run_in_file(file)


def test_http_paths_still_exist(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.syspath_prepend(ROOT / "generators")
    served = dict(importlib.import_module("write_reference").routes())
    assert [route for route in ROUTES.split() if f"GET {route}" not in served] == []


def test_environment_variables_are_still_read() -> None:
    known = set[str]().union(*map(variables, settings_classes()))
    assert {f"FEDBUS_{name}" for name in OF_PROCESSES.split()} <= known
    compose = (ROOT / "compose.yaml").read_text()
    assert [name for name in OF_COMPOSE.split() if f"${{FEDBUS_{name}" not in compose] == []


def test_an_earlier_command_runs_with_a_warning_of_one_line() -> None:
    done = subprocess.run(
        [sys.executable, "-m", "bus.asyncapi", "--check"],
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
        cwd=ROOT,
    )
    assert done.returncode == 0
    (warning,) = done.stderr.splitlines()
    assert warning.endswith("python -m bus.asyncapi is deprecated, use python -m fedbus.agents.core.schemas")


def test_the_replay_test_of_an_earlier_readme_passes_with_a_warning(recorded_run: RecordingContent) -> None:
    with pytest.warns(DeprecationWarning, match="part of fedbus now"):
        from agents.core.replay import replay_run
    outcome = replay_run(recorded_run.events, recorded_run.objects, roles=["aggregator"], held_out=None)  # type: ignore[operator]
    assert outcome.differences == []
    assert outcome.final_model == outcome.models[2]
    assert outcome.checked["aggregator"] == 4
