"""Check a release by using its files as users will. Each check raises ``ReleaseError`` if it fails."""

from __future__ import annotations

import json
import re
import sys
import zipfile
from pathlib import Path

from readme_renderer.markdown import render

from release.building import PACK_SITE_WHEEL, Release
from release.programs import ReleaseError, run
from release.version import Commit, checked_out_commit, numbers

SMALL_DEMO = ("demo", "--clients", "native:1", "--users", "2", "--examples", "2", "--rounds", "1", "--out", "demo")
_RELATIVE_LINK = re.compile(r'<(?:a|img)\b[^>]*? (?:href|src)="(?!#|\w+:)([^"]*)')
_USE_CLIENT = "import { Client, Model, join } from 'fedbus-client';"


def releasable_commit(checkout: Path, version: str) -> Commit:
    """Return the checkout's commit, if it can become this version."""
    commit = checked_out_commit(checkout)
    if commit is None:
        raise ReleaseError("a release is built from a commit: run this in a clone of the repository")
    if commit.has_changes:
        raise ReleaseError("a release is built from a commit: commit or stash the changes that `git status` lists")
    last = commit.last_release
    if commit.is_release:
        if last != version:
            raise ReleaseError(f"the tag is v{last}, but next-release in pyproject.toml is {version}: correct one")
    elif last and numbers(last) >= numbers(version):
        raise ReleaseError(
            f"an earlier commit has the tag v{last}: raise next-release in pyproject.toml; "
            f"or if that version was never published: git tag -d v{last}"
        )
    if f"## {version}" not in (checkout / "CHANGELOG.md").read_text(encoding="utf-8").splitlines():
        raise ReleaseError(f"tell users what is new: add the section `## {version}` to CHANGELOG.md")
    return commit


def check_metadata(release: Release) -> None:
    """Check what a package index reads. twine does not look at Markdown, so the README is also rendered."""
    distributions = (release.source, release.wheel, release.site_wheel)
    run(release.folder, sys.executable, "-m", "twine", "check", "--strict", *distributions)
    with zipfile.ZipFile(release.wheel) as wheel:
        metadata = wheel.read(f"fedbus-{release.version}.dist-info/METADATA").decode()
    _, _, readme = metadata.partition("\n\n")
    check_readme(readme)


def check_readme(readme: str) -> None:
    """Render Markdown as PyPI does, and check that it refers to no file beside it."""
    page = render(readme)
    if not page:
        raise ReleaseError("a package index would show no README: check README.md")
    if links := _RELATIVE_LINK.findall(page):
        raise ReleaseError(f"these links of README.md would break on an index; write them as [text](path): {links}")


def check_notices(release: Release) -> None:
    """Check that the licence files in the wheel's metadata are those of the dashboard in it."""
    name = "THIRD_PARTY_LICENSES.md"
    with zipfile.ZipFile(release.wheel) as wheel:
        built = wheel.read(f"fedbus/agents/gateway/page/{name}")
        declared = wheel.read(f"fedbus-{release.version}.dist-info/licenses/browser_client/licenses/{name}")
    if declared != built.partition(b"# Within the binaries")[0]:
        raise ReleaseError(f"browser_client/licenses/{name} is out of date: run `make generate`, and commit it")


def check_wheel(release: Release, programs: Path, folder: Path) -> None:
    """Train, report and replay with the installed wheel. Its gateway has to offer the release's wheel for sites."""
    _check_version(release, programs, folder)
    run(folder, programs / "fedbus", *SMALL_DEMO)
    if not (folder / "demo" / "report.html").is_file():
        raise ReleaseError("the demo wrote no report.html, so the wheel lacks the viewer")
    run(folder, programs / "fedbus", "replay", "demo/recording.jsonl.gz")
    run(folder, programs / "python", "-c", PACK_SITE_WHEEL)
    if (folder / release.site_wheel.name).read_bytes() != release.site_wheel.read_bytes():
        raise ReleaseError("the installed fedbus packs another wheel for sites, so sites could not compare digests")


def check_site_wheel(release: Release, programs: Path, folder: Path) -> None:
    """Start the installed wheel for sites, which has none of its extras."""
    _check_version(release, programs, folder)
    run(folder, programs / "fedbus", "site", "join", "--help")
    # The help imports little of what a site runs.
    run(folder, programs / "python", "-c", "import fedbus.sites.process.start")


def check_client(release: Release, folder: Path) -> None:
    """Install the npm package into a new project, and import it."""
    (folder / "package.json").write_text("{}")
    run(folder, "npm", "install", "--offline", "--no-audit", "--cache", "npm-cache", release.client)
    run(folder, "node", "--input-type=module", "--eval", _USE_CLIENT)
    installed = json.loads((folder / "node_modules" / "fedbus-client" / "package.json").read_bytes())
    if installed["version"] != release.version:
        raise ReleaseError(f"{release.client.name} has the version {installed['version']}")


def _check_version(release: Release, programs: Path, folder: Path) -> None:
    printed = run(folder, programs / "fedbus", "--version")
    if release.version not in printed.split():
        raise ReleaseError(f"`fedbus --version` prints {printed}, and not {release.version}")
