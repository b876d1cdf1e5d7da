"""``make release`` builds files that can be published, and refuses a commit that cannot become the release."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
import sys
import tarfile
import zipfile
from pathlib import Path

import pytest

from release.building import Release
from release.checks import check_readme, releasable_commit
from release.next_steps import next_steps
from release.programs import ReleaseError
from release.project import ROOT, read_project
from release.readme import index_readme
from tests.installed.test_version import commit, git
from tests.support.pypi import installer_variables

ADDRESS = "https://git.example/owner/fedbus"
VERSION = read_project(ROOT).next_release
README = (ROOT / "README.md").read_text()
needs_checkout = pytest.mark.skipif(not (ROOT / ".git").exists(), reason="a release is built from a clone")


def owners_checkout(folder: Path) -> None:
    """Commit the files of this checkout to a new repository, with an address. Its dashboard is that of this one."""
    listed = subprocess.check_output(["git", "ls-files", "-z"], cwd=ROOT, text=True)
    for name in listed.rstrip("\0").split("\0"):
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / name, folder / name, follow_symlinks=False)
    settings = folder / "pyproject.toml"
    settings.write_text(re.sub(r"(?m)^(# )?Repository = .*", f'Repository = "{ADDRESS}"', settings.read_text()))
    (folder / "CHANGELOG.md").write_text(f"# Changelog\n\n## {VERSION}\n")
    git(folder, "init", "-q", "-b", "main")
    git(folder, "add", ".")
    git(folder, "commit", "-q", "-m", "all")
    for name in ("browser_client/dist", "browser_client/node_modules"):
        (folder / name).symlink_to(ROOT / name)


def zipped_text(archive: Path, ending: str) -> str:
    with zipfile.ZipFile(archive) as opened:
        (name,) = (name for name in opened.namelist() if name.endswith(ending))
        return opened.read(name).decode()


@needs_checkout
@pytest.mark.large
@pytest.mark.timeout(900)
def test_a_release_passes_its_checks_and_has_the_address_everywhere(tmp_path: Path) -> None:
    """This test downloads the dependencies from PyPI."""
    owners_checkout(tmp_path)
    (tmp_path / "docs" / "untracked.md").write_text("The owner's notes")
    command = [sys.executable, "-m", "release"]
    output = subprocess.check_output(command, cwd=tmp_path, env=installer_variables(), text=True)
    assert f"1. Tag this commit, once CI has passed:\n     git tag -a v{VERSION} " in output
    assert git(tmp_path, "tag") == ""

    release = Release(tmp_path / "build" / "release", VERSION)
    files = (release.source, release.wheel, release.site_wheel, release.client, release.manual)
    checked = subprocess.check_output(["sha256sum", "--check", "SHA256SUMS"], cwd=release.folder, text=True)
    assert set(checked.splitlines()) == {f"{file.name}: OK" for file in files}
    with tarfile.open(release.source) as source:
        assert [name for name in source.getnames() if "untracked" in name] == []

    for wheel in (release.wheel, release.site_wheel):
        assert f"Project-URL: Repository, {ADDRESS}\n" in zipped_text(wheel, "/METADATA")
    assert f"]({ADDRESS}/blob/v{VERSION}/docs/README.md" in zipped_text(release.wheel, "/METADATA")
    with tarfile.open(release.client) as client:
        assert json.load(client.extractfile("package/package.json"))["homepage"] == ADDRESS
    assert f'<a href="{ADDRESS}">fedbus {VERSION}</a>' in zipped_text(release.manual, f"{VERSION}/index.html")


@needs_checkout
def test_a_commit_that_cannot_become_the_release_is_refused(tmp_path: Path) -> None:
    def refusal(version: str) -> str:
        with pytest.raises(ReleaseError) as refused:
            releasable_commit(tmp_path, version)
        return str(refused.value)

    assert "run this in a clone" in refusal("1.0.0")
    git(tmp_path, "init", "-q", "-b", "main")
    (tmp_path / "CHANGELOG.md").write_text("## 1.0.0\n")
    commit(tmp_path, "09:00 +0000")
    assert "add the section `## 1.1.0`" in refusal("1.1.0")
    git(tmp_path, "tag", "v1.0.0")
    assert releasable_commit(tmp_path, "1.0.0").is_release
    assert "the tag is v1.0.0" in refusal("1.1.0")
    (tmp_path / "CHANGELOG.md").write_text("## 1.0.0\nMore.\n")
    assert "commit or stash" in refusal("1.0.0")
    commit(tmp_path, "10:00 +0000")
    assert "raise next-release" in refusal("1.0.0")


def test_the_first_step_is_the_address_while_there_is_none() -> None:
    steps = next_steps(Release(Path("out"), "1.0.0"), has_address=False, has_tag=False)
    assert steps.startswith("1. Set Repository")
    assert "npm publish ./out/fedbus-client-1.0.0.tgz" in steps


@pytest.mark.parametrize("address", [ADDRESS, None])
def test_the_readme_works_on_an_index(address: str | None) -> None:
    rewritten = index_readme(README, address, "v1.0.0")
    check_readme(rewritten)
    assert "flowchart" not in rewritten
    assert "`pip install fedbus`" in rewritten


def test_the_readme_would_not_work_there_unchanged() -> None:
    with pytest.raises(ReleaseError, match=r"docs/README\.md"):
        check_readme(README)


@pytest.mark.parametrize(
    ("markdown", "rewritten"),
    [
        ("[the `run`\nfile](docs/a.md#b)", f"[the `run`\nfile]({ADDRESS}/blob/v1/docs/a.md#b)"),
        ("![a cat](cat.jpg)", f"![a cat]({ADDRESS}/raw/v1/cat.jpg)"),
        ("```mermaid\nflowchart LR\n  a <-->|says| b([two tabs])\n```", "- a ↔ two tabs: `says`"),
    ],
)
def test_links_pictures_and_diagrams_are_rewritten(markdown: str, rewritten: str) -> None:
    assert index_readme(markdown, ADDRESS, "v1") == rewritten


def test_code_and_links_that_work_anywhere_stay() -> None:
    markdown = "[up](#top) [out](https://a.example) `steps[0](x)`\n```python\nsteps[0](x)\n```"
    assert index_readme(markdown, ADDRESS, "v1") == markdown
