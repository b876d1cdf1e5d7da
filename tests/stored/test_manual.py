"""The names that the release's manual teaches still work. ``tests/commands/test_released_pages.py`` runs its pages."""

from __future__ import annotations

import pkgutil
import re
from collections.abc import Callable, Iterator
from typing import Any

import pytest
import typer.main

from fedbus.agents.core.schemas.setting_list import all_settings
from fedbus.agents.runtime.environment_checks import settings_classes
from fedbus.agents.runtime.settings import variables
from fedbus.cli.main import app
from generators.gateway_routes import routes
from tests.stored import public_api
from tests.stored.public_api import api_faults, call_of
from tests.stored.released_manual import released_files

FILES = released_files()
PAGES = "\n".join(text for name, text in FILES.items() if name.endswith(".md"))
REMOVED_FROM_PYTHON = {
    *("recording", "Fedbus.page", "Fedbus.run", "Run.finished", "strategies.Strategy.gather"),
    *("Images.facts", "Text.facts", "Vectors.facts", "RunConfig.has_real_users", "RunConfig.real_users"),
    *("settings.PrepareOptions.distinct", "settings.PrepareOptions.gaps", "settings.SourcesSettings.sites"),
}
"""The changelog has the replacements of these names, and of all others below."""
REMOVED_MODULES = {"fedbus.tools.scenario.photos"}
REMOVED_FROM_EVENTS = ("FORM", "SAID_BY")
REMOVED_KEYWORDS = (("Fedbus", "page"), ("prepare", "distinct"), ("prepare", "gaps"))
REMOVED_OPTIONS = {
    *("data prepare --distinct", "data prepare --for-new-model", "data prepare --gaps"),
    *("demo --photos", "demo --no-photos", "up --sites", "run start --site"),
}
REMOVED_COMMANDS = {"site prepare", "site up"}
REMOVED_KEYS = {"sources.sites"}
REMOVED_VARIABLES = {"FEDBUS_SITE_FOLDER", "FEDBUS_SITE_HUB"}
REMOVED_PATHS = {"GET /runs/{run}/report-with-photos.html"}


def test_each_call_of_the_api_still_binds() -> None:
    before = public_api.parsed(FILES["public_api.json"])
    assert "fedbus.Run.cancel" in before
    before = {name: call for name, call in before.items() if not name.endswith(REMOVED_FROM_EVENTS)}
    expected = {f"fedbus.{name} is gone" for name in REMOVED_FROM_PYTHON}
    expected |= {f"fedbus.{name} takes no keyword {keyword}" for name, keyword in REMOVED_KEYWORDS}
    assert set(api_faults(before, public_api.public_api())) == expected


def test_each_import_works() -> None:
    names = set(re.findall(r"\bfedbus\.(?:agents|artifacts|bus|data|tools)(?:\.\w+)+", PAGES))
    for module, imported in re.findall(r"from (fedbus[\w.]*) import (\w+(?:, \w+)*)", PAGES):
        names.update(f"{module}.{name}" for name in imported.split(", "))
    assert "fedbus.strategies.Strategy" in names
    for name in names - {"fedbus.agents.NAME", *REMOVED_MODULES}:
        pkgutil.resolve_name(name)


def documented_options() -> Iterator[tuple[str, str]]:
    """Yield each command with each option that the reference lists for it."""
    for command, section in re.findall(
        r"(?ms)^#+ fedbus ([a-z -]+)$(.*?)(?=^#|\Z)", FILES["docs/reference/commands.md"]
    ):
        yield command, "--help"
        for cell in re.findall(r"(?m)^\| `(-[^`]+)`", section):
            yield from ((command, option) for option in cell.split(", "))
    for option in re.findall(r"(?m)^\| `[\w.]+` \| `(--[\w-]+)`", FILES["docs/reference/run_settings.md"]):
        yield "run start", option


def options_of(words: str) -> set[str]:
    """Return the options of a command, or none if it does not exist."""
    command: Any = typer.main.get_command(app)
    for word in words.split():
        command = command and command.get_command(None, word)
    if command is None:
        return set()
    return {"--help", *(name for option in command.params for name in (*option.opts, *option.secondary_opts))}


def test_each_command_has_its_options() -> None:
    documented = set(documented_options())
    assert {("data prepare", "--label"), ("run start", "--examples")} < documented
    today = {command: options_of(command) for command in dict(documented)}
    assert {command for command, options in today.items() if not options} == REMOVED_COMMANDS
    kept = {(command, option) for command, option in documented if command not in REMOVED_COMMANDS}
    assert {f"{command} {option}" for command, option in kept if option not in today[command]} == REMOVED_OPTIONS


def test_each_key_of_a_run_file_is_a_setting() -> None:
    documented = set(re.findall(r"(?m)^\| `([\w.]+)` \|", FILES["docs/reference/run_settings.md"]))
    assert "examples_per_user" in documented
    assert documented - {setting.key for setting in all_settings().values()} == REMOVED_KEYS


def test_each_environment_variable_is_read() -> None:
    documented = set(re.findall(r"(?m)^\| `([A-Z_]+)` \|", FILES["docs/reference/settings.md"]))
    assert "FEDBUS_GATEWAY_BAN_S" in documented
    assert documented.difference(*map(variables, settings_classes())) == REMOVED_VARIABLES


def test_each_http_path_is_served() -> None:
    documented = set(re.findall(r"(?m)^\| `((?:GET|POST|WS) /[^`]*)` \|", FILES["docs/reference/http.md"]))
    assert "GET /runs" in documented
    assert documented - dict(routes()).keys() == REMOVED_PATHS


@pytest.mark.parametrize(
    ("today", "faults"),
    [
        (lambda bus, name="", *, go=True: None, []),
        (lambda bus, name="", log=None, *, go=True, wait=False: None, []),
        (lambda bus, name="", go=True: None, []),
        (lambda bus, name, *, go=True: None, ["needs name"]),
        (lambda bus, name="", *, go=True, log: None, ["needs log"]),
        (lambda bus, log=None, name="", *, go=True: None, ["has not name as its argument 2"]),
        (lambda bus, *, name="", go=True: None, ["takes no argument 2"]),
        (lambda bus, name="": None, ["takes no keyword go"]),
        (None, ["cannot be called"]),
    ],
)
def test_the_comparison_finds_what_breaks_a_call(today: Callable[..., None] | None, faults: list[str]) -> None:
    before = {"start": call_of(lambda bus, name="", *, go=True: None)}
    assert list(api_faults(before, {"start": call_of(today)})) == [f"start {fault}" for fault in faults]
    assert list(api_faults(before, {})) == ["start is gone"]
