"""In all code that a site can reach, only ``bus.process.systems`` depends on the system. These tests need no Wine."""

from __future__ import annotations

import ast
import os
import pkgutil
import re
import subprocess
import sys
from importlib.util import find_spec
from pathlib import Path

import pytest

from fedbus.bus.process.site_packages import package_of
from fedbus.own_code import child
from tests.commands.conftest import ROOT
from tests.unit.bus.process.test_site_packages import imports_of_sites

SYSTEMS = "fedbus.bus.process.systems"
OF_POSIX = {f"{SYSTEMS}.posix", "fedbus.bus.process.children", "fedbus.bus.process.file_locks"}
NEVER_CALLED = {"fedbus.agents.core.strategies.stored_updates"}
"""Sites import these modules, but only the aggregator runs them."""
UNPORTABLE_MODULES = {*OF_POSIX, f"{SYSTEMS}.windows", "fcntl", "msvcrt", "pwd", "resource", "shlex", "termios"}
UNPORTABLE_CODE = re.compile(
    r'sys\.platform(?! == "emscripten")|'
    r"os\.name\b|os\.open\(|add_signal_handler|pass_fds|preexec_fn|symlink_to|mode=0o700|np\.longdouble"
)
"""Branches, and what exists on Windows but fails there or means something else.

A branch for Python in a tab is the same on every operating system."""


@pytest.fixture(scope="module")
def imports() -> dict[str, set[str]]:
    found = {module: imported for module, imported in imports_of_sites() if module.startswith("fedbus.")}
    # The process of own code loads its modules by their path.
    for module in pkgutil.iter_modules(child.__path__, f"{child.__name__}."):
        found.setdefault(module.name, set())
    return {module: imported for module, imported in found.items() if module not in OF_POSIX | NEVER_CALLED}


def source_of(module: str) -> str:
    return Path(find_spec(module).origin).read_text()


def lacks_encoding(call: ast.Call) -> bool:
    """Return whether a call opens a text file in the system's encoding, which is not UTF-8 on Windows."""
    name = getattr(call.func, "attr", "") or getattr(call.func, "id", "")
    if any(keyword.arg == "encoding" for keyword in call.keywords):
        return False
    if name == "open":
        constants = {argument.value for argument in call.args if isinstance(argument, ast.Constant)}
        has_default_mode = isinstance(call.func, ast.Name) and len(call.args) == 1
        return has_default_mode or bool(constants & {"r", "w", "a", "x", "r+", "w+", "a+"})
    return (name, len(call.args)) in (("read_text", 0), ("write_text", 1))


def test_sites_use_the_system_only_through_one_package(imports: dict[str, set[str]]) -> None:
    found = []
    for module, imported in imports.items():
        if not module.startswith(SYSTEMS):
            uses = [*imported & UNPORTABLE_MODULES, *UNPORTABLE_CODE.findall(source_of(module))]
            uses += [name for name in imported if package_of(name) == "pywin32"]
            found += [f"{module}: {use}" for use in uses]
    assert not found, "\n".join(found)


def test_sites_name_the_encoding_of_each_text_file(imports: dict[str, set[str]]) -> None:
    found = []
    for module in imports:
        calls = (node for node in ast.walk(ast.parse(source_of(module))) if isinstance(node, ast.Call))
        found += [f"{module}:{call.lineno}" for call in calls if lacks_encoding(call)]
    assert not found, "\n".join(found)


@pytest.mark.full
def test_mypy_finds_nothing_that_windows_lacks(imports: dict[str, set[str]]) -> None:
    # Skipping other modules saves a minute, but causes errors of other kinds, which are left out below.
    options = ("--platform=win32", "--follow-imports=skip", "--no-warn-return-any", f"--cache-dir={os.devnull}")
    command = [sys.executable, "-m", "mypy", *options, *(f"--module={module}" for module in imports)]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert f"{len(imports)} source files" in done.stdout, done.stdout + done.stderr
    found = re.findall(r"(?m)^.*(?:process/systems/.* error:|error: Module .*has no attribute).*", done.stdout)
    assert not found, "\n".join(found)
