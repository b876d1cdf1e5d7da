"""Run a user's Python file as Python itself would, without its main block."""

from __future__ import annotations

import importlib
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from importlib.abc import MetaPathFinder
from importlib.machinery import ModuleSpec, PathFinder
from importlib.util import module_from_spec, spec_from_file_location
from pathlib import Path
from types import ModuleType

from fedbus.artifacts.building.diagnosis import is_user_code


@dataclass
class _Imports:
    """Folders on Python's search path and loaded modules that belong to the latest program.

    They stay until the next program runs, because a model may import modules in its forward pass.
    """

    folders: list[str] = field(default_factory=list)
    modules: list[str] = field(default_factory=list)


class _StandardModules(MetaPathFinder):
    """Finds the standard library before a file of the program with the same name, such as ``profile.py``."""

    def find_spec(
        self, fullname: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        """Find a top-level standard module outside the program's folders."""
        if path is not None or fullname not in sys.stdlib_module_names:
            return None
        return PathFinder.find_spec(fullname, [folder for folder in sys.path if folder not in _latest.folders])


_latest = _Imports()
_standard_modules = _StandardModules()


@contextmanager
def run_program(path: Path) -> Iterator[ModuleType]:
    """Run a file and yield its module, after forgetting the modules that an earlier program imported from its folders.

    The file can import modules beside it, the packages around it, and modules in the current folder. Its name is not
    ``__main__``, so its main block does not run. But a model that the file once saved as a script refers to classes in
    ``__main__``. To let ``torch.load`` find them, the module is also registered under that name inside the block.
    There, the command line has no arguments.
    """
    _forget_latest()
    path = path.absolute()
    package = _outermost_package(path)
    earlier_folders = list(sys.path)
    earlier_modules = set(sys.modules)
    main = sys.modules["__main__"]
    arguments = sys.argv
    outermost = package or path
    needed_folders = dict.fromkeys(map(str, (path.parent, outermost.parent, Path.cwd())))
    _latest.folders = [folder for folder in needed_folders if folder not in earlier_folders]
    sys.path[:0] = _latest.folders
    sys.meta_path.insert(0, _standard_modules)
    sys.argv = [str(path)]
    try:
        yield _load(path, package)
    finally:
        sys.argv = arguments
        sys.modules["__main__"] = main
        # The program may have added folders too.
        _latest.folders = [folder for folder in sys.path if folder not in earlier_folders]
        imported = [name for name in sys.modules if name not in earlier_modules]
        _latest.modules = [name for name in imported if _is_own(sys.modules[name])]


def _load(path: Path, package: Path | None) -> ModuleType:
    """Load a file, or the outermost package that contains it and then the file as a part of the package."""
    outermost = package or path
    name = outermost.stem.replace(".", "_")
    while name in sys.modules or name in sys.stdlib_module_names:
        # Libraries must not get the program instead of the module that they import.
        name += "_"
    spec = spec_from_file_location(name, package / "__init__.py" if package else path)
    assert spec is not None
    assert spec.loader is not None
    module = module_from_spec(spec)
    # Dataclasses and pickle look for a class in the module that it names.
    sys.modules[name] = sys.modules["__main__"] = module
    spec.loader.exec_module(module)
    if package:
        parts = path.relative_to(package).with_suffix("").parts
        module = importlib.import_module(".".join([name, *(part for part in parts if part != "__init__")]))
        sys.modules["__main__"] = module
    return module


def _outermost_package(path: Path) -> Path | None:
    """Return the folder of the outermost package that contains a file, or None."""
    package = None
    for folder in path.parents:
        if not (folder / "__init__.py").is_file():
            break
        package = folder
    return package


def _forget_latest() -> None:
    """Remove the latest program from Python's import system."""
    for name in _latest.modules:
        sys.modules.pop(name, None)
    sys.path[:] = [folder for folder in sys.path if folder not in _latest.folders]
    if _standard_modules in sys.meta_path:
        sys.meta_path.remove(_standard_modules)
    _latest.folders = []
    _latest.modules = []


def _is_own(module: ModuleType) -> bool:
    """Return whether a module comes from the folders of the latest program."""
    locations = [getattr(module, "__file__", None), *getattr(module, "__path__", ())]
    paths = [location for location in locations if isinstance(location, str)]
    return any(Path(path).is_relative_to(folder) for path in filter(is_user_code, paths) for folder in _latest.folders)
