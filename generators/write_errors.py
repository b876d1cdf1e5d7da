"""Write the generated part of docs/reference/errors.md: a section for each error class with a code of its own.

The text is the class's docstring, up to its arguments or attributes. Links in it are relative to the folder docs/.
With ``--check``, the script exits with 1 if the page is out of date.
"""

from __future__ import annotations

import ast
import re
import sys
from collections.abc import Iterator
from pathlib import Path

from written_page import keep  # beside this script

ROOT = Path(__file__).resolve().parents[1]
PAGE = ROOT / "docs/reference/errors.md"
MARK = "<!-- `make generate` writes the rest of this page from the error classes. -->\n"
TITLES = {
    "bus": "Broker, events and objects",
    "data": "Data",
    "artifacts": "Artifacts",
    "agents/core/labels": "Labels",
    "agents/client": "Clients",
    "agents/helper": "Helpers of secure aggregation",
    "agents/core": "Runs and rounds",
    "agents/runtime": "Runs and rounds",
    "fedbus/class_sums": "Runs and rounds",
    "fedbus/statistics": "Runs and rounds",
    "fedbus/own_code": "Runs and rounds",
    "fedbus/requests": "Runs and rounds",
    "fedbus/preparing": "Runs and rounds",
    "fedbus/starting": "Runs and rounds",
    "fedbus/runs": "Runs and rounds",
    "fedbus/coordinator": "Runs and rounds",
    "agents": "Commands and programs",
    "fedbus": "Commands and programs",
}
"""The heading for the errors of each folder. The first folder that contains a class counts."""


def explained_codes(folder: str) -> Iterator[tuple[str, str]]:
    """Yield the code and the explanation of each error class in a folder. Reading the source needs no torch."""
    for path in sorted((ROOT / folder).rglob("*.py")):
        source = path.read_text()
        for node in ast.parse(source).body if "    code = " in source else ():
            if isinstance(node, ast.ClassDef) and (code := _own_code(node)):
                text = re.split(r"(?m)^(?:Args|Attributes):", ast.get_docstring(node) or "")[0]
                yield code, " ".join(text.replace("``", "`").split())


def _own_code(error_class: ast.ClassDef) -> str | None:
    for line in error_class.body:
        match line:
            case ast.Assign([ast.Name("code")], ast.Constant(str(code))):
                return code
    return None


def rendered() -> str:
    """Return the page. A code that the hand-written part explains gets no second section."""
    by_hand = PAGE.read_text().partition(MARK)[0]
    seen = set(re.findall(r"(?m)^### (.+)$", by_hand))
    sections: dict[str, list[str]] = {}
    for folder, title in TITLES.items():
        for code, text in explained_codes(folder):
            if code not in seen:
                seen.add(code)
                sections.setdefault(title, []).append(f"\n### {code}\n{text}\n")
    return by_hand + MARK + "".join(f"\n## {title}\n{''.join(sorted(texts))}" for title, texts in sections.items())


if __name__ == "__main__":
    sys.exit(keep(PAGE, rendered(), sys.argv[1:]))
