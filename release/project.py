"""Read the two values that the owner sets in ``pyproject.toml``: the next release, and the repository's address."""

from __future__ import annotations

import re
import tomllib
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).parents[1]
PLAIN_VERSION = r"\d+\.\d+\.\d+"
"""The pattern of a release's version. It has three numbers, because npm accepts no other form."""


@dataclass(frozen=True)
class Project:
    """The owner's settings.

    Attributes:
        next_release: the version that ``make release`` builds.
        repository: the address of the repository's web page, or None if it has none yet.
    """

    next_release: str
    repository: str | None


def read_project(root: Path) -> Project:
    """Return the settings of the sources in ``root``, or exit if one has the wrong form."""
    settings = tomllib.loads((root / "pyproject.toml").read_text(encoding="utf-8"))
    next_release = settings["tool"]["fedbus"]["next-release"]
    if not re.fullmatch(PLAIN_VERSION, next_release):
        raise SystemExit(f"set next-release in pyproject.toml to three numbers such as 1.2.0, not to {next_release}")
    address = settings["project"].get("urls", {}).get("Repository")
    if address is None:
        return Project(next_release, None)
    if "/HOST/" in address or "/OWNER/" in address:
        raise SystemExit("replace HOST and OWNER in the Repository of pyproject.toml")
    if not address.startswith("https://"):
        raise SystemExit(f"set Repository in pyproject.toml to an address that begins with https://, not to {address}")
    return Project(next_release, address.rstrip("/").removesuffix(".git"))


if __name__ == "__main__":
    # For the label of a container image.
    print(read_project(ROOT).repository or "")
