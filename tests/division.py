"""Divide the tests of CI between ``make test`` and ``make test-slow``, by what their code needs.

``make test`` runs the tests with the mark ``quick``, and ``make test-slow`` all others, except those with the mark
``full``. So the division cannot take a test out of CI. It reads code and no clock, and is the same on every machine.

A few tests from end to end have that mark in their source. A test in ``UNIT_FOLDERS`` gets it, unless

- its file imports a package that takes seconds to load, which every worker of pytest would have to do, or
- the test, or a helper or fixture that it uses, has one of the ``COSTLY_NAMES``, or
- it has one of the ``SLOW_MARKS``.
"""

from __future__ import annotations

import inspect
import re
from collections.abc import Callable, Iterable, Iterator
from functools import cache
from pathlib import Path
from types import CodeType

import pytest

TESTS = Path(__file__).parent
UNIT_FOLDERS = (TESTS / "unit", TESTS / "property", TESTS / "replay")
LARGE_PACKAGES = ("distributed", "mlflow", "onnxscript", "statsmodels", "tensorboard", "torch", "transformers", "wandb")
COSTLY_NAMES = frozenset(
    {
        *LARGE_PACKAGES,
        # Programs and servers.
        *("subprocess", "create_subprocess_exec", "embedded_server", "label_server", "launcher", "supervisor"),
        # Built models, whole runs, and data that are read from files and prepared.
        *("built_once", "simulate", "rehearse", "sweep", "cross_validate", "load_dataset", "SiteSetup", "SiteRun"),
    }
)
"""Names of modules, functions, fixtures and commands."""
SLOW_MARKS = frozenset({"large", "chaos", "docs", "upgrade", "full"})
_IMPORT = re.compile(r"^(?:from|import) ([\w.]+)", re.MULTILINE)


def mark_quick_tests(items: Iterable[pytest.Item]) -> None:
    """Add the mark ``quick`` to the tests that the rule selects."""
    for item in items:
        if is_light_file(item.path) and _is_light_test(item):
            item.add_marker(pytest.mark.quick)


def may_contain_quick_tests(path: Path) -> bool:
    """Return whether pytest must read this folder or file to find all quick tests."""
    if path.is_dir():
        return not _loads_slowly(path / "conftest.py")
    return is_light_file(path) or (path.suffix == ".py" and "pytest.mark.quick" in path.read_text())


@cache
def is_light_file(path: Path) -> bool:
    """Return whether a file lies in one of the ``UNIT_FOLDERS``, and neither it nor its conftest.py loads slowly."""
    if path.suffix != ".py" or not any(path.is_relative_to(folder) for folder in UNIT_FOLDERS):
        return False
    conftests = [folder / "conftest.py" for folder in path.parents if folder.is_relative_to(TESTS)]
    return not any(map(_loads_slowly, [path, *conftests]))


@cache
def _loads_slowly(path: Path) -> bool:
    """Return whether a file imports a large package at its top, also through other modules of the repository."""
    if not path.is_file():
        return False
    modules = _IMPORT.findall(path.read_text())
    if any(module.partition(".")[0] in LARGE_PACKAGES for module in modules):
        return True
    return any(_loads_slowly(_file_of(module)) for module in modules)


def _file_of(module: str) -> Path:
    return TESTS.parent / f"{module.replace('.', '/')}.py"


def _is_light_test(item: pytest.Item) -> bool:
    if not SLOW_MARKS.isdisjoint(mark.name for mark in item.iter_markers()):
        return False
    fixtures = [definitions[-1].func for definitions in item._fixtureinfo.name2fixturedefs.values()]
    return not any(map(is_costly, [item.function, *fixtures]))


@cache
def is_costly(function: Callable[..., object]) -> bool:
    """Return whether a function has one of the ``COSTLY_NAMES``, itself or in the tests' helpers that it calls."""
    seen, waiting = set(), [function]
    while waiting:
        helper = inspect.unwrap(waiting.pop())
        if helper in seen or not inspect.isfunction(helper) or not helper.__module__.startswith("tests."):
            continue
        seen.add(helper)
        names = set(_names_in(helper.__code__))
        imported_inside = [_file_of(name) for name in names if name.startswith("tests.")]
        if names & COSTLY_NAMES or any(map(_loads_slowly, imported_inside)):
            return True
        waiting += filter(inspect.isfunction, map(helper.__globals__.get, names))
    return False


def _names_in(code: CodeType) -> Iterator[str]:
    """Yield the names in a function and in its inner ones, and the first word of each string: it may be a command."""
    yield from (*code.co_names, *code.co_varnames)
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from _names_in(constant)
        elif isinstance(constant, str):
            yield constant.partition(" ")[0]
