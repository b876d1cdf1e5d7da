"""Build a site for each library in ``build/any_page``, and count the lines that its user writes."""

from __future__ import annotations

import ast
import os
import shutil
import subprocess
import sys
from pathlib import Path

from benchmarks.peers.environments import ROOT
from fedbus.agents.runtime.bundled_files import PAGE

PAGES = Path(__file__).parent / "pages"
BUILD = ROOT / "build" / "any_page"
PUBLIC = BUILD / "public"
"""Files that every site serves as they are: the examples in ``data``, and fedbus's model in ``cnn``."""
OURS = "fedbus"
SOURCES = {
    OURS: ("fedbus.js", "cnn.py", "build.sh"),
    "tfjs": ("tfjs.js",),
    "tfjs_wasm": ("tfjs.js", "tfjs_wasm.js"),
    "jax": ("jax.js",),
}
"""The files in ``pages`` that the user of each library writes."""
_CLIENT = ROOT / "browser_client"
_TOOLS = _CLIENT / "node_modules" / ".bin"


def _run(*command: str | Path) -> str:
    """Run a command in ``BUILD``, and return its output. Exit with its messages if it fails."""
    path = os.pathsep.join([str(Path(sys.executable).parent), os.environ["PATH"]])
    env = {**os.environ, "PATH": path, "FEDBUS_CLIENT": str(PAGE / "client.js")}
    done = subprocess.run(command, cwd=BUILD, env=env, capture_output=True, text=True, check=False, timeout=900)
    if done.returncode:
        sys.exit(f"{' '.join(map(str, command))} failed:\n{done.stdout}{done.stderr}")
    return done.stdout


def install() -> None:
    """Copy the pages, install the other libraries if their lock file has changed, and export fedbus's model."""
    if not (PAGE / "client.js").exists():
        sys.exit("fedbus-client is not built: run `make setup-dev`")
    shutil.copytree(PAGES, BUILD, dirs_exist_ok=True)
    lock = PAGES / "package-lock.json"
    installed = BUILD / "node_modules" / "installed.json"
    if not installed.exists() or installed.read_bytes() != lock.read_bytes():
        print(f"installing TensorFlow.js and jax-js into {BUILD}", flush=True)
        _run("npm", "ci", "--ignore-scripts", "--no-audit")
        shutil.copy(lock, installed)
    shutil.rmtree(PUBLIC, ignore_errors=True)
    _run("sh", "build.sh")


def bundle(name: str) -> Path:
    """Bundle the page of a library with Vite, and return the folder of its site."""
    _run(_TOOLS / "vite", "build", "--mode", name)
    return BUILD / "sites" / name


def lines(name: str) -> int:
    """Return the lines of code in the ``SOURCES`` of a library, formatted for 120 columns.

    Comments, docstrings and empty lines do not count. Neither do lines that only the benchmark needs, which say so.
    """
    return sum(
        bool(line) and not line.startswith(("//", "#")) and not line.endswith("// not counted")
        for source in SOURCES[name]
        for line in map(str.strip, _formatted(BUILD / source).splitlines())
    )


def _formatted(source: Path) -> str:
    if source.suffix == ".js":
        return _run(_TOOLS / "prettier", "--print-width=120", "--single-quote", source)
    text = source.read_text()
    # `make lint` keeps Python files formatted.
    for node in ast.walk(ast.parse(text)) if source.suffix == ".py" else ():
        if isinstance(node, ast.Module | ast.FunctionDef):
            text = text.replace(f'"""{ast.get_docstring(node, clean=False)}"""', "")
    return text
