"""Install torch's build for the CPU on Linux without an NVIDIA GPU, because PyPI's build brings 5 GB of CUDA.

Whenever this installs nothing, the next step of `make` takes torch from pip's usual sources.
TORCH_INDEX names another index with that build. An empty TORCH_INDEX leaves the choice to pip.
"""

import os
import re
import shutil
import subprocess
import sys
from importlib.metadata import distributions
from pathlib import Path

CPU_INDEX = "https://download.pytorch.org/whl/cpu"
REPLY_S = 15
"""Seconds for the index to list its versions. Behind a firewall that drops packets, pip would try for minutes."""
PIP = [sys.executable, "-m", "pip", "--disable-pip-version-check", "--no-input"]
OWN_SOURCE = re.compile(r"^\S+\.(index-url|extra-index-url|find-links|no-index)=", re.MULTILINE)
"""Matches a line of `pip config list` with a source of packages."""


def pinned_version() -> str:
    """Return the version of torch in constraints.txt."""
    constraints = (Path(__file__).parents[1] / "constraints.txt").read_text()
    return re.findall(r"^torch==(\S+)", constraints, re.MULTILINE)[0]


def is_installed(version: str) -> bool:
    """Return whether any build of this version is installed."""
    return any(package.version.partition("+")[0] == version for package in distributions(name="torch"))


def has_nvidia_gpu() -> bool:
    """Return whether NVIDIA's driver is there. WSL 2 has only its program."""
    return Path("/dev/nvidiactl").exists() or shutil.which("nvidia-smi") is not None


def choose_index() -> str:
    """Return the index to ask, or an empty string to leave the choice to pip."""
    if "TORCH_INDEX" in os.environ:
        return os.environ["TORCH_INDEX"]
    if sys.platform != "linux" or has_nvidia_gpu():
        return ""
    if OWN_SOURCE.search(subprocess.check_output([*PIP, "config", "list"], text=True)):
        print(f"note: torch comes from your sources for pip. If it brings CUDA, TORCH_INDEX={CPU_INDEX} saves 5 GB.")
        return ""
    return CPU_INDEX


def offers(index: str, build: str) -> bool:
    """Return whether the index answers in time, and has this build for this Python and processor."""
    question = [*PIP, "index", "versions", "--retries=0", f"--index-url={index}", "torch"]
    try:
        answer = subprocess.run(question, capture_output=True, text=True, timeout=REPLY_S)
    except subprocess.TimeoutExpired:
        return False
    return build in answer.stdout


def install(index: str, build: str) -> bool:
    """Install only torch from the index, and return whether that has worked."""
    options = ["--quiet", "--no-deps", "--no-compile", "--retries=0", f"--timeout={REPLY_S}", f"--index-url={index}"]
    return subprocess.run([*PIP, "install", *options, f"torch=={build}"], capture_output=True).returncode == 0


def main() -> None:
    """Install the build if it is wanted, and say what has happened."""
    version = pinned_version()
    if is_installed(version):
        return
    index = choose_index()
    if not index:
        return
    build = f"{version}+cpu"
    if offers(index, build) and install(index, build):
        print(f"note: installed torch {build}, which uses no GPU.")
    else:
        print(f"note: could not get torch {build}, so make takes its usual build, which can need 5 GB more.")


if __name__ == "__main__":
    main()
