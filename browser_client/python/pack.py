"""Pack the standard library and the wheels for a tab. This runs in Pyodide, so the bytecode fits it.

A tab that had to compile these modules would need several seconds more for each start.
"""

import importlib
import marshal
import re
import sys
import zipfile
from collections.abc import Iterator
from importlib.util import MAGIC_NUMBER
from pathlib import Path

Files = Iterator[tuple[str, bytes]]

WHEELS = sorted(Path("/wheels").glob("*.whl"))
OUT = Path("/out")
UNUSED_IN_WHEELS = re.compile(
    r"/tests/|_tests\.|/conftest\.py|/_simd\.|/lapack_lite\."
    r"|^numpy/(f2py|fft|testing|_pyinstaller|core|polynomial)/|^pydantic/(v1/|mypy\.py)"
)
UNUSED_IN_LIBRARY = re.compile(
    r"^(_pyrepl|dbm|pydoc_data|sqlite3|unittest|wsgiref|xml|xmlrpc)/|^(doctest|pdb|pydoc)\.py"
)
FURTHER_IMPORTS = ("asyncio", "csv", "hmac", "json", "logging", "numpy.ma", "numpy.random", "pydantic.main", "secrets")
"""The parts of the standard library that these modules import get bytecode. The others keep their source."""
UNCHECKED = (1).to_bytes(4, "little") + bytes(8)
"""The header of bytecode that is not compared with a source (PEP 552)."""
WITHOUT_DOCSTRINGS = 2


def compiled(name: str, source: bytes) -> tuple[str, bytes]:
    """Return the name and the content of a module's bytecode."""
    code = compile(source, name, "exec", dont_inherit=True, optimize=WITHOUT_DOCSTRINGS)
    return f"{name}c", MAGIC_NUMBER + UNCHECKED + marshal.dumps(code)


def files_of(archive: Path) -> Files:
    """Yield the files in a zip file."""
    with zipfile.ZipFile(archive) as opened:
        yield from ((entry.filename, opened.read(entry)) for entry in opened.infolist() if not entry.is_dir())


def packages() -> Files:
    """Yield the modules of the wheels."""
    for wheel in WHEELS:
        for name, content in files_of(wheel):
            if name.endswith((".py", ".so")) and not UNUSED_IN_WHEELS.search(name):
                yield compiled(name, content) if name.endswith(".py") else (name, content)


def library() -> Files:
    """Yield the modules of the standard library."""
    archive = next(Path(path) for path in sys.path if path.endswith(".zip"))
    imported = {getattr(module, "__file__", None) for module in list(sys.modules.values())}
    for name, content in files_of(archive):
        if f"{archive}/{name}" in imported:
            yield compiled(name, content)
        elif not UNUSED_IN_LIBRARY.search(name):
            yield name, content


def write(archive: Path, files: Files) -> None:
    """Write a zip file with fixed times. It is compressed as a whole later, which browsers undo faster than Python."""
    with zipfile.ZipFile(archive, "w") as opened:
        for name, content in files:
            opened.writestr(zipfile.ZipInfo(name), content)


write(OUT / "packages.zip", packages())
with zipfile.ZipFile(OUT / "packages.zip") as packed:
    packed.extractall("/packages")
sys.path.append("/packages")
for module_name in FURTHER_IMPORTS:
    importlib.import_module(module_name)
write(OUT / "python_stdlib.zip", library())
