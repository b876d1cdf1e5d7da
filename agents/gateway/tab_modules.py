"""Pack the modules that Python imports in the tab of a site, from the files of the installed fedbus.

So a tab always has the gateway's own rules and mathematics.
"""

from __future__ import annotations

import ast
import io
import marshal
import sys
import zipfile
from collections.abc import Iterator
from importlib.resources import files as package_files
from importlib.util import MAGIC_NUMBER
from pathlib import Path, PurePosixPath

from fedbus.agents.gateway.site_wheel import site_files

ENTRY = "fedbus.sites.tab.bridge"
_FOUND_BY_NAME = ("fedbus/agents/core/kinds/*.py", "fedbus/*/run_kinds.py")
"""The kinds of runs. No module imports them, but reading the settings of a run loads them all."""
_UNCHECKED = (1).to_bytes(4, "little") + bytes(8)
"""The header of bytecode that is not compared with its source (PEP 552)."""


def pack_tab_modules() -> bytes:
    """Return a zip file from which Python can import the entry, and all that it may import later.

    The modules of the start also have bytecode. A tab with another version of Python compiles their sources instead.
    """
    package = Path(str(package_files("fedbus")))
    names = (name for name in site_files(package) if name.endswith(".py"))
    sources = {f"fedbus/{name}": (package / name).read_bytes() for name in names}
    at_start = _reached(sources, in_functions=False)
    packed = io.BytesIO()
    with zipfile.ZipFile(packed, "w") as archive:
        for path in sorted(_reached(sources, in_functions=True)):
            archive.writestr(zipfile.ZipInfo(path), sources[path], zipfile.ZIP_DEFLATED)
            if path in at_start:
                bytecode = (
                    MAGIC_NUMBER + _UNCHECKED + marshal.dumps(compile(sources[path], path, "exec", dont_inherit=True))
                )
                archive.writestr(zipfile.ZipInfo(f"{path}c"), bytecode, zipfile.ZIP_DEFLATED)
    return packed.getvalue()


def _reached(sources: dict[str, bytes], *, in_functions: bool) -> set[str]:
    """Return the paths of the modules that the entry imports, directly or not."""
    found: set[str] = set()
    kinds = (path for path in sources if any(map(PurePosixPath(path).full_match, _FOUND_BY_NAME)))
    unread = [ENTRY, *(path.removesuffix(".py").replace("/", ".") for path in kinds)]
    while unread:
        for path in _files_of(unread.pop()):
            if path in sources and path not in found:
                found.add(path)
                unread += _imports(ast.parse(sources[path]), in_functions=in_functions)
    return found


def _files_of(name: str) -> Iterator[str]:
    """Yield the paths that the import of this name may run."""
    parts = name.split(".")
    for length in range(1, len(parts) + 1):
        stem = "/".join(parts[:length])
        yield from (f"{stem}.py", f"{stem}/__init__.py")


def _imports(node: ast.AST, *, in_functions: bool) -> Iterator[str]:
    """Yield the full names of all that this code imports."""
    match node:
        case ast.Import(names):
            yield from (alias.name for alias in names)
        case ast.ImportFrom(module, names):
            yield from (f"{module}.{alias.name}" for alias in names)
        case ast.If(ast.Name("TYPE_CHECKING"), orelse=otherwise):
            yield from _imports(ast.Module(otherwise), in_functions=in_functions)
        case ast.FunctionDef() | ast.AsyncFunctionDef() if not in_functions:
            pass
        case ast.expr():
            pass
        case _:
            for child in ast.iter_child_nodes(node):
                yield from _imports(child, in_functions=in_functions)


if __name__ == "__main__":
    # The tests of the page get the modules in this way.
    sys.stdout.buffer.write(pack_tab_modules())
