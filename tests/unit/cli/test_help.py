"""Help fits on one screen, and ``--help-all`` has the rest."""

from __future__ import annotations

import re

import pytest
from typer.main import get_command
from typer.testing import CliRunner

from fedbus.cli.main import COMMANDS, OVERVIEW, app
from fedbus.cli.shared.console import console
from fedbus.cli.sites import site


@pytest.fixture(autouse=True)
def _usual_terminal(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(console, "_width", 80)


def screen(*words: str) -> str:
    result = CliRunner().invoke(app, words, catch_exceptions=False)
    assert result.exit_code == 0
    return result.output


def all_commands(command, words=()):
    yield words, command
    for name in list(getattr(command, "commands", ())):
        yield from all_commands(command.commands[name], (*words, name))


def test_the_first_screen_describes_ten_commands_and_names_the_others() -> None:
    shown = screen("--help")
    assert len(shown.splitlines()) <= 40
    assert list(OVERVIEW["Main commands"]) == list(COMMANDS["Main commands"])
    assert len(COMMANDS["Main commands"]) == 10
    assert {name for names in COMMANDS.values() for name in names} <= set(re.findall(r"[\w-]+", shown))


def test_each_help_fits_and_help_all_describes_every_option() -> None:
    for words, command in all_commands(get_command(app)):
        short, full = screen(*words, "--help"), screen(*words, "--help-all")
        assert len(short.splitlines()) <= 60, words
        assert max(map(len, short.splitlines())) <= 80, words
        assert short.strip() == full.strip() or "--help-all" in short, words
        assert not re.search(r"[<>]=|\b[nx][<>]|<[nx]\b|\[\]", short + full), words
        for option in command.params:
            assert option.hidden or " ".join((option.help or "").split()) in " ".join(full.split()), (
                words,
                option.name,
            )


@pytest.mark.parametrize("command", ["demo", "simulate", "run start"])
def test_a_command_that_starts_runs_shows_the_main_settings(command: str) -> None:
    described = set(re.findall(r"(?m)^  --([\w-]+)", screen(*command.split(), "--help")))
    assert {"data", "model", "users", "examples", "rounds", "labeller", "strategy", "quorum", "seed"} <= described
    assert "ditto" not in described


def test_the_help_of_sites_describes_each_of_their_commands() -> None:
    for heading, commands in site.COMMANDS.items():
        assert list(site.OVERVIEW[heading]) == list(commands)
