"""A command imports what it needs and no more: most of them end before what trains, serves or draws is loaded."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Collection
from pathlib import Path

import pytest
from typer.testing import CliRunner

from fedbus.cli.main import COMMANDS, RUN_COMMANDS, app

HEAVY = {"PIL", "httpx2", "matplotlib", "numpy", "onnx", "onnxruntime", "openai", "rapidfuzz", "starlette", "torch"}
HEAVY |= {"transformers", "uvicorn", "watchfiles"}
WATCHED = """
import sys
from fedbus.cli.main import main
for command in sys.argv[1:]:
    sys.argv[1:] = command.split()
    try:
        main()
    except SystemExit:
        pass
    print("imported", *{name.partition(".")[0] for name in sys.modules}, file=sys.stderr)
"""


def imported(folder: Path, *commands: str) -> dict[str, set[str]]:
    """Run commands in one new process, and return the packages that are loaded after each."""
    kept = {name: value for name, value in os.environ.items() if not name.startswith(("FEDBUS_", "NATS_"))}
    done = subprocess.run(
        [sys.executable, "-c", WATCHED, *commands], cwd=folder, env=kept, capture_output=True, text=True, check=False
    )
    lines = [line.split()[1:] for line in done.stderr.splitlines() if line.startswith("imported ")]
    assert len(lines) == len(commands), done.stderr
    return {command: set(names) for command, names in zip(commands, lines, strict=True)}


def test_the_version_and_the_help_cost_almost_nothing(tmp_path: Path) -> None:
    assert not imported(tmp_path, "--version", "--help")["--help"] & (HEAVY | {"nats", "pydantic"})


def test_what_only_asks_the_bus_loads_nothing_that_trains_serves_or_draws(tmp_path: Path) -> None:
    commands = ("env", "dashboard", "run list --help", "token --help", "dlq --help", "agent --help")
    heavy = {command: names & HEAVY for command, names in imported(tmp_path, *commands).items()}
    assert heavy == {command: set() for command in commands}


def test_not_even_all_of_them_together_load_a_runtime_or_a_web_server(tmp_path: Path) -> None:
    assert not imported(tmp_path, "--help-all")["--help-all"] & {
        "matplotlib",
        "onnx",
        "onnxruntime",
        "openai",
        "torch",
        "uvicorn",
    }


@pytest.mark.parametrize(
    ("words", "names"), [((), [name for those in COMMANDS.values() for name in those]), (("run",), RUN_COMMANDS)]
)
def test_every_command_is_listed_and_has_help(words: tuple[str, ...], names: Collection[str]) -> None:
    listed = CliRunner().invoke(app, [*words, "--help-all"]).output
    for name in names:
        assert f" {name} " in listed
        said = CliRunner().invoke(app, [*words, name, "--help"])
        assert said.exit_code == 0
        assert f"Usage: fedbus {' '.join([*words, name])}" in said.output
