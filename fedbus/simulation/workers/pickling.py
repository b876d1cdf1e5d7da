"""Pickle the user's training function or strategy for a worker process, together with the user's own modules."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from pathlib import Path
from types import ModuleType

import cloudpickle


def copy_of(value: object) -> bytes:
    """Pickle a value, with the functions of the user's own modules and the global variables that they use.

    Normally, a pickle only names a module, which the worker imports. The worker would then miss what the program
    has changed in the module, such as a learning rate. So these modules are pickled by value.
    """
    # cloudpickle's registry is global. Modules that the program has registered itself must stay registered afterwards.
    modules = [
        module for module in _own_modules() if module.__name__ not in cloudpickle.list_registry_pickle_by_value()
    ]
    for module in modules:
        cloudpickle.register_pickle_by_value(module)
    try:
        return bytes(cloudpickle.dumps(value))
    finally:
        for module in modules:
            cloudpickle.unregister_pickle_by_value(module)


def _own_modules() -> Iterator[ModuleType]:
    """Yield the modules below the working folder or the script's folder that are not installed packages."""
    user_folders = (Path.cwd(), Path(sys.path[0]).absolute())
    installed = (Path(sys.prefix), Path(sys.base_prefix))
    for name, module in list(sys.modules.items()):
        # Libraries of cffi pass `isinstance`, but are not modules.
        if not issubclass(type(module), ModuleType):
            continue
        # Other ways to read the attribute would make lazy modules import their content.
        spec = object.__getattribute__(module, "__dict__").get("__spec__")
        # Skip modules that were not imported, second names of a module, and fedbus, which the worker can import.
        if spec is None or spec.name != name or name.partition(".")[0] == "fedbus":
            continue
        path = Path(spec.origin or "")
        if path.suffix != ".py" or {"site-packages", "dist-packages"} & set(path.parts):
            continue
        # The innermost of these folders decides, because either kind can contain the other. A virtual environment can
        # be inside the working folder, and the working folder can be inside Python's prefix, such as /usr.
        folder = next((parent for parent in path.parents if parent in (*installed, *user_folders)), None)
        if folder is not None and folder not in installed:
            yield module
