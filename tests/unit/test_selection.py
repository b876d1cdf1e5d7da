"""Check how the cases of tests are divided between ``make check``, ``make test``, CI and ``make test-full``."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.division import LARGE_PACKAGES, is_costly, is_light_file, may_contain_quick_tests

ROOT = Path(__file__).parents[2]
CONFTEST = """
import pytest
from tests.support.matrix import mark_further_cases

@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items):
    mark_further_cases(items, has_all_cases=True)
"""
MATRIX = """
import pytest

@pytest.mark.parametrize("size", [1, 2])
@pytest.mark.parametrize("name", ["a", "b"])
@pytest.mark.in_ci({})
def test_matrix(name, size): ...

def test_single(): ...
"""
NEEDS = """
import subprocess

def test_plain(): ...

def test_torch():
    import torch

def test_program():
    subprocess.run(["true"])
"""


def pytest_output(folder: Path, tests: str, *arguments: str) -> str:
    (folder / "conftest.py").write_text(CONFTEST)
    (folder / "test_cases.py").write_text(tests)
    environment = {**os.environ, "PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "PYTEST_ADDOPTS": ""}
    command = [sys.executable, "-m", "pytest", "-q", "-rps", *arguments]
    return subprocess.run(
        command, cwd=folder, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False
    ).stdout


def passed(output: str) -> list[str]:
    return [line.partition("::")[2] for line in output.splitlines() if line.startswith("PASSED")]


def test_only_the_cases_that_ci_leaves_out_are_full(tmp_path: Path) -> None:
    output = pytest_output(tmp_path, MATRIX.format('"a-1", "b-2"'), "-m", "full")
    assert passed(output) == ["test_matrix[a-2]", "test_matrix[b-1]"]


def test_a_renamed_case_cannot_take_its_test_out_of_ci(tmp_path: Path) -> None:
    output = pytest_output(tmp_path, MATRIX.format('"c-1"'))
    assert "in_ci of test_cases.py::test_matrix must name some of its cases" in output
    assert passed(output) == []


def test_make_check_skips_tests_that_need_torch_or_a_program(tmp_path: Path) -> None:
    output = pytest_output(tmp_path, NEEDS, "-p", "tests.support.light")
    assert passed(output) == ["test_plain"]
    assert "needs torch" in output
    assert "starts a program" in output


def test_a_test_is_costly_through_its_helpers_and_commands() -> None:
    assert is_costly(test_only_the_cases_that_ci_leaves_out_are_full)
    assert is_costly(types_a_command)
    assert not is_costly(passed)


def types_a_command() -> None:
    print("fedbus", "simulate")


def test_make_test_reads_only_the_files_with_quick_tests() -> None:
    for path in ("commands", "commands/test_federation.py", "unit/data/test_idx.py"):
        assert may_contain_quick_tests(ROOT / "tests" / path)
    for path in ("commands/test_demo.py", "unit/artifacts", "unit/artifacts/test_progress.py"):
        assert not may_contain_quick_tests(ROOT / "tests" / path)
    assert not is_light_file(ROOT / "tests/commands/test_federation.py")


@pytest.mark.full
def test_the_quick_tests_are_found_without_a_large_package() -> None:
    check = "import sys, pytest; pytest.main(['-m', 'quick', '--collect-only', '-qq']); print(*sys.modules)"
    modules = subprocess.check_output([sys.executable, "-c", check], cwd=ROOT, text=True).splitlines()[-1].split()
    assert "tests.commands.test_main_job" in modules
    assert set(modules) & set(LARGE_PACKAGES) == set()
