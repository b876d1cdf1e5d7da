"""Start Flower's deployment on this machine. This module does not import Flower."""

from __future__ import annotations

import contextlib
import os
import socket
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path

HOST = "127.0.0.1"
# Timeout for starting the SuperLink, in seconds.
READY_S = 300.0


@contextlib.contextmanager
def deployed(python: str, nodes: int) -> Iterator[tuple[int, Callable[[Path, str], None]]]:
    """Run a SuperLink and SuperNodes. Yield the SuperLink's process id, and a function that runs an app."""
    tools = Path(python).parent
    link, *ports = _free_ports(1 + nodes)
    with tempfile.TemporaryDirectory(prefix="flower-") as home:
        (Path(home) / "config.toml").write_text(f'[superlink.local]\naddress = "{HOST}:{link}"\ninsecure = true\n')
        # Flower starts its own commands by name, so they must be on the PATH.
        environment = {**os.environ, "FLWR_HOME": home, "PATH": f"{tools}{os.pathsep}{os.environ['PATH']}"}
        listening = ["--insecure", "--host", HOST, "--port"]
        commands = [["flower-superlink", *listening, str(link), "--disable-runtime-dependency-installation"]]
        for index, port in enumerate(ports):
            joining = ["--superlink", f"{HOST}:{link}", "--node-config", f"partition-id={index}"]
            commands.append(["flower-supernode", *listening, str(port), *joining])
        processes = [subprocess.Popen([tools / command[0], *command[1:]], env=environment) for command in commands]

        def run(app: Path, config: str) -> None:
            options = ["local", "--stream", "--run-config", config]
            subprocess.run([tools / "flwr", "run", app, *options], env=environment, check=True)

        try:
            _wait_for(link)
            yield processes[0].pid, run
        finally:
            for process in processes:
                process.terminate()
            for process in processes:
                process.wait()


def _free_ports(count: int) -> list[int]:
    sockets = [socket.create_server((HOST, 0)) for _ in range(count)]
    ports = [server.getsockname()[1] for server in sockets]
    for server in sockets:
        server.close()
    return ports


def _wait_for(port: int) -> None:
    deadline = time.monotonic() + READY_S
    while True:
        try:
            socket.create_connection((HOST, port)).close()
        except ConnectionRefusedError:
            if time.monotonic() > deadline:
                raise
            time.sleep(0.05)
        else:
            return
