"""Hash the source code of a strategy, so that an experiment simulates its runs again after the strategy has changed.

The hashes go into the digest of each run (``experiment_run.py``). They must describe the code that this process has
loaded, which can be older than the files.
"""

from __future__ import annotations

import functools
import hashlib
import inspect
import sys
from collections.abc import Iterator
from pathlib import Path
from types import ModuleType

import fedbus.agents.core.strategies as package
from fedbus.agents.core.strategies.registry import AnyStrategy
from fedbus.own_code.source import imports_in

_INSTALLED = {"site-packages", "dist-packages"}
"""Folders of installed packages. Their modules count only for strategies of the same package."""
_NOT_OWN = {"fedbus", *sys.stdlib_module_names}
_IMPORTED: dict[str, tuple[object, str]] = {}
"""For each imported module of the user, the ``__spec__`` that it was loaded with, and the SHA-256 of its source."""


def source_digests(strategy: type[AnyStrategy]) -> dict[str, str]:
    """Return the SHA-256 of the source of each module that has code of the strategy.

    These are the module of the class, those of fedbus's strategies that it uses, and the user's own modules that it
    imports. In a notebook, the source of the class takes the place of its module.
    """
    modules: dict[str, ModuleType | None] = {}
    waiting = [strategy.__module__]
    while waiting:
        name = waiting.pop()
        if name not in modules:
            module = sys.modules.get(name)
            modules[name] = module
            waiting += [*_used_by(module), *_own_imports(module)]
    return {name: _digest_of_module(name, module, strategy) for name, module in sorted(modules.items())}


def _digest_of_module(name: str, module: ModuleType | None, strategy: type[AnyStrategy]) -> str:
    """Return the SHA-256 of a module's source as this process has loaded it."""
    if _is_built_in(name):
        return _digest_of_built_in(name)
    if module is None or name == strategy.__module__:
        # fedbus reloads the strategy's own module after a change, so its present source counts.
        return sha256_of_text(_source(module) or _source(strategy))
    # The modules that it imports are not reloaded, so they keep their first digest even if their files change.
    loaded_spec, digest = _IMPORTED.get(name, (None, ""))
    # If the user reloads one, it gets a new spec.
    if not digest or loaded_spec is not module.__spec__:
        digest = sha256_of_text(_source(module))
        _IMPORTED[name] = (module.__spec__, digest)
    return digest


def _used_by(module: ModuleType | None) -> set[str]:
    """Return the names of fedbus's strategy modules from which a module has imported something."""
    values = vars(module).values() if module else ()
    names = set()
    for value in values:
        name = value.__name__ if inspect.ismodule(value) else getattr(value, "__module__", None)
        if isinstance(name, str) and _is_built_in(name):
            names.add(name)
    return names


def _own_imports(module: ModuleType | None) -> Iterator[str]:
    """Yield the modules that one of the user's modules imports from the same folder or package."""
    if module is None or _is_built_in(module.__name__) or not getattr(module, "__file__", None):
        return
    parent = module.__package__ or ""
    top_package = module.__name__.partition(".")[0]
    # Go up one folder for each level of packages, to the folder from which the module was imported.
    depth = len(parent.split(".")) if parent else 0
    root = Path(str(module.__file__)).parents[depth]
    for name in imports_in(_source(module), parent):
        file = getattr(sys.modules.get(name), "__file__", None)
        imported_package = name.partition(".")[0]
        if file is None or imported_package in _NOT_OWN:
            continue
        if imported_package == top_package or _is_users_file(Path(file), root):
            yield name


def _is_users_file(file: Path, root: Path) -> bool:
    """Return whether a file is in the user's folder, and not in a virtual environment there."""
    return file.is_relative_to(root) and _INSTALLED.isdisjoint(file.parts)


def _is_built_in(name: str) -> bool:
    return name.startswith(f"{package.__name__}.")


@functools.cache
def _digest_of_built_in(name: str) -> str:
    """Return the digest of a module of fedbus. A process loads it once, so later changes have no effect on it."""
    return sha256_of_text(_source(sys.modules[name]))


def sha256_of_text(source: str) -> str:
    """Return the SHA-256 of a text, in hexadecimal."""
    return hashlib.sha256(source.encode()).hexdigest()


def _source(part: object) -> str:
    """Return the source of a module or class, or an empty text if it has no source."""
    try:
        return "" if part is None else inspect.getsource(part)  # type: ignore[arg-type]
    except OSError, TypeError:
        return ""
