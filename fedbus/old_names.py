"""Redirect imports and commands that use the module names of earlier versions.

``old_names.txt`` lists the modules that have moved within ``fedbus``. Their old names work without a warning.

In the first versions, ``agents`` and ``bus`` were top-level packages. The installation adds a hook to Python's import
system (``fedbus-old-names.pth``). It calls ``find`` only when a program imports one of the two, and no other
distribution or file provides that name.
"""

from __future__ import annotations

import importlib
import importlib.util
import sys
import warnings
from collections.abc import Sequence
from importlib.abc import InspectLoader, Loader, MetaPathFinder
from importlib.machinery import ModuleSpec
from pathlib import Path
from types import CodeType, ModuleType

PACKAGES = ("agents", "bus")
_LINES = Path(__file__).with_suffix(".txt").read_text(encoding="utf-8").splitlines()
MOVED = dict(line.split() for line in _LINES if not line.startswith("#"))
"""The successor of each module and package that has moved. Both names lack the prefix ``fedbus.``."""


def new_name(old: str) -> str:
    """Return the current full name of a module. ``old`` is any of its names, with or without the prefix ``fedbus.``."""
    name = old.removeprefix("fedbus.")
    # Find the module itself, or else the innermost package around it, among those that have moved.
    prefix = name
    while prefix and prefix not in MOVED:
        prefix = prefix.rpartition(".")[0]
    if not prefix:
        return f"fedbus.{name}"
    # The successor may have moved again.
    return new_name(MOVED[prefix] + name.removeprefix(prefix))


class _OldNameLoader(InspectLoader):
    """Return the module that was imported under its new name, so that its classes exist only once."""

    def __init__(self, new: ModuleSpec) -> None:
        self._new = new

    def create_module(self, spec: ModuleSpec) -> ModuleType:
        return importlib.import_module(self._new.name)

    def exec_module(self, module: ModuleType) -> None:
        """Restore the module's own spec, which the import system has just replaced by that of the old name."""
        module.__spec__ = self._new

    def get_code(self, fullname: str) -> CodeType | None:
        """Return the code for ``python -m OLD``. A name without the prefix ``fedbus.`` gets a warning of one line."""
        old, new = (name.removesuffix(".__main__") for name in (fullname, self._new.name))
        # By default, Python shows deprecation warnings only if they come from __main__. Without a source file to quote,
        # it prints one line.
        message = f"python -m {old} is deprecated, use python -m {new}"
        if not old.startswith("fedbus."):
            warnings.warn_explicit(message, DeprecationWarning, filename=old, lineno=1, module="__main__")
        loader = self._new.loader
        return loader.get_code(self._new.name) if isinstance(loader, InspectLoader) else None

    def get_source(self, fullname: str) -> None:
        """Return nothing: tracebacks read the file of the real module."""


class _OldNameFinder(MetaPathFinder):
    """Finds modules by their old names.

    It precedes Python's own finders, which would load the same file a second time under the old name.
    """

    def find_spec(
        self, fullname: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        package, _, rest = fullname.partition(".")
        if not rest:
            return None
        if package == "fedbus":
            return None if new_name(fullname) == fullname else _spec(fullname)
        # The imported package `agents` or `bus` can also belong to another project. Leave its submodules alone.
        is_ours = package in PACKAGES and sys.modules.get(package) is sys.modules.get(f"fedbus.{package}")
        return _spec(fullname) if is_ours else None


def install() -> None:
    """Let the import system find modules by their old names."""
    sys.meta_path.insert(0, _OldNameFinder())


def _spec(old: str) -> ModuleSpec | None:
    """Return a spec that loads a module's successor under the old name, or None if there is no such module."""
    new = importlib.util.find_spec(new_name(old))
    if new is None:
        return None
    loader: Loader = _OldNameLoader(new)
    spec = ModuleSpec(old, loader, origin=new.origin, is_package=new.submodule_search_locations is not None)
    spec.submodule_search_locations = new.submodule_search_locations
    return spec


def find(package: str, callers: int = 2) -> ModuleSpec | None:
    """Warn that ``agents`` or ``bus`` is an old name, and return the spec of the package.

    The warning names the line with the import. ``callers`` is the number of calls from there to this function.

    If a program only calls ``importlib.util.find_spec``, return None without a warning. Libraries use that call to
    check whether OpenAI's ``openai-agents`` is installed, whose package is also called ``agents``.
    """
    # The calls are: importlib.util.find_spec, importlib._bootstrap._find_spec, the hook's find_spec, this function.
    if sys._getframe(3).f_code is importlib.util.find_spec.__code__:
        return None
    warnings.warn(
        f"the package {package} is part of fedbus now: import fedbus.{package} (see {_upgrading_page()})",
        DeprecationWarning,
        stacklevel=callers + 1,
    )
    return _spec(package)


def _upgrading_page() -> str:
    """Return where the manual explains the new names. The layers keep this module from importing ``bus.manual``."""
    page = "docs/operate/upgrading.md"
    installed = Path(__file__).parent / "manual" / page
    return str(installed) if installed.is_file() else page


def redirect(package: str) -> None:
    """Replace the module ``agents`` or ``bus`` by the package in fedbus.

    The packages call this themselves. In the root of a checkout, Python finds their folders under the old names, and
    would import a second copy of them.
    """
    find(package, callers=3)
    sys.modules[package] = importlib.import_module(f"fedbus.{package}")
