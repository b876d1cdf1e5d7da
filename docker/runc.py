"""Run a service of Compose with runc, and give it the settings that Docker's daemon would."""

from __future__ import annotations

import json
import os
import resource
import secrets
import shutil
import subprocess
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from docker.compose import CheckFailedError, Service, seconds

KNOWN_KEYS = frozenset(
    {"build", "image", "pull_policy", "profiles", "depends_on", "healthcheck", "stop_grace_period", "restart"}
    | {"entrypoint", "command", "environment", "user", "init", "cap_add", "cap_drop", "security_opt"}
    | {"read_only", "tmpfs", "shm_size", "volumes", "networks", "network_mode", "ports"}
)
"""A service with another key is refused, because ignoring it could hide a fault."""
NAME_SERVER = "127.0.0.11"
INIT = "/sbin/docker-init"
OPEN_FILES = 1024
"""The soft limit of runc's own example, and the lowest that a container is likely to get."""
SHOWN_CHARACTERS = 2000


@dataclass(frozen=True)
class Image:
    """The root folder of a container, and its image's configuration in the format of OCI."""

    root: Path
    config: dict[str, Any]


class Container:
    """A container that can be started again after it has stopped. Its volumes and its log are in ``project``.

    Args:
        network: path of its network namespace. Without one, it has only a loopback interface.
    """

    def __init__(self, name: str, service: Service, image: Image, project: Path, network: Path | None = None) -> None:
        if unknown := set(service) - KNOWN_KEYS:
            raise CheckFailedError(f"{name} has {sorted(unknown)}: teach docker/runc.py what Docker does with that")
        self.name = name
        self.service = service
        self._image = image
        self._project = project
        self._network = network
        self._id = f"fedbus-{name}-{secrets.token_hex(4)}"
        self._bundle = project / "containers" / name
        self._bundle.mkdir(parents=True)
        self._runc = ["runc", f"--root={self._bundle / 'state'}"]
        self._process: subprocess.Popen[bytes] | None = None

    @property
    def exit_code(self) -> int | None:
        """The exit code of its last start, or None until that has ended."""
        return self._process.poll() if self._process else None

    @property
    def output(self) -> str:
        """The end of what it has printed since its last start."""
        return (self._bundle / "log").read_text(errors="replace")[-SHOWN_CHARACTERS:]

    def start(self, **changes: Any) -> None:
        """Start it. ``changes`` replace keys of the service, like the options of ``docker compose run``."""
        self._write_config(self.service | changes)
        with (self._bundle / "log").open("wb") as log:
            command = [*self._runc, "run", self._id]
            self._process = subprocess.Popen(
                command, cwd=self._bundle, stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )

    def wait(self, timeout_s: float) -> None:
        """Wait for its end, and raise CheckFailedError unless the exit code is 0."""
        assert self._process is not None
        try:
            code = self._process.wait(timeout_s)
        except subprocess.TimeoutExpired:
            raise CheckFailedError(f"{self.name} has not ended after {timeout_s:g} s:\n{self.output}") from None
        if code:
            raise CheckFailedError(f"{self.name} has ended with code {code}:\n{self.output}")

    def succeeds(self, command: Sequence[str], timeout_s: float) -> bool:
        """Run a further command in the container, and return whether it ends in time with code 0."""
        try:
            self._ask_runc("exec", self._id, *command, timeout_s=timeout_s)
        except subprocess.SubprocessError:
            return False
        return True

    def stop(self) -> None:
        """Send the image's stop signal, and wait for a clean end within the grace period."""
        self._ask_runc("kill", self._id, self._image.config.get("StopSignal", "SIGTERM"))
        self.wait(seconds(self.service["stop_grace_period"]))

    def close(self) -> None:
        """Kill it, if it still runs."""
        if self._process is not None and self.exit_code is None:
            subprocess.run([*self._runc, "delete", "--force", self._id], capture_output=True)
            self._process.kill()
            self._process.wait()

    def _ask_runc(self, *arguments: str, timeout_s: float = 60) -> None:
        command = [*self._runc, *arguments]
        subprocess.run(
            command, cwd=self._bundle, stdin=subprocess.DEVNULL, capture_output=True, check=True, timeout=timeout_s
        )

    def _write_config(self, service: Service) -> None:
        path = self._bundle / "config.json"
        path.unlink(missing_ok=True)
        # Like Docker, runc's example has namespaces, /proc, /dev, a read-only /sys, and 64 MB of /dev/shm.
        self._ask_runc("spec")
        config = json.loads(path.read_text())
        config["hostname"] = self.name
        config["root"] = {"path": str(self._image.root), "readonly": service.get("read_only", False)}
        config["process"] = _process(service, self._image)
        for mount in config["mounts"]:
            if mount["destination"] == "/dev/shm" and "shm_size" in service:
                mount["options"].append(f"size={service['shm_size']}")
        config["mounts"] += [*self._files_of_the_daemon(), *self._mounts(service)]
        for namespace in config["linux"]["namespaces"]:
            if namespace["type"] == "network" and self._network:
                namespace["path"] = str(self._network)
        path.write_text(json.dumps(config))

    def _files_of_the_daemon(self) -> Iterator[dict[str, Any]]:
        # docker-init is tini under another name.
        yield _bind(Path(shutil.which("tini-static") or "tini-static"), INIT, is_read_only=True)
        files = {"hosts": "127.0.0.1 localhost\n", "resolv.conf": f"nameserver {NAME_SERVER}\noptions ndots:0\n"}
        for name, text in files.items():
            (self._bundle / name).write_text(text)
            yield _bind(self._bundle / name, f"/etc/{name}", is_read_only=True)

    def _mounts(self, service: Service) -> Iterator[dict[str, Any]]:
        for entry in service.get("tmpfs", []):
            target, _, own_options = entry.partition(":")
            # Docker adds neither a mode nor an owner. runc copies only the mode of the folder that the tmpfs covers.
            options = ["noexec", "nosuid", "nodev", "rprivate", *filter(None, own_options.split(","))]
            yield {"destination": target, "type": "tmpfs", "source": "tmpfs", "options": options}
        for volume in service.get("volumes", []):
            source = Path(volume["source"])
            if volume["type"] == "volume":
                source = self._named_volume(volume["source"], volume["target"])
            yield _bind(source, volume["target"], is_read_only=volume.get("read_only", False))

    def _named_volume(self, name: str, target: str) -> Path:
        """Return a volume's folder. While it is empty, it takes the owner, mode and files of the folder it covers."""
        folder = self._project / "volumes" / name
        folder.mkdir(parents=True, exist_ok=True, mode=0o755)
        covered = self._image.root / target.lstrip("/")
        # Docker does this when it creates a container. Later, the folder may only be a mount point that runc has made.
        is_new_container = self._process is None
        if is_new_container and covered.is_dir() and not os.listdir(folder):
            subprocess.run(["cp", "--archive", "--no-target-directory", covered, folder], check=True)
        return folder


