"""Give each build a version that pip and npm can order. ``python -m release.version`` prints it.

A commit with the tag ``v1.2.0`` has the version ``1.2.0``. Any other commit is a step towards the next release, and has
a version such as ``1.3.0.dev20270309120000+gca7a23350``, with its time in UTC and its hash. A count of commits would be
wrong in a shallow clone. This module reads git itself, because setuptools-scm gives a scheme only the day of a commit.

A shallow clone sees no earlier tag. So the first commit after a tag has to raise ``next-release``, or its version there
is below the release.
"""

from __future__ import annotations

import hashlib
import re
import shutil
import subprocess
from dataclasses import dataclass
from datetime import UTC, date, datetime
from email import message_from_bytes
from pathlib import Path

from release.project import PLAIN_VERSION, ROOT, read_project

HASH_DIGITS = 9
"""Enough to tell all commits of a repository apart."""
SOURCE_FOLDERS = ("agents", "artifacts", "bus", "data", "fedbus")
_DESCRIPTION = re.compile(rf"v(?P<release>{PLAIN_VERSION})(-\d+-g\w+)?")
"""What ``git describe`` prints: ``v1.2.0`` at the tag, and ``v1.2.0-3-gca7a233`` three commits later."""


@dataclass(frozen=True)
class Commit:
    """The commit of some sources.

    Attributes:
        hash: all of its digits.
        time: when it was committed, in seconds since 1970.
        description: what ``git describe`` prints. It is empty if git knows no earlier tag, as in a shallow clone.
        has_changes: whether tracked files differ from the commit.
    """

    hash: str
    time: int
    description: str
    has_changes: bool = False

    @property
    def last_release(self) -> str | None:
        """Return the version in the nearest tag at or before this commit."""
        described = _DESCRIPTION.fullmatch(self.description)
        return described["release"] if described else None

    @property
    def is_release(self) -> bool:
        """Return whether the sources are exactly those of a tag."""
        return self.description == f"v{self.last_release}" and not self.has_changes


def build_version(root: Path) -> str:
    """Return the version of the sources in ``root``: a source distribution, a checkout, an archive or a plain copy."""
    if (root / "PKG-INFO").is_file():
        return str(message_from_bytes((root / "PKG-INFO").read_bytes())["Version"])
    next_release = read_project(root).next_release
    commit = checked_out_commit(root) or _archived_commit(root)
    if commit is None:
        return _version_of_files(root, next_release)
    if commit.last_release:
        if commit.is_release:
            return commit.last_release
        # The owner may not have raised next-release yet.
        next_release = max(next_release, _next_patch(commit.last_release), key=numbers)
    version = f"{next_release}.dev{_digits(commit.time)}+g{commit.hash[:HASH_DIGITS]}"
    if commit.has_changes:
        version += f".d{date.today():%Y%m%d}"
    return version


def git_reference(version: str) -> str:
    """Return the tag or commit that a version was built from, or ``HEAD`` if the version does not tell."""
    if re.fullmatch(PLAIN_VERSION, version):
        return f"v{version}"
    commit = re.search(r"\+g([0-9a-f]+)", version)
    return commit[1] if commit else "HEAD"


def numbers(release: str) -> list[int]:
    """Return the three numbers of a plain version, by which releases are ordered."""
    return [int(number) for number in release.split(".")]


def checked_out_commit(root: Path) -> Commit | None:
    """Return the commit of a checkout, or None if ``root`` is not the top of one that git can read."""
    if not (root / ".git").exists() or shutil.which("git") is None:
        return None
    newest = _git(root, "log", "-1", "--no-show-signature", "--format=%H %ct")
    if not newest:
        return None
    commit_hash, time = newest.split()
    description = _git(root, "describe", "--tags", "--match", "v[0-9]*")
    changes = _git(root, "status", "--porcelain", "--untracked-files=no")
    return Commit(commit_hash, int(time), description, has_changes=bool(changes))


def _git(root: Path, *arguments: str) -> str:
    """Return the output of git, which is empty after a failure."""
    command = ["git", "--no-optional-locks", *arguments]
    return subprocess.run(command, cwd=root, capture_output=True, text=True, check=False).stdout.strip()


def _archived_commit(root: Path) -> Commit | None:
    """Return the commit that ``git archive`` has written into the placeholders of ``.git_archival.txt``."""
    path = root / ".git_archival.txt"
    if not path.is_file():
        return None
    fields = message_from_bytes(path.read_bytes())
    if not fields["time"].isdigit():
        return None
    return Commit(fields["hash"], int(fields["time"]), fields["description"])


def _version_of_files(root: Path, next_release: str) -> str:
    """Return a version for sources without git, as in the Dockerfile: the time of the newest file, and a digest."""
    files = [root / "pyproject.toml"]
    for folder in SOURCE_FOLDERS:
        files += sorted((root / folder).rglob("*.py"))
    # A change to the dashboard shows in its sources or, in the Dockerfile, which copies only its build, in that.
    client = root / "browser_client"
    files += sorted(client.glob("src/**/*.*")) or sorted(client.glob("dist/*.*"))
    digest = hashlib.sha256()
    for path in files:
        digest.update(path.read_bytes())
    newest = max(path.stat().st_mtime for path in files)
    # Without the letter, pip would drop the leading zeros of a digest that has only decimal digits.
    return f"{next_release}.dev{_digits(newest)}+s{digest.hexdigest()[:HASH_DIGITS]}"


def _next_patch(release: str) -> str:
    major, minor, patch = numbers(release)
    return f"{major}.{minor}.{patch + 1}"


def _digits(time: float) -> str:
    return f"{datetime.fromtimestamp(time, UTC):%Y%m%d%H%M%S}"


if __name__ == "__main__":
    print(build_version(ROOT))
