"""Check that the documentation explains every environment variable, and names none that does not exist."""

from __future__ import annotations

import re
from pathlib import Path

import pytest
from pydantic_settings import BaseSettings

from fedbus.agents.runtime.environment_checks import settings_classes
from fedbus.agents.runtime.settings import variable, variables
from tests.support.packages import PACKAGES

ROOT = Path(__file__).parents[3]
ROWS = {
    row[1].strip(): row[4].strip()
    for line in (ROOT / "docs" / "reference" / "settings.md").read_text().splitlines()
    if len(row := re.split(r"(?<!\\)\|", line)) == 6
}
PAGES = [ROOT / "README.md", *(path for path in (ROOT / "docs").rglob("*.md") if path.name != "upgrading.md")]
"""All pages but the one that lists earlier names."""
FOR_TESTS = {"FEDBUS_CRASH_AT", "FEDBUS_CRASH_ONCE"}


@pytest.mark.parametrize("settings", settings_classes())
def test_every_setting_is_explained(settings: type[BaseSettings]) -> None:
    names = {variable(settings, field) for field in settings.model_fields}
    assert {name for name in names - FOR_TESTS if not ROWS.get(f"`{name}`")} == set()


def test_every_variable_in_the_documentation_is_read_somewhere() -> None:
    named = {name for page in PAGES for name in re.findall(r"`((?:FEDBUS|NATS|OPENAI)_[A-Z_]+)`", page.read_text())}
    sources = "".join(path.read_text() for folder in PACKAGES for path in (ROOT / folder).rglob("*.py"))
    sources += (ROOT / "compose.yaml").read_text() + (ROOT / ".ci" / "needs.sh").read_text()
    known = set().union(*map(variables, settings_classes())) | set(re.findall(r"FEDBUS_[A-Z_]+", sources))
    assert named - known == set()


def test_every_variable_that_a_program_names_is_a_setting() -> None:
    sources = [path.read_text() for folder in PACKAGES for path in (ROOT / folder).rglob("*.py")]
    named = {name for text in sources for name in re.findall(r"\bFEDBUS_[A-Z_]*[A-Z]\b", text)}
    assert named - set().union(*map(variables, settings_classes())) == set()
