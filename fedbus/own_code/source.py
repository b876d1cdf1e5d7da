"""Read the code that ``--code`` names, a Python file or a Flower app, without running it.

Code never travels from the coordinator to the sites. Each party reads its own copy, and they compare the digests.
"""

from __future__ import annotations

import ast
import contextlib
import functools
import hashlib
import json
import os
import re
import tomllib
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from importlib.util import resolve_name
from pathlib import Path, PurePosixPath
from typing import Any

from fedbus.agents.core.schemas.real_users import Problem
from fedbus.agents.core.schemas.setting_tables import flat
from fedbus.bus.errors import FedbusError

FLOWER = "flower:"
FUNCTIONS = frozenset({"initial", "load", "train", "evaluate", "save"})
GUIDE = "see docs/use/own_code.md"
MAX_MODULES = 10_000
"""Ends the search for modules if the code is in a huge folder, such as a home folder."""
_HIDDEN_IMPORT = re.compile(rb"\b(importlib|__import__|runpy|sys\.path)\b")
"""Matches code whose statements do not name all modules that it imports."""


class OwnCodeError(FedbusError):
    """The code of `--code` or the model of `--initial` cannot be read, or the code failed or returned a wrong result.

    Correct what the message names. [Your own code](../use/own_code.md) describes the functions.
    """

    code = "own_code"

    def __init__(self, message: str, *, hint: str = GUIDE, problem: Problem = "code_failed") -> None:
        super().__init__(message, hint=hint)
        # A site reports this code to the coordinator.
        self.problem = problem


@dataclass(frozen=True)
class Source:
    """The code as it was when it was read.

    Attributes:
        files: the contents by their paths in ``folder``, with LF as line ends.
        functions: those of ``FUNCTIONS`` that the code defines.
        app: the ``module:attribute`` of a Flower app's ClientApp, or an empty text for a Python file.
        config: the run config in that app's pyproject.toml.
        server_app: the ``module:attribute`` of its ServerApp, which fedbus does not run.
    """

    name: str
    folder: Path
    files: Mapping[str, bytes]
    digest: str
    functions: frozenset[str]
    app: str = ""
    config: Mapping[str, Any] = field(default_factory=dict)
    server_app: str = ""


def read_source(code: str) -> Source:
    """Read a Python file or ``flower:FOLDER``, or raise OwnCodeError."""
    path = Path(os.path.abspath(os.path.expanduser(code.removeprefix(FLOWER))))
    try:
        if code.startswith(FLOWER):
            return _flower_app(path)
        content = _read(path)
    except OSError as error:
        hint = "--code takes a Python file, or flower:FOLDER for a Flower app with its pyproject.toml"
        raise OwnCodeError(f"{error.filename} cannot be read: {error.strerror}", hint=hint) from None
    try:
        functions = FUNCTIONS.intersection(_names(ast.parse(content, path)))
    except SyntaxError, ValueError:
        # The site's Python can be newer than this one. It reports a real mistake when it imports the file.
        functions = FUNCTIONS.intersection(re.findall(r"(?m)^def (\w+)", content.decode(errors="replace")))
    if "train" not in functions:
        raise OwnCodeError(f"{code} has no function train(parameters, task)")
    return Source(path.name, path.parent, {path.name: content}, hashlib.sha256(content).hexdigest(), functions)


def code_digest(code: str) -> str:
    """Return the SHA-256 of a file or of ``flower:FOLDER``. Line ends make no difference."""
    return read_source(code).digest


def with_imports(source: Source) -> Source:
    """Add the modules that the code may import from its folder, also indirectly. The digest does not change."""
    files = dict(source.files)
    # A Flower app already has all modules of its folder.
    waiting = [] if source.app else list(files)
    while waiting:
        importer = waiting.pop()
        package = ".".join(Path(importer).parts[:-1])
        for module in sorted(imports_in(files[importer], package)):
            for name in _files_for(module):
                if name not in files and (source.folder / name).is_file():
                    files[name] = _read(source.folder / name)
                    waiting.append(name)
    if any(map(_HIDDEN_IMPORT.search, files.values())):
        files |= _modules_below(source.folder)
    return replace(source, files=files)


