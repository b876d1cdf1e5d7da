"""Find what the packages beside the kernel add to it, without naming any of them.

An *extension* is a package in ``fedbus`` with a module ``run_kinds``, and perhaps ``strategies`` and ``routes``. It
imports the kernel, and the kernel never imports it by name.

If the kinds of runs were flags in the rules, every reader of a round would have to learn them all. No folder outside
``fedbus`` is searched, so the author of a recording cannot choose the code that reads it.

All schemas stay in the kernel, because stored events depend on them. So does secure aggregation, which adds phases to
every kind of round. The gateway decides who may connect or take a task, also for sites and visitors, because that is
access control.
"""

from __future__ import annotations

import importlib
import importlib.resources
import pkgutil
from collections.abc import Iterable
from importlib.resources.abc import Traversable
from types import ModuleType
from typing import ClassVar, Literal, Protocol


class _Named(Protocol):
    NAME: ClassVar[str]


def extension_modules(name: Literal["run_kinds", "strategies", "routes"]) -> list[ModuleType]:
    """Import the module with this name from each extension that has one."""
    # In a tab, the package is in a zip file.
    folders = filter(is_extension, importlib.resources.files("fedbus").iterdir())
    extensions = sorted(folder.name for folder in folders if (folder / f"{name}.py").is_file())
    return [importlib.import_module(f"fedbus.{extension}.{name}") for extension in extensions]


def is_extension(folder: Traversable) -> bool:
    """Return whether a folder of the package ``fedbus`` is an extension."""
    return (folder / "run_kinds.py").is_file()


def modules_in(package: str) -> list[ModuleType]:
    """Import all modules of a package."""
    names = [module.name for module in pkgutil.iter_modules(importlib.import_module(package).__path__)]
    return [importlib.import_module(f"{package}.{name}") for name in names]


def named_classes[Named: _Named](base: type[Named], modules: Iterable[ModuleType]) -> dict[str, type[Named]]:
    """Return the subclasses of ``base`` that these modules define with a ``NAME``, sorted by that name.

    Raises:
        ImportError: two classes have the same name, so one would silently replace the other.
    """
    found: dict[str, type[Named]] = {}
    for module in modules:
        for value in vars(module).values():
            is_defined_here = isinstance(value, type) and value.__module__ == module.__name__
            if not (is_defined_here and issubclass(value, base) and value.NAME):
                continue
            if (other := found.setdefault(value.NAME, value)) is not value:
                raise ImportError(f"{value} and {other} have the same NAME, {value.NAME!r}")
    return dict(sorted(found.items()))
