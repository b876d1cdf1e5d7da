"""Check that the module names of earlier versions lead to today's modules."""

from __future__ import annotations

import importlib
import pkgutil
import re
import subprocess
import sys
from pathlib import Path

import pytest

from fedbus.old_names import MOVED, new_name
from tests.upgrade.releases import COMMITS, ROOT, is_known


def is_module(name: str) -> bool:
    path = ROOT.joinpath(*name.split("."))
    return path.with_suffix(".py").is_file() or (path / "__init__.py").is_file()


def test_each_old_name_leads_to_a_module_and_hides_none() -> None:
    assert [old for old in MOVED if not is_module(new_name(old))] == []
    assert [old for old in MOVED if is_module(f"fedbus.{old}")] == []


@pytest.mark.skipif(not is_known(COMMITS[-1]), reason="this checkout lacks the released commit")
@pytest.mark.parametrize("commit", COMMITS[1:])
def test_every_import_in_the_manual_of_a_release_works(commit: str) -> None:
    command = ["git", "grep", "-h", "fedbus", commit, "--", "*.md", "docs/examples"]
    manual = subprocess.run(command, cwd=ROOT, check=True, capture_output=True, text=True).stdout
    names = set(re.findall(r"\bfedbus\.(?:agents|artifacts|bus|data)(?:\.\w+)+", manual))
    for module, imported in re.findall(r"from (fedbus[\w.]*) import (\w+(?:, \w+)*)", manual):
        names.update(f"{module}.{name}" for name in imported.split(", "))
    names -= {"fedbus.agents.NAME", "fedbus.agents.x"}  # Placeholders.
    assert names
    assert [name for name in sorted(names) if not is_importable(name)] == []


def is_importable(name: str) -> bool:
    try:
        pkgutil.resolve_name(name)
    except AttributeError, ImportError:
        return False
    return True


@pytest.mark.parametrize(
    ("old", "name"),
    [
        ("fedbus.agents.schemas.events", "RunStarted"),
        ("fedbus.agents.cli.main", "main"),
        ("fedbus.agents.tools.cli.watch", "watch"),
        ("fedbus.agents.runtime.own_code.child.task", "UserTask"),
        ("fedbus.agents.labeller.replies", "Reply"),
    ],
)
def test_an_old_name_gives_the_same_class_without_a_warning(old: str, name: str) -> None:
    assert getattr(importlib.import_module(old), name) is getattr(importlib.import_module(new_name(old)), name)


@pytest.mark.parametrize("package", ["fedbus.agents.cli", "fedbus.agents.tools.cli"])
def test_python_m_runs_a_moved_package_without_a_warning(package: str, tmp_path: Path) -> None:
    command = [sys.executable, "-W", "error", "-m", package, "--version"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=60, check=True)
    assert done.stdout.startswith("fedbus ")
    assert done.stderr == ""
