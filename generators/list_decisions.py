"""Write docs/project/adr/README.md, the list of decisions."""

from __future__ import annotations

from pathlib import Path

FOLDER = Path(__file__).resolve().parents[1] / "docs/project/adr"
HEAD = """# Decisions

These pages say why fedbus is built the way it is. Smaller decisions are in the docstring of their module.
`make generate` writes this list.
"""


def rendered() -> str:
    """Return a list of all decisions, with their titles as links."""
    titles = {path.name: path.read_text().splitlines()[0].removeprefix("# ") for path in sorted(FOLDER.glob("0*.md"))}
    return "\n".join([HEAD, *(f"- [{title}]({name})" for name, title in titles.items())]) + "\n"


if __name__ == "__main__":
    (FOLDER / "README.md").write_text(rendered())
