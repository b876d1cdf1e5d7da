"""Check that each commit gets its own version number: pip and pipx keep a package whose number is installed already."""

from __future__ import annotations

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
pytestmark = [
    pytest.mark.large,
    pytest.mark.skipif(shutil.which("git") is None, reason="git is missing, which names versions"),
]
NAMES = ("pyproject.toml", "setup.py", "README.md", "LICENSE", ".gitattributes", ".git_archival.txt")


def git_bytes(folder: Path, *words: str, day: int = 1) -> bytes:
    when = {"GIT_AUTHOR_DATE": f"2027-03-{day:02} 12:00 +0000", "GIT_COMMITTER_DATE": f"2027-03-{day:02} 12:00 +0000"}
    me = ("-c", "user.name=t", "-c", "user.email=t@example.org")
    return subprocess.run(["git", *me, *words], cwd=folder, env=when, check=True, capture_output=True).stdout


def git(folder: Path, *words: str, day: int = 1) -> str:
    return git_bytes(folder, *words, day=day).decode().strip()


def version(folder: Path) -> str:
    """What a wheel that is built in this folder would be called."""
    said = subprocess.run(
        [sys.executable, "-W", "ignore", "setup.py", "-q", "--version"],
        cwd=folder,
        check=True,
        capture_output=True,
        text=True,
    )
    return said.stdout.split()[-1]


@pytest.fixture(scope="module")
def source(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A repository whose build is this one's, with two commits of the same content."""
    folder = tmp_path_factory.mktemp("source")
    for name in NAMES:
        shutil.copy(ROOT / name, folder)
    git(folder, "init", "-q", "-b", "main")
    git(folder, "add", ".")
    git(folder, "commit", "-q", "-m", "one", day=1)
    git(folder, "commit", "-q", "-m", "two", "--allow-empty", day=9)
    return folder


def test_each_commit_has_a_version_above_the_released_ones(source: Path) -> None:
    newest = git(source, "rev-parse", "HEAD")
    assert version(source) == f"0.3.20270309+g{newest[:9]}"
    git(source, "checkout", "-q", "HEAD~1")
    try:
        assert version(source).startswith("0.3.20270301+g")
    finally:
        git(source, "checkout", "-q", "main")


def test_a_shallow_clone_has_the_same_version_and_an_archive_the_same_hash(source: Path, tmp_path: Path) -> None:
    git(tmp_path, "clone", "-q", "--depth", "1", source.as_uri(), "shallow")
    assert version(tmp_path / "shallow") == version(source)
    (tmp_path / "archive").mkdir()
    subprocess.run(["tar", "-xC", tmp_path / "archive"], input=git_bytes(source, "archive", "HEAD"), check=True)
    assert version(tmp_path / "archive") == f"0.3.0+g{git(source, 'rev-parse', 'HEAD')[:9]}"
