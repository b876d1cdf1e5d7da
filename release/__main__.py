"""Build and check the next release in a temporary folder, and move it to ``build/release/`` if all checks pass."""

from __future__ import annotations

import shutil
import sys
import tempfile
from pathlib import Path

from release import building, checks
from release.building import Release
from release.next_steps import next_steps
from release.programs import ReleaseError, install
from release.project import ROOT, read_project
from release.version import HASH_DIGITS, Commit

OUT = Path("build/release")


def build_and_check(version: str, commit: Commit, scratch: Path) -> Release:
    """Return the checked release. It is in ``scratch``, an empty folder outside the checkout."""
    release = Release(scratch / "files", version)
    sources = scratch / "sources"
    user_folder = scratch / "user"
    user_folder.mkdir()

    _announce("Building the source distribution, and the wheel from it")
    building.export_sources(ROOT, sources, version)
    building.build_source_and_wheel(release, sources, commit)
    _announce("Building the manual's site")
    building.build_manual(release, sources)
    _announce("Installing the wheel into a new environment")
    programs = install(release.wheel, scratch / "whole")
    _announce("Packing the wheel for sites and the npm package")
    building.pack_from_wheel(release, programs / "python", scratch / "unpacked")

    _announce("Checking metadata, README and licence notices")
    checks.check_metadata(release)
    checks.check_notices(release)
    _announce("Training and replaying with the installed wheel")
    checks.check_wheel(release, programs, user_folder)
    _announce("Installing and starting the wheel for sites")
    checks.check_site_wheel(release, install(release.site_wheel, scratch / "small"), user_folder)
    _announce("Installing and importing the npm package")
    checks.check_client(release, user_folder)

    building.write_sums(release)
    return release


def _announce(step: str) -> None:
    print(f"{step} ...", flush=True)


def main() -> None:
    """Make the release, and print its files and the owner's next steps."""
    project = read_project(ROOT)
    version = project.next_release
    commit = checks.releasable_commit(ROOT, version)
    if project.repository is None:
        print("pyproject.toml has no Repository under [project.urls], so the README on an index will have no links.")
    # After a failure, nobody should upload the files of an earlier commit.
    shutil.rmtree(ROOT / OUT, ignore_errors=True)
    with tempfile.TemporaryDirectory(prefix="fedbus-release-") as scratch:
        release = build_and_check(version, commit, Path(scratch))
        shutil.copytree(release.folder, ROOT / OUT)

    print(f"\nfedbus {version}, from commit {commit.hash[:HASH_DIGITS]}, is in {OUT}/:")
    for file in sorted((ROOT / OUT).iterdir()):
        print(f"  {file.name:40} {file.stat().st_size:>12,} bytes")
    print("\nNothing was uploaded. To publish it:")
    print(next_steps(Release(OUT, version), has_address=project.repository is not None, has_tag=commit.is_release))


if __name__ == "__main__":
    try:
        main()
    except ReleaseError as error:
        sys.exit(f"make release: {error}")
