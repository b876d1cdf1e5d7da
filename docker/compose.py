"""Let Compose itself read compose.yaml, with its anchors, variables, files of logins and profiles."""

from __future__ import annotations

import json
import os
import secrets
import shutil
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[1]
LOGINS = ".fedbus/logins"
Service = dict[str, Any]
"""A service in the canonical form of ``docker-compose config``."""


class CheckFailedError(Exception):
    """A service does not do what compose.yaml says of it."""


def create_project(folder: Path, *, is_cluster: bool) -> None:
    """Copy the files that Compose reads into ``folder``, and write ``.env`` as docker/README.md says."""
    shutil.copytree(ROOT / "docker", folder / "docker")
    shutil.copy(ROOT / "compose.yaml", folder)
    (folder / LOGINS).mkdir(parents=True, mode=0o700)
    variables = f"FEDBUS_JOIN_TOKEN={secrets.token_hex(16)}\n"
    if is_cluster:
        variables += (ROOT / "docker" / "cluster.env").read_text()
    (folder / ".env").write_text(variables)


def read_services(folder: Path, profiles: Sequence[str]) -> dict[str, Service]:
    """Return the services that these ``--profile`` options select. A warning of Compose is an error."""
    options = [f"--profile={profile}" for profile in profiles]
    done = subprocess.run(
        ["docker-compose", *options, "config", "--format=json"],
        cwd=folder,
        # Variables of the caller would replace those of .env, or hand a real key to the labeller.
        env={"PATH": os.environ["PATH"], "HOME": str(folder)},
        capture_output=True,
        text=True,
        timeout=60,
    )
    if done.returncode or done.stderr:
        raise CheckFailedError(f"Compose objects to compose.yaml: {done.stderr}")
    services: dict[str, Service] = json.loads(done.stdout)["services"]
    return services


def seconds(duration: str) -> float:
    """Convert a duration of Compose, such as ``1m30s``."""
    minutes, _, rest = duration.removesuffix("s").rpartition("m")
    return 60 * int(minutes or 0) + float(rest)
