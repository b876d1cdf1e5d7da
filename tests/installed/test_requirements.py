"""The requirements of fedbus are ranges that admit the packages of a research environment, and the pins of `make`."""

from __future__ import annotations

import ast
import runpy
import sys
import tomllib
from collections.abc import Iterator
from importlib.metadata import packages_distributions

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from fedbus.bus.process.site_packages import package_of
from tests.installed.conftest import ROOT
from tests.support.packages import PACKAGES

PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
EXTRAS = [line for lines in PROJECT["optional-dependencies"].values() for line in lines]
REQUIREMENTS = [Requirement(line) for line in (*PROJECT["dependencies"], *EXTRAS)]
RESEARCH = """
numpy==2.3.5 pandas==2.3.3 torch==2.14.1 onnxruntime==1.32.0
cryptography==50.0.0 httpx==0.28.1 protobuf==6.33.0 rich==14.0.0 starlette==1.3.1 typer==0.20.0 uvicorn==0.49.0
"""
"""An environment with flwr 1.42, whose narrow ranges decide the second line."""
PINS = [line for line in (ROOT / "constraints.txt").read_text().splitlines() if not line.startswith("#")]


@pytest.mark.parametrize("installed", [RESEARCH.split(), PINS], ids=["research", "constraints"])
def test_pip_need_not_change_an_installed_package(installed: list[str]) -> None:
    versions = {canonicalize_name(name): version for name, version in (line.split("==") for line in installed)}
    wanted = [(each, versions.get(canonicalize_name(each.name))) for each in REQUIREMENTS]
    assert [str(each) for each, version in wanted if version and version not in each.specifier] == []


def test_each_dependency_has_a_lower_bound_and_each_requirement_a_pin() -> None:
    assert [line for line in PROJECT["dependencies"] if ">=" not in line] == []
    assert [str(each) for each in REQUIREMENTS if "==" in str(each.specifier)] == []
    pinned = {canonicalize_name(line.split("==")[0]) for line in PINS}
    assert {canonicalize_name(each.name) for each in REQUIREMENTS} <= pinned


def test_the_oldest_versions_are_for_the_same_systems() -> None:
    oldest = runpy.run_path(str(ROOT / ".ci" / "requirements.py"))["oldest"]()
    for pinned, declared in zip(oldest, PROJECT["dependencies"], strict=True):
        assert Requirement(pinned).marker == Requirement(declared).marker


def test_pip_brings_only_the_maintained_onnxruntime() -> None:
    assert [(each.name, each.marker) for each in REQUIREMENTS if "onnxruntime" in each.name] == [("onnxruntime", None)]


def statements_in(block: ast.AST) -> Iterator[ast.AST]:
    """Yield the statements at any depth. ``ast.walk`` takes seconds for the expressions, which contain none."""
    for field in ("body", "orelse", "finalbody", "handlers", "cases"):
        for node in getattr(block, field, ()):
            yield node
            yield from statements_in(node)


def test_each_imported_package_is_declared() -> None:
    imported = set()
    for path in (path for name in PACKAGES for path in (ROOT / name).rglob("*.py")):
        for node in statements_in(ast.parse(path.read_text())):
            if isinstance(node, ast.Import):
                imported.update(alias.name.partition(".")[0] for alias in node.names)
            elif isinstance(node, ast.ImportFrom) and node.module and not node.level:
                imported.add(node.module.partition(".")[0])
    declared = {canonicalize_name(each.name) for each in REQUIREMENTS}
    providers = packages_distributions()
    # pydantic pins its core. Only the child process with a Flower app's own Python imports flwr.
    # _win32typing exists only in the stubs of pywin32.
    foreign = imported - sys.stdlib_module_names - {"fedbus", "pydantic_core", "flwr", "_win32typing"}
    assert {
        name
        for name in foreign
        if not declared & {*map(canonicalize_name, [package_of(name), *providers.get(name, ())])}
    } == set()
