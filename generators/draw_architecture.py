"""Write the part of docs/architecture.md that follows from the code: the sizes of its parts, and the packages.

``python generators/draw_architecture.py`` replaces the text between ``<!-- packages -->`` and ``<!-- /packages -->``.
With ``--check`` it exits with 1 if the page is out of date.

A package is described by the docstring of its ``__init__.py``, a folder of TypeScript by its ``README.md``.
"""

from __future__ import annotations

import ast
import re
import sys
from collections import Counter
from pathlib import Path

from tables import cell, table  # beside this script
from written_page import keep

ROOT = Path(__file__).resolve().parents[1]
PAGE = ROOT / "docs" / "architecture.md"
PART = re.compile(r"(<!-- packages -->\n).*?(<!-- /packages -->)", re.DOTALL)
SIZED_ROW = re.compile(r"(?m)^(\|.*`.*\|) \d+ \|$")
FOLDERS = ("agents", "bus", "artifacts", "data", "fedbus/tools", "browser_client/src")


def description(file: Path) -> str:
    """Return the first sentence of a README, or of a module's docstring.

    Raises:
        SystemExit: the module has no docstring.
    """
    text = file.read_text() if file.suffix == ".md" else ast.get_docstring(ast.parse(file.read_text()))
    if not text:
        raise SystemExit(f"{file.relative_to(ROOT)} has no docstring")
    return re.split(r"(?<=\.)\s", cell(text.replace("``", "`")))[0]


def packages_part() -> str:
    """Return a table of all packages."""
    files = [
        file
        for folder in FOLDERS
        for file in sorted(
            (ROOT / folder).rglob("README.md" if folder.startswith("browser_client") else "__init__.py"),
            key=lambda f: f.parent,
        )
    ]
    return table(("folder", "purpose"), ((f"`{file.parent.relative_to(ROOT)}`", description(file)) for file in files))


def with_sizes(page: str) -> str:
    """Return the page with the sizes in its map. A file counts for the deepest folder that a row names."""
    rows = {ROOT / folder: row for row in SIZED_ROW.findall(page) for folder in re.findall(r"`(.*?)`", row)}
    lines = Counter[str]()
    files = {file for folder in rows for file in folder.rglob("*")}
    for file in files:
        if file.suffix in (".py", ".ts", ".tsx"):
            deepest = next(folder for folder in file.parents if folder in rows)
            lines[rows[deepest]] += file.read_bytes().count(b"\n")
    return SIZED_ROW.sub(lambda match: f"{match[1]} {round(lines[match[1]] / 1000)} |", page)


def main(arguments: list[str]) -> int:
    """Write the page, or return 1 if it is out of date and ``--check`` is given."""
    text = PART.sub(lambda match: f"{match[1]}{packages_part()}\n{match[2]}", PAGE.read_text())
    return keep(PAGE, with_sizes(text), arguments)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
