"""Build the documentation as a site in ``build/site/``: ``make site``.

Pages have the same paths as in the repository, so the same links work. Files that a page links to are copied too.
Diagrams are drawn here, because the theme would load the program that draws them from a server on each visit.
"""

from __future__ import annotations

import hashlib
import html
import re
import shutil
import sys
from collections.abc import Iterator
from importlib.metadata import distribution
from pathlib import Path

import mermaidx
import zensical_ui
from zensical import build

sys.path.insert(0, str(Path(__file__).parents[2]))

from release.project import read_project
from release.version import build_version

HERE = Path(__file__).parent
ROOT = HERE.parents[1]
BUILD = ROOT / "build"
PAGES = BUILD / "pages"
DRAWN = BUILD / "diagrams"
"""Cache of drawn diagrams, because one takes ten seconds."""
PAGE = ROOT / "browser_client"
"""Folder of the dashboard. The site uses its icon and one of its packages."""
OWN = {
    "site.css": HERE / "site.css",
    "icon.svg": PAGE / "public" / "icon.svg",
    # Makes the search work from file://, where browsers start no workers.
    "iframe-worker.js": PAGE / "node_modules" / "iframe-worker" / "shim" / "index.js",
}
"""Further files for the top folder of the site."""
NOTICES = "LICENSES.txt"
_LINK = re.compile(r"\]\(([^)\s#]+)")
_DIAGRAM = re.compile(r"^```mermaid\n(.*?)^```$", re.MULTILINE | re.DOTALL)


def pages() -> list[Path]:
    """Return all pages of the documentation, and those beside the code to which it links."""
    folders = ("", "docs/**/", "examples/**/", "benchmarks/", "docker/**/", "experiments/")
    return sorted(page for folder in folders for page in ROOT.glob(f"{folder}*.md"))


def linked_by(page: Path) -> Iterator[Path]:
    """Yield the files that a page links to."""
    for link in _LINK.findall(page.read_text()):
        path = (page.parent / link).resolve()
        if "://" not in link and path.is_file():
            yield path


def drawn(diagram: re.Match[str]) -> str:
    """Return a Mermaid diagram as SVG."""
    digest = hashlib.sha256(diagram[1].encode()).hexdigest()
    cached = DRAWN / f"{digest}.svg"
    if not cached.exists():
        DRAWN.mkdir(parents=True, exist_ok=True)
        cached.write_text(mermaidx.render(diagram[1], theme="neutral").svg())
    # Mermaid gives all diagrams the same id, but a page can have several of them.
    svg = cached.read_text().replace("my-svg", f"diagram-{digest[:8]}")
    return f'<div class="diagram">{svg}</div>'


def notices() -> str:
    """Return the licence notices of the scripts, styles and icons in the site. It has no fonts."""
    theme = Path(zensical_ui.__file__).parent / "templates"
    files = {
        "fedbus": ROOT / "LICENSE",
        "iframe-worker": PAGE / "node_modules" / "iframe-worker" / "LICENSE",
        # The theme's script contains Preact, which its own list omits.
        "preact": PAGE / "node_modules" / "preact" / "LICENSE",
        "Libraries in the theme": theme / "assets" / "javascripts" / "LICENSE",
        "Licence files of their npm packages": HERE / "theme_licenses.txt",
    }
    for file in sorted(theme.glob(".icons/*/LICENSE*")):
        files[f"Icons: {file.parent.name}"] = file
    texts = {title: file.read_text() for title, file in files.items()}
    texts["Zensical's theme"] = distribution("zensical-ui").read_text("licenses/LICENSE") or ""
    return "\n".join(f"==== {title} ====\n\n{text}" for title, text in texts.items())


def footer() -> str:
    """Return the HTML below each page. With the setting ``repo_url``, the theme would contact the repository's host."""
    name = f"fedbus {build_version(ROOT)}"
    if repository := read_project(ROOT).repository:
        name = f'<a href="{html.escape(repository)}">{name}</a>'
    return f"{name}. The licences are in {NOTICES}, beside the first page."


def gather() -> None:
    """Copy pages and files to ``build/pages/``."""
    shutil.rmtree(PAGES, ignore_errors=True)
    for path in {*pages(), *(linked for page in pages() for linked in linked_by(page))}:
        place = PAGES / path.relative_to(ROOT)
        place.parent.mkdir(parents=True, exist_ok=True)
        if path.suffix == ".md":
            place.write_text(_DIAGRAM.sub(drawn, path.read_text()))
        else:
            shutil.copyfile(path, place)
    for name, path in OWN.items():
        shutil.copyfile(path, PAGES / name)
    (PAGES / NOTICES).write_text(notices())
    settings = (HERE / "zensical.toml").read_text()
    (BUILD / "zensical.toml").write_text(settings.replace("FOOTER", footer()))


if __name__ == "__main__":
    gather()
    config = str(BUILD / "zensical.toml")
    try:
        build(config, {"strict": True, "clean": True})
    except RuntimeError as error:
        sys.exit(str(error))
