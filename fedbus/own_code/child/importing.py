"""Import the user's code from the sources that the parent has sent.

The parent process has compared the digest of the sources with that of the run. The files on disk may have changed since
then, so they only decide where Python finds a module, and not what it runs.
"""

from __future__ import annotations

import importlib.util
import sys
from collections.abc import Callable, Mapping, Sequence
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from pathlib import Path
from types import CodeType, ModuleType

from .confinement import NATIVE_WRITERS


def use_sources(folder: str, sources: Mapping[str, str], after_import: Callable[[ModuleType], None]) -> None:
    """Let all later imports find the modules in ``folder``, and take their contents from ``sources``.

    Args:
        sources: the bytes of each file as Latin-1 text, by absolute path.
        after_import: gets each library of ``NATIVE_WRITERS``, such as torch, as soon as the code has imported it. These
            write files from native code, which Python's audit hooks miss, so the caller has to wrap their functions.
    """
    _Loader.sources = sources
    _Loader.after_import = after_import
    sys.meta_path.insert(sys.meta_path.index(PathFinder), _Loader)
    sys.path.insert(0, folder)


def import_file(path: str) -> ModuleType:
    """Run one of the sources as a module, with the ``sys.argv`` of a script that has no arguments."""
    sys.argv[:] = [path]
    name = Path(path).stem
    if name in sys.modules:
        # A file such as random.py must not replace a module that is in use.
        name = f"own_{name}"
    loader = _Loader(name, path)
    spec = importlib.util.spec_from_loader(name, loader)
    assert spec is not None
    module = importlib.util.module_from_spec(spec)
    sys.modules[name] = module
    loader.exec_module(module)
    return module


class _Loader(SourceFileLoader):
    """The import hook of ``use_sources``. The class is the finder, and each instance loads one module."""

    sources: Mapping[str, str] = {}
    after_import: Callable[[ModuleType], None]

    @classmethod
    def find_spec(cls, name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        """Find a module as Python would, but load it with this class if it is a source or a watched library."""
        spec = PathFinder.find_spec(name, path)
        if spec is None or not spec.origin:
            return spec
        if name in NATIVE_WRITERS or spec.origin in cls.sources:
            spec.loader = cls(name, spec.origin)
        return spec

    def get_code(self, fullname: str) -> CodeType | None:
        """Compile the sent source instead of the file or its cached bytecode. ``exec_module`` calls this."""
        if self.path not in self.sources:
            return super().get_code(fullname)
        return self.source_to_code(self.sources[self.path].encode("latin-1"), self.path)

    def exec_module(self, module: ModuleType) -> None:
        super().exec_module(module)
        if self.name in NATIVE_WRITERS:
            _Loader.after_import(module)
