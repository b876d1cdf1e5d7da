"""Build the images of compose.yaml, and complete a run with each profile: ``make containers``.

All services are stopped and started again after the run has begun. Each has to become healthy, and to stop cleanly
within its grace period. The check needs root, and the programs of ``PROGRAMS``.
"""

from __future__ import annotations

import argparse
import os
import shutil
import subprocess
import sys
import tempfile
import textwrap
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from docker.buildah import build
from docker.compose import LOGINS, CheckFailedError, create_project, read_services
from docker.project import Project, created

PROGRAMS = {
    "buildah": "Debian's buildah",
    "dnsmasq": "Debian's dnsmasq-base",
    "docker-compose": "conda-forge's docker-compose",
    "ip": "Debian's iproute2",
    "runc": "Debian's runc",
    "tini-static": "Debian's tini",
}
PROFILES = {"native": ["native"], "browser": ["browser"], "cluster": ["cluster", "native"]}
"""The profiles of each check. It has only one client, so a complete run shows that this client trains."""
OPERATOR = 54321
"""A user whom the image does not know, like most operators."""


def build_images(checks: Sequence[str], options: Sequence[str], logs: Path) -> None:
    """Build the images that these checks need."""
    build("fedbus", "fedbus", options, logs)
    build("nats", "nats", options, logs)
    if "browser" in checks:
        build("fedbus-browser", "browser", options, logs)
    if "cluster" in checks:
        build("haproxy", "haproxy", options, logs)


def check(profiles: Sequence[str], folder: Path) -> None:
    """Follow docker/README.md with these profiles, in a new folder."""
    is_cluster = "cluster" in profiles
    create_project(folder, is_cluster=is_cluster)
    write_logins(folder, is_cluster=is_cluster)
    with created(read_services(folder, [*profiles, "cli"]), folder) as project:
        project.up()
        operate(project, "run start --name shop --users 6 --examples 5 --rounds 2 --start-round")
        project.stop()
        project.up()
        operate(project, "watch shop")
        operate(project, "verify shop")
        volumes = [*project.containers["cli"].service["volumes"], operators_folder(folder / "runs")]
        operate(project, "report shop -o /runs", user=str(OPERATOR), volumes=volumes)
        print(project.run("gc"))
        project.stop()


def write_logins(folder: Path, *, is_cluster: bool) -> None:
    """Let the image write the logins, without which Compose refuses the file."""
    command = ["fedbus", "nats-config", "-o", "/logins"]
    if is_cluster:
        command += ["--cluster", "nats,nats-2,nats-3"]
    volumes = [operators_folder(folder / LOGINS)]
    service = {"image": "fedbus", "user": f"{OPERATOR}:{OPERATOR}", "entrypoint": command, "volumes": volumes}
    with created({"logins": service}, folder) as project:
        project.run("logins")
    (folder / LOGINS / "authorization.conf").chmod(0o644)


def operators_folder(folder: Path) -> dict[str, str]:
    """Give a folder to the operator, and return a volume that mounts it under its own name."""
    folder.mkdir(exist_ok=True)
    os.chown(folder, OPERATOR, OPERATOR)
    return {"type": "bind", "source": str(folder), "target": f"/{folder.name}"}


def operate(project: Project, command: str, **changes: Any) -> None:
    """Run a command in the service ``cli``, and show it."""
    print(f"$ fedbus {command}", flush=True)
    output = project.run("cli", command=command.split(), **changes)
    print(textwrap.indent(output, "    "), flush=True)


def main() -> None:
    """Exit with 1 and the reason if a check fails."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--python-base", help="base image in place of the Dockerfile's, with Python 3.14 and pip")
    parser.add_argument("--node-base", help="base image in place of the Dockerfile's, with Node and npm")
    parser.add_argument("--profile", action="append", choices=PROFILES, help="default: all")
    parser.add_argument("--no-build", action="store_true", help="take the images that are there")
    parser.add_argument("bud", nargs="*", help="further arguments of buildah bud, after --")
    options = parser.parse_args()
    if os.geteuid() != 0:
        parser.error("only root can make these containers")
    if missing := [package for program, package in PROGRAMS.items() if not shutil.which(program)]:
        parser.error(f"install {', '.join(missing)}")
    checks = options.profile or list(PROFILES)
    bases = {"PYTHON_BASE": options.python_base, "NODE_BASE": options.node_base}
    build_options = [f"--build-arg={name}={base}" for name, base in bases.items() if base]
    scratch = Path(tempfile.mkdtemp(prefix="fedbus-containers-"))
    try:
        if not options.no_build:
            build_images(checks, [*build_options, *options.bud], scratch)
        for name in checks:
            print(f"== profile {name}", flush=True)
            check(PROFILES[name], scratch / name)
    except (CheckFailedError, subprocess.SubprocessError) as failure:
        sys.exit(f"{failure}\nlogs: {scratch}")
    shutil.rmtree(scratch)
    print("The containers do what compose.yaml says.")


if __name__ == "__main__":
    main()
