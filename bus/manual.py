"""Find the pages of the manual, so that messages can point to them without a checkout.

A *pointer* is the path of a page in the repository, after "see", "in" or an opening bracket. Texts keep this form while
they are stored or sent, so events are the same on every machine, and no client learns a path of the server. Only the
code that shows a text calls ``with_local_pages``.

A wheel has the pages in ``fedbus/manual/``. Unlike a website, they describe the installed version and need no network.
"""

from __future__ import annotations

import posixpath
import re
from pathlib import Path

_ROOT = Path(__file__).resolve().parents[1]
"""The installed package, or the root of a checkout, in which ``fedbus/bus`` is a link."""
INSTALLED_MANUAL = _ROOT / "manual"
POINTER = re.compile(r"(?P<lead>\b(?:[Ss]ee|in)\s|\()(?P<page>docs/[A-Za-z0-9_/-]{1,80}\.md)\b")
"""The lead tells a pointer from a user's file of the same name, such as one in a list of skipped files."""
_TOP_PAGES = ("README.md", "CHANGELOG.md", "SECURITY.md")
_LINK = re.compile(r"\]\(([\w./-]+\.md)[#)]")


def is_checkout() -> bool:
    """Return whether this fedbus runs from its repository, where ``docs/`` and ``make`` are available."""
    return (_ROOT / "Makefile").is_file()


def manual_pages() -> dict[str, Path]:
    """Return the file of each page by its path in the repository, which is also its path below ``fedbus/manual/``.

    The gateway publishes these pages. So only those count to which links lead from the README, and not the notes that
    an operator may keep in a checkout.
    """
    folder = INSTALLED_MANUAL if INSTALLED_MANUAL.is_dir() else _ROOT
    pages = {}
    waiting = {"README.md"}
    while waiting:
        name = waiting.pop()
        is_in_manual = name in _TOP_PAGES or name.startswith("docs/")
        if is_in_manual and name not in pages and (folder / name).is_file():
            pages[name] = folder / name
            links = _LINK.findall(pages[name].read_text(encoding="utf-8"))
            waiting.update(posixpath.normpath(f"{name}/../{link}") for link in links)
    return dict(sorted(pages.items()))


def with_local_pages(text: str) -> str:
    """Return a text whose pointers name the installed files. In a checkout, they stay as they are."""
    # Live displays pass every cell through here, and this test is much faster than the pattern.
    if "docs/" not in text:
        return text
    return POINTER.sub(_local_pointer, text)


def with_package_pages(text: str) -> str:
    """Return a text for a file that people pass on. Its pointers fit every installation, and reveal no local path."""
    return POINTER.sub(r"\g<lead>fedbus/manual/\g<page> of the installed package", text)


def _local_pointer(pointer: re.Match[str]) -> str:
    file = INSTALLED_MANUAL / pointer["page"]
    return f"{pointer['lead']}{file}" if file.is_file() else pointer[0]
