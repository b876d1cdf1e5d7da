"""Write the part of docs/project/architecture.md that follows from the code: the table of packages.

``python generators/draw_architecture.py`` replaces the text between ``<!-- packages -->`` and ``<!-- /packages -->``.
With ``--check`` it exits with 1 if the page is out of date.

A package is described by the docstring of its ``__init__.py``, a folder of TypeScript by its ``README.md``.
"""

from __future__ import annotations

import ast
import re
import sys
from pathlib import Path

from tables import cell, table  # beside this script
from written_page import keep

ROOT = Path(__file__).resolve().parents[1]
PAGE = ROOT / "docs/project/architecture.md"
PART = re.compile(r"(<!-- packages -->\n).*?(<!-- /packages -->)", re.DOTALL)
FOLDERS = (
    "agents",
    "bus",
    "artifacts",
    "data",
    "fedbus/class_sums",
    "fedbus/statistics",
    "fedbus/visitors",
    "fedbus/tools",
    "browser_client/src",
)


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


def main(arguments: list[str]) -> int:
    """Write the page, or return 1 if it is out of date and ``--check`` is given."""
    text = PART.sub(lambda match: f"{match[1]}{packages_part()}\n{match[2]}", PAGE.read_text())
    return keep(PAGE, text, arguments)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
