"""Run only the tests that need neither torch nor another program: the pytest plugin of ``make check``.

A test is skipped at the moment when it imports a heavy package or starts a program, such as a broker or a browser. So
no test needs a mark, and the selection follows the code.
"""

from __future__ import annotations

import sys
from collections.abc import Sequence
from importlib.abc import Loader, MetaPathFinder
from importlib.machinery import ModuleSpec
from types import ModuleType

import pytest

HEAVY = frozenset({"distributed", "mlflow", "peft", "playwright", "tensorboard", "torch", "transformers", "wandb"})
"""Packages that take seconds to import, or that drive a browser."""
_test_is_running = False


class _SkipOnImport(MetaPathFinder, Loader):
    """Find the heavy packages, so that they still count as installed, and skip whatever loads one."""

    def find_spec(self, name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        return ModuleSpec(name, self) if name in HEAVY else None

    def exec_module(self, module: ModuleType) -> None:
        pytest.skip(f"needs {module.__name__}", allow_module_level=True)


def _skip_on_program(event: str, arguments: tuple[object, ...]) -> None:
    if _test_is_running and event == "subprocess.Popen":
        pytest.skip("starts a program")


def pytest_configure() -> None:
    sys.meta_path.insert(0, _SkipOnImport())
    sys.addaudithook(_skip_on_program)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol():
    global _test_is_running
    _test_is_running = True
    try:
        return (yield)
    finally:
        _test_is_running = False