def _bind(source: Path, target: str, *, is_read_only: bool) -> dict[str, Any]:
    options = ["rbind", "rprivate", "ro" if is_read_only else "rw"]
    return {"destination": target, "type": "bind", "source": str(source), "options": options}


def _process(service: Service, image: Image) -> dict[str, Any]:
    """Return the section ``process`` of runc's configuration. Every service counts as having ``cap_drop: ALL``."""
    uid, _, gid = service["user"].partition(":")
    variables = dict(line.split("=", 1) for line in image.config["Env"]) | service.get("environment", {})
    capabilities = [f"CAP_{name}" for name in service.get("cap_add", [])]
    _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    return {
        "args": _arguments(service, image),
        "cwd": image.config.get("WorkingDir", "/"),
        "env": [f"{name}={value}" for name, value in variables.items() if value is not None],
        "user": {"uid": int(uid), "gid": int(gid or 0)},
        "capabilities": dict.fromkeys(("bounding", "effective", "permitted"), capabilities),
        "noNewPrivileges": "no-new-privileges:true" in service.get("security_opt", []),
        "rlimits": [{"type": "RLIMIT_NOFILE", "soft": OPEN_FILES, "hard": most_files}],
    }


def _arguments(service: Service, image: Image) -> list[str]:
    init = [INIT, "--"] if service.get("init") else []
    command = service.get("command") or []
    # A service's entrypoint also discards the image's command.
    if service.get("entrypoint"):
        return [*init, *service["entrypoint"], *command]
    return [*init, *image.config["Entrypoint"], *(command or image.config["Cmd"])]
