"""Check that a newcomer finds each package on the map, and that it explains itself."""

from __future__ import annotations

import ast
import pkgutil
import re
from pathlib import Path

from tests.support.packages import PACKAGES

ROOT = Path(__file__).parents[3]


def test_every_package_is_on_the_map() -> None:
    page = (ROOT / "CONTRIBUTING.md").read_text()
    folders = page.partition("## Where things go")[2].split("```")[1].split()
    assert len(PACKAGES) > 15
    assert [package for package in PACKAGES if f"{Path(package).name}/" not in folders] == []


def test_the_pages_for_contributors_name_only_files_that_exist() -> None:
    pages = [ROOT / "CONTRIBUTING.md", *(ROOT / "docs/project").rglob("*.md")]
    tops = "|".join(("agents", "artifacts", "browser_client", "bus", "data", "docs", "fedbus", "generators", "tests"))
    named = {path for page in pages for path in re.findall(rf"`((?:{tops})/[\w/.]+)`", page.read_text())}
    assert "fedbus/cli/main.py" in named
    assert {path for path in named if not (ROOT / path).exists()} == set()


def test_no_package_has_more_than_a_quarter_of_the_python() -> None:
    lines = {name: sum(file.read_text().count("\n") for file in (ROOT / name).rglob("*.py")) for name in PACKAGES}
    assert max(lines.values()) <= sum(lines.values()) / 4, lines


def test_a_package_of_several_modules_names_the_one_to_open_first() -> None:
    for file in (file for name in PACKAGES for file in (ROOT / name).rglob("__init__.py")):
        parts = [module.name for module in pkgutil.iter_modules([file.parent])]
        docstring = ast.get_docstring(ast.parse(file.read_text())) or ""
        assert len(parts) < 3 or any(f"``{part}" in docstring for part in parts), file