def _files_for(module: str) -> list[str]:
    """Return the files that an import can run. For ``a.b``, they are a/b.py, a/b/__init__.py and a/__init__.py."""
    path = PurePosixPath(*module.split("."))
    packages = [path, *path.parents[:-1]]
    return [f"{path}.py", *(f"{package}/__init__.py" for package in packages)]


@functools.lru_cache(maxsize=256)
def imports_in(source: str | bytes, parent: str) -> frozenset[str]:
    """Return the names of all modules that a source in the package ``parent`` may import."""
    names = set[str]()
    # The file of a module can have become invalid since it was loaded.
    with contextlib.suppress(SyntaxError, ValueError):
        for node in ast.walk(ast.parse(source)):
            if isinstance(node, ast.Import):
                names |= {alias.name for alias in node.names}
            elif isinstance(node, ast.ImportFrom):
                # A module that also runs as a script may try a relative import, which then fails.
                with contextlib.suppress(ImportError):
                    name = resolve_name("." * node.level + (node.module or ""), parent)
                    names |= {name, *(f"{name}.{alias.name}" for alias in node.names)}
    return frozenset(names)


def _read(path: Path) -> bytes:
    return path.read_bytes().replace(b"\r\n", b"\n")


def _names(node: ast.AST) -> Iterator[str]:
    """Yield the top-level names that may be functions: definitions, assignments and names of ``from`` imports.

    A plain ``import evaluate`` binds a module, so it does not count.
    """
    for child in ast.iter_child_nodes(node):
        if isinstance(child, ast.FunctionDef):
            yield child.name
        elif isinstance(child, ast.ImportFrom):
            yield from (alias.asname or alias.name for alias in child.names)
        elif isinstance(child, ast.Assign) and isinstance(node, ast.Module):
            yield from (target.id for target in child.targets if isinstance(target, ast.Name))
        elif isinstance(child, ast.If | ast.Try | ast.With):
            yield from _names(child)


def _flower_app(folder: Path) -> Source:
    """Read a Flower app. Its digest covers pyproject.toml, and the paths and contents of all its Python files."""
    files = {"pyproject.toml": _read(folder / "pyproject.toml")}
    try:
        table = tomllib.loads(files["pyproject.toml"].decode())["tool"]["flwr"]["app"]
        app = table["components"]["clientapp"]
        server_app = str(table["components"].get("serverapp", ""))
        config = dict(flat(table.get("config", {})))
    except (ValueError, KeyError, TypeError) as error:
        message = f"{folder / 'pyproject.toml'} names no clientapp in [tool.flwr.app.components]: {error!r}"
        raise OwnCodeError(message) from None
    files |= _modules_below(folder)
    listing = json.dumps({name: hashlib.sha256(content).hexdigest() for name, content in sorted(files.items())})
    digest = hashlib.sha256(listing.encode()).hexdigest()
    return Source(folder.name, folder, files, digest, FUNCTIONS - {"initial", "save"}, app, config, server_app)


def _modules_below(folder: Path) -> dict[str, bytes]:
    """Return the Python files below a folder by relative path, without those of environments and builds."""
    files: dict[str, bytes] = {}
    for parent, folders, names in os.walk(folder):
        if "pyvenv.cfg" in names or "conda-meta" in folders:
            folders.clear()
        folders[:] = filter(_can_be_package, folders)
        for name in names:
            if name.endswith(".py") and not name.startswith("."):
                path = Path(parent, name)
                files[path.relative_to(folder).as_posix()] = _read(path)
        if len(files) > MAX_MODULES:
            raise OwnCodeError(
                f"{folder} has more than {MAX_MODULES:,} Python files", hint="give the code its own folder"
            )
    return files


def _can_be_package(folder_name: str) -> bool:
    return folder_name.isidentifier() and folder_name != "build"
