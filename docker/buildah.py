"""Build the images of compose.yaml with buildah, and mount their files."""

from __future__ import annotations

import contextlib
import json
import subprocess
from collections.abc import Iterator, Sequence
from pathlib import Path

from docker.compose import ROOT
from docker.runc import Image

STAND_INS = ("nats", "haproxy")
"""Official images in whose place the stages of ``stand_ins.Dockerfile`` run."""


def build(image: str, target: str, options: Sequence[str], logs: Path) -> None:
    """Build a stage as this image. ``options`` are those of ``buildah bud``."""
    print(f"building {image}", flush=True)
    file = "docker/stand_ins.Dockerfile" if image in STAND_INS else "Dockerfile"
    command = ["buildah", "bud", "--isolation=chroot", "--layers", f"--file={file}", f"--target={target}"]
    command += [f"--tag={_local_tag(image)}", *options, "."]
    with (logs / f"build-{image}.log").open("wb") as log:
        subprocess.run(command, cwd=ROOT, check=True, stdout=log, stderr=subprocess.STDOUT)


@contextlib.contextmanager
def mounted(image: str) -> Iterator[Image]:
    """Yield a new copy of an image, for one container."""
    copy = _buildah("from", "--pull-never", _local_tag(image))
    try:
        config = json.loads(_buildah("inspect", copy))["OCIv1"]["config"]
        yield Image(Path(_buildah("mount", copy)), config)
    finally:
        _buildah("rm", copy)


def _local_tag(image: str) -> str:
    name = image.partition(":")[0]
    return f"localhost/fedbus-as-{name}" if name in STAND_INS else f"localhost/{name}"


def _buildah(*arguments: str) -> str:
    return subprocess.check_output(["buildah", *arguments], text=True).strip()
