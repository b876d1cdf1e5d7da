"""Measure each way to install fedbus: its time, its size, and how fast ``fedbus site join --help`` answers.

pip installs the last commit into empty environments outside the checkout, without its cache. The ratios compare with
the first install.
"""

from __future__ import annotations

import argparse
import os
import subprocess
import sys
import tempfile
import time
import venv
from dataclasses import dataclass
from pathlib import Path

from release.building import PACK_SITE_WHEEL

ROOT = Path(__file__).parents[1]
HELP_TURNS = 9
"""How often each install prints the help. The fastest turn counts, because the first one compiles modules."""
_BLOCK_BYTES = 512
"""The unit in which the system counts a file's space on the disk."""


@dataclass(frozen=True)
class Install:
    """An environment with fedbus, and what it has cost."""

    name: str
    folder: Path
    seconds: float
    megabytes: float


def run(folder: Path, *command: str | Path) -> float:
    """Run a command in a folder, and return its seconds."""
    variables = {name: value for name, value in os.environ.items() if not name.startswith(("PYTHON", "FEDBUS_"))}
    began = time.perf_counter()
    subprocess.run(command, cwd=folder, env=variables, stdout=subprocess.DEVNULL, check=True)
    return time.perf_counter() - began


def megabytes_of(folder: Path) -> float:
    """Return the space that a folder takes on the disk."""
    return sum(path.lstat().st_blocks for path in folder.rglob("*")) * _BLOCK_BYTES / 1e6


def install(name: str, parent: Path, *arguments: str | Path) -> Install:
    """Create an environment, and run ``pip install`` in it. The size leaves out what was there before, such as pip."""
    print(f"installing {name}", file=sys.stderr)
    folder = Path(tempfile.mkdtemp(dir=parent))
    venv.create(folder, with_pip=True)
    empty = megabytes_of(folder)
    seconds = run(folder, "bin/pip", "install", "-q", "--disable-pip-version-check", "--no-cache-dir", *arguments)
    return Install(name, folder, seconds, megabytes_of(folder) - empty)


def install_all(folder: Path, earlier: str | None) -> list[Install]:
    """Install the earlier commit if one is given, the whole fedbus, and each small install for sites."""
    url = f"git+{ROOT.as_uri()}"
    installs = [install(f"commit {earlier}, from a git URL", folder, f"{url}@{earlier}")] if earlier else []
    installs.append(install("fedbus, from a git URL", folder, url))

    python = installs[-1].folder / "bin" / "python"
    run(folder, python, "-m", "pip", "wheel", "-q", "--disable-pip-version-check", "--no-deps", url)
    (wheel,) = folder.glob("fedbus-*.whl")
    installs.append(install("fedbus, from a wheel", folder, wheel))

    run(folder, python, "-c", PACK_SITE_WHEEL)
    (site_wheel,) = folder.glob("fedbus_site-*.whl")
    for extra in ("", "[tables]", "[photos]", "[texts]"):
        installs.append(install(f"fedbus-site{extra}", folder, "--no-compile", f"{site_wheel}{extra}"))
    for extra in ("", "[tables]"):
        installs.append(install(f"fedbus-site{extra}, without --no-compile", folder, f"{site_wheel}{extra}"))
    return installs


def help_seconds(installs: list[Install]) -> dict[Install, float]:
    """Return the time of the help for each install. They take turns, so that a busy moment affects all of them."""
    times: dict[Install, list[float]] = {each: [] for each in installs}
    for _ in range(HELP_TURNS):
        for each in installs:
            times[each].append(run(each.folder, "bin/fedbus", "site", "join", "--help"))
    return {each: min(seconds) for each, seconds in times.items()}


def main() -> None:
    """Print a table with a row for each install."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--against", metavar="COMMIT", help="first install this earlier commit")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder:
        installs = install_all(Path(folder), arguments.against)
        helps = help_seconds(installs)
    print("| install | MB | seconds | help, seconds | help, ratio |")
    print("| --- | --- | --- | --- | --- |")
    for each, seconds in helps.items():
        ratio = seconds / helps[installs[0]]
        print(f"| {each.name} | {each.megabytes:.0f} | {each.seconds:.0f} | {seconds:.2f} | {ratio:.2f} |")


if __name__ == "__main__":
    main()
