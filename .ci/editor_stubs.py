"""Write the stubs that lead pyright from ``fedbus.agents.x`` to the real file ``agents/x.py``.

The package ``fedbus`` reaches the top-level folders through symbolic links (decision 11). pyright takes the two paths
of a file for two modules, so a rename in the real file would miss every import. But it reads stubs before sources, and
follows the imports of a stub to the definition. So each stub only imports the names of its real file.

``make setup-dev`` runs this program. Neither Python nor mypy reads the stubs.
"""

from __future__ import annotations

from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
STUBS = ROOT / "build" / "editor" / "fedbus"


def stub_for(source: Path) -> str:
    """Return the stub of a source file. ``source`` is relative to the root of the repository."""
    module = ".".join(source.with_suffix("").parts).removesuffix(".__init__")
    return f"from {module} import *\n"


def wanted_stubs() -> dict[Path, str]:
    """Return the path and the text of a stub for each module behind a link."""
    stubs = {}
    for link in filter(Path.is_symlink, (ROOT / "fedbus").iterdir()):
        for file in link.resolve().rglob("*.py"):
            source = file.relative_to(ROOT)
            stubs[STUBS / source.with_suffix(".pyi")] = stub_for(source)
    return stubs


def main() -> None:
    """Add and remove stubs. The others stay untouched, so that an open editor does not analyse them again."""
    wanted = wanted_stubs()
    existing = set(STUBS.rglob("*.pyi"))
    for path in existing - wanted.keys():
        path.unlink()
    for path in wanted.keys() - existing:
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(wanted[path])


if __name__ == "__main__":
    main()
