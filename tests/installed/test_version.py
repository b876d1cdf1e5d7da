"""Check that pip and npm order the versions of all builds as their commits are ordered."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from collections.abc import Sequence
from itertools import pairwise
from pathlib import Path

import pytest
from packaging.version import Version

from fedbus.agents.gateway.routes.client_package import as_semver
from release.project import ROOT, read_project
from release.version import build_version, checked_out_commit, numbers

pytestmark = pytest.mark.skipif(shutil.which("git") is None, reason="git is missing, which names versions")
RELEASED = ("0.1.0", "0.3.20261231+g09d6d0dc0")
SEMVER = ROOT / "browser_client" / "node_modules" / "semver" / "bin" / "semver.js"


def git(folder: Path, *words: str | Path, time: str = "12:00 +0000") -> str:
    when = {"GIT_AUTHOR_DATE": "2027-01-01 12:00 +0000", "GIT_COMMITTER_DATE": f"2027-03-09 {time}"}
    me = ("-c", "user.name=t", "-c", "user.email=t@example.org")
    return subprocess.check_output(["git", *me, *words], cwd=folder, env=when, text=True).strip()


def commit(folder: Path, time: str, next_release: str = "1.0.0") -> None:
    (folder / "pyproject.toml").write_text(
        f'[project]\nname = "fedbus"\ndynamic = ["readme", "version"]\n[tool.fedbus]\nnext-release = "{next_release}"\n'
    )
    git(folder, "add", ".")
    git(folder, "commit", "-q", "--allow-empty", "-m", time, time=time)


@pytest.fixture
def source(tmp_path: Path) -> Path:
    """A repository with one commit."""
    folder = tmp_path / "source"
    folder.mkdir()
    for name in (".gitattributes", ".git_archival.txt"):
        shutil.copy(ROOT / name, folder)
    git(folder, "init", "-q", "-b", "main")
    commit(folder, "09:00 +0000")
    return folder


def version_of_archive(source: Path) -> str:
    git(source, "archive", "-o", "../archive.zip", "HEAD")
    shutil.unpack_archive(source.parent / "archive.zip", source.parent / "archive")
    return build_version(source.parent / "archive")


def common_version(source: Path) -> str:
    """Return the version of the newest commit, on which checkout, shallow clone and archive have to agree."""
    shallow = source.parent / "shallow"
    shutil.rmtree(shallow, ignore_errors=True)
    git(source, "clone", "-q", "--depth", "1", source.as_uri(), shallow)
    assert build_version(shallow) == version_of_archive(source) == build_version(source)
    return build_version(source)


def assert_rising(versions: Sequence[str]) -> None:
    for earlier, later in pairwise(versions):
        assert Version(earlier) < Version(later)
    for_npm = [as_semver(version) for version in versions]
    assert subprocess.check_output(["node", SEMVER, *reversed(for_npm)], text=True).split() == for_npm


def test_the_versions_of_one_day_rise_through_a_release(source: Path) -> None:
    first = common_version(source)
    assert first == f"1.0.0.dev20270309090000+g{git(source, 'rev-parse', 'HEAD')[:9]}"
    commit(source, "05:00 -0500")
    further_west = common_version(source)
    git(source, "tag", "-a", "-m", "one", "v1.0.0")
    assert common_version(source) == "1.0.0"
    commit(source, "11:00 +0000", next_release="1.1.0")
    assert_rising([*RELEASED, first, further_west, "1.0.0", common_version(source), "1.1.0"])


def test_changes_after_a_tag_are_above_it_before_the_next_release_is_named(source: Path) -> None:
    git(source, "tag", "v1.0.0")
    with (source / ".gitattributes").open("a") as file:
        file.write("# changed\n")
    changed = build_version(source)
    commit(source, "10:00 +0000")
    assert version_of_archive(source) == build_version(source)
    assert_rising(["1.0.0", changed, build_version(source), "1.0.1"])


def test_sources_without_git_are_ordered_by_their_newest_file(source: Path) -> None:
    shutil.rmtree(source / ".git")
    earlier = build_version(source)
    added = source / "bus" / "added.py"
    added.parent.mkdir()
    added.write_text("SIZE = 1")
    later = added.stat().st_mtime + 1
    os.utime(added, (later, later))
    assert_rising([*RELEASED, earlier, build_version(source), "1.0.0"])


def test_setuptools_gets_this_version(source: Path) -> None:
    shutil.copytree(ROOT / "release", source / "release")
    for name in ("setup.py", "README.md"):
        shutil.copy(ROOT / name, source)
    said = subprocess.check_output([sys.executable, "-W", "ignore", "setup.py", "--version"], cwd=source, text=True)
    assert said.split()[-1] == build_version(source)


def test_the_next_release_is_raised_after_a_tag() -> None:
    """A shallow clone does not see the tag, so its builds would be below the release."""
    current = checked_out_commit(ROOT)
    if current and current.last_release and not current.is_release:
        next_release = read_project(ROOT).next_release
        assert numbers(next_release) > numbers(current.last_release), "raise next-release in pyproject.toml"
