"""Build the files of a release.

Each is built from the one before: the source distribution from the commit, the wheel from the source distribution, and
the wheel for sites and the npm package from the wheel. So a file that one of them lacks is noticed.
"""

from __future__ import annotations

import hashlib
import shutil
import sys
from dataclasses import dataclass
from pathlib import Path

from release.programs import run
from release.version import Commit

PACK_SITE_WHEEL = """
from pathlib import Path
from fedbus.agents.gateway.site_wheel import pack_site_wheel
wheel = pack_site_wheel()
Path(wheel.name).write_bytes(wheel.content)
"""
"""A program that writes the wheel for sites into its working folder."""


@dataclass(frozen=True)
class Release:
    """The paths of a release's files, which are all in one folder."""

    folder: Path
    version: str

    @property
    def source(self) -> Path:
        """The source distribution."""
        return self.folder / f"fedbus-{self.version}.tar.gz"

    @property
    def wheel(self) -> Path:
        """The wheel with all of fedbus."""
        return self.folder / f"fedbus-{self.version}-py3-none-any.whl"

    @property
    def site_wheel(self) -> Path:
        """The small wheel for sites."""
        return self.folder / f"fedbus_site-{self.version}-py3-none-any.whl"

    @property
    def client(self) -> Path:
        """The npm package."""
        return self.folder / f"fedbus-client-{self.version}.tgz"

    @property
    def manual(self) -> Path:
        """The manual as HTML."""
        return self.folder / f"fedbus-manual-{self.version}.zip"


def export_sources(checkout: Path, sources: Path, version: str) -> None:
    """Write the newest commit and the built dashboard into a new folder. Files that git does not track stay behind."""
    sources.mkdir()
    archive = sources.with_suffix(".tar")
    run(checkout, "git", "archive", "--output", archive, "HEAD")
    # The files get the present time. The dashboard is copied later, so setup.py finds it up to date.
    run(sources, "tar", "-xmf", archive)
    shutil.copytree(checkout / "browser_client/dist", sources / "browser_client/dist", copy_function=shutil.copyfile)
    (sources / "browser_client/node_modules").symlink_to(checkout / "browser_client/node_modules")
    # As in a source distribution, this file decides the version. So the owner can check a release before tagging it.
    (sources / "PKG-INFO").write_text(f"Version: {version}\n")


def build_source_and_wheel(release: Release, sources: Path, commit: Commit) -> None:
    """Build the source distribution, and from it the wheel, whose files get the time of the commit."""
    build = (sys.executable, "-m", "build", "--installer", "uv", "--outdir", release.folder, sources)
    run(sources.parent, *build, SOURCE_DATE_EPOCH=str(commit.time))


def pack_from_wheel(release: Release, python: Path, unpacked: Path) -> None:
    """Unpack the wheel, and let it pack the wheel for sites and the npm package. ``python`` has its dependencies."""
    shutil.unpack_archive(release.wheel, unpacked, "zip")
    run(release.folder, python, "-c", PACK_SITE_WHEEL, PYTHONPATH=str(unpacked))
    run(release.folder, python, "-m", "fedbus", "client-package", PYTHONPATH=str(unpacked))
    # The command's receipt does not belong to a release.
    (release.folder / ".fedbus-outputs").unlink()


def build_manual(release: Release, sources: Path) -> None:
    """Build the manual as HTML, which fails if a link leads nowhere, and pack it."""
    run(sources, sys.executable, "docs/site/build.py")
    site = (sources / "build" / "site").rename(sources / release.manual.stem)
    shutil.make_archive(str(release.folder / site.name), "zip", sources, site.name)


def write_sums(release: Release) -> None:
    """Write SHA256SUMS, in the form that ``sha256sum --check`` reads."""
    files = sorted(release.folder.iterdir())
    lines = [f"{hashlib.sha256(file.read_bytes()).hexdigest()}  {file.name}\n" for file in files]
    (release.folder / "SHA256SUMS").write_text("".join(lines))
