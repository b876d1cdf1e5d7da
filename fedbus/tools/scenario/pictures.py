"""Find the things and wallpapers that ``pictures.toml`` lists, in Debian's packages."""

from __future__ import annotations

import subprocess
import tempfile
import tomllib
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from fedbus.agents.runtime.machine import cache_folder
from fedbus.data.errors import SourceMissingError
from fedbus.tools.cli.shared.progress_bar import busy_with

PACKAGES = ("tuxpaint-stamps-default", "mate-backgrounds", "plasma-workspace-wallpapers")
STAMPS = "usr/share/tuxpaint/stamps"
LISTED = tomllib.loads(Path(__file__).with_name("pictures.toml").read_text(encoding="utf-8"))
_ADVICE = "use your own photos: make scenario PHOTOS=folder"


def example_folder() -> Path:
    """Return the folder of the downloaded pictures, and of the photos that are made of them."""
    return cache_folder() / "example"


def things() -> dict[Path, str]:
    """Return pictures with a transparent background, each with its class."""
    stamps = pictures_root() / STAMPS
    classes = {stamps / f"{stamp}.png": name for stamp, name in LISTED["things"].items()}
    return {path: classes[path] for path in _existing(classes, "things")}


def wallpapers() -> list[Path]:
    """Return the pictures for backgrounds."""
    shared = pictures_root() / "usr/share"
    return _existing((shared / name for name in LISTED["wallpapers"]), "wallpapers")


def _existing(paths: Iterable[Path], what: str) -> list[Path]:
    # Other releases of the packages lack some of the files.
    found = [path for path in paths if path.exists()]
    if not found:
        raise SourceMissingError(f"the packages in {pictures_root()} have none of the example's {what}", hint=_ADVICE)
    return found


def pictures_root() -> Path:
    """Return the folder with the files of the ``PACKAGES``. Download them if necessary, which needs no root."""
    unpacked = example_folder() / "debian"
    if unpacked.exists():
        return unpacked
    if all(Path("/usr/share/doc", package).exists() for package in PACKAGES):
        return Path("/")
    unpacked.parent.mkdir(parents=True, exist_ok=True)
    with (
        tempfile.TemporaryDirectory(dir=unpacked.parent) as folder,
        busy_with("downloading pictures from Debian, 300 MB"),
    ):
        files = _download(Path(folder))
        # Another command may have been faster.
        if not unpacked.exists():
            files.rename(unpacked)
    return unpacked


def _download(folder: Path) -> Path:
    """Download the packages into an empty folder. Return the folder with their files."""
    files = folder / "files"
    files.mkdir()
    (folder / "lists" / "partial").mkdir(parents=True)

    def run(*command: str | Path) -> None:
        try:
            subprocess.run(command, cwd=folder, check=True, capture_output=True, text=True)
        except (OSError, subprocess.CalledProcessError) as error:
            reason = getattr(error, "stderr", None) or error
            message = f"{command[0]} cannot get the pictures for example photos: {reason}"
            raise SourceMissingError(message, hint=_ADVICE) from None

    apt = ["apt-get", "-q", "-o", f"Dir::State::Lists={folder}/lists", "-o", f"Dir::Cache={folder}"]
    run(*apt, "update")
    run(*apt, "download", *PACKAGES)
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda package: run("dpkg-deb", "--extract", package, files), folder.glob("*.deb")))
    return files
