"""Start programs in separate network namespaces, joined by a bridge. Call this only inside a new namespace."""

from __future__ import annotations

import contextlib
import itertools
import os
import secrets
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path

import psutil

from benchmarks.peers.environments import BUILD, environment, home_for_ray, python_of
from fedbus.bus.process.temporary_folders import temporary_folder

CALLER = "10.9.0.1"
BRIDGE = "bridge0"
_NUMBERS = itertools.count(2)


def _ip(*commands: str) -> None:
    subprocess.run(["ip", "-batch", "-"], input="\n".join(commands), text=True, check=True)


def build_network() -> None:
    """Create the bridge."""
    _ip("link set lo up", f"link add {BRIDGE} up type bridge", f"address add {CALLER}/24 dev {BRIDGE}")
    # Otherwise, the bridge changes its address whenever a machine joins or leaves.
    _ip(f"link set {BRIDGE} address 02:00:00:00:00:01")


def traffic() -> int:
    """Return the bytes that this namespace has sent and received."""
    counters = psutil.net_io_counters(pernic=True)[BRIDGE]
    return int(counters.bytes_sent + counters.bytes_recv)


@contextlib.contextmanager
def machine(command: Sequence[str], core: int | None = None, *, sees_data: bool = False) -> Iterator[str]:
    """Run a command in an empty folder, and yield its address, which replaces ``{}``. Kill it after the block."""
    number = next(_NUMBERS)
    address = f"10.9.0.{number}"
    hide = "" if sees_data else 'mount -t tmpfs none "$0";'
    script = (
        f'echo; read _; ip link set lo up; ip link set eth0 up; ip address add {address}/24 dev eth0; {hide} exec "$@"'
    )
    pinned = [] if core is None else ["taskset", "-c", str(sorted(os.sched_getaffinity(0))[core])]
    argv = ["unshare", "-nm", "sh", "-ec", f"{script} >&2", str(BUILD / "tasks"), *pinned]
    with (
        temporary_folder("machine") as folder,
        (BUILD / f"machine-{number}.log").open("w") as log,
        subprocess.Popen(
            [*argv, *(part.format(address) for part in command)],
            cwd=folder,
            env=environment() | {"XDG_CACHE_HOME": str(folder)},
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=log,
        ) as process,
    ):
        try:
            assert process.stdin
            assert process.stdout
            process.stdout.readline()
            _ip(f"link add port{number} master {BRIDGE} up type veth peer name eth0 netns {process.pid}")
            os.write(process.stdin.fileno(), b"\n")
            yield address
        finally:
            for member in (process, *psutil.Process(process.pid).children(recursive=True)):
                with contextlib.suppress(psutil.NoSuchProcess):
                    member.kill()


@contextlib.contextmanager
def dask_cluster() -> Iterator[tuple[str, contextlib.ExitStack]]:
    """Start a scheduler and two workers of one core. Yield its address, and a stack whose ``close`` kills a worker."""
    from distributed import Client

    dask = [sys.executable, "-m", "dask"]
    options = ["--host", "{}", "--no-dashboard"]
    with machine([*dask, "scheduler", *options]) as host, contextlib.ExitStack() as second:
        address = f"tcp://{host}:8786"
        worker = [*dask, "worker", address, *options, "--nthreads", "1", "--local-directory", "."]
        second.enter_context(machine(worker, 1))
        with machine(worker, 0):
            with Client(address) as client:
                client.wait_for_workers(2, 60)
            yield address, second


@contextlib.contextmanager
def ray_cluster() -> Iterator[str]:
    """Start Ray's head here, where its driver needs it, and two workers of one core. Yield its address."""
    python = python_of("flower")
    address = f"{CALLER}:6379"
    os.environ.update(RAY_AUTH_MODE="token", RAY_AUTH_TOKEN=secrets.token_hex())
    ray = [str(Path(python).with_name("ray")), "start", "--disable-usage-stats"]
    head = [*ray, "--head", "--num-cpus=0", "--include-dashboard=false", f"--node-ip-address={CALLER}"]
    worker = [*ray, "--block", f"--address={address}", "--num-cpus=1", "--node-ip-address={}"]
    wait = "import ray, time\nray.init({!r})\nwhile ray.cluster_resources().get('CPU', 0) <= {}: time.sleep(0.2)"
    with contextlib.ExitStack() as workers:
        # Later programs would find this cluster's address in Ray's usual folder, and try it outside the namespace.
        os.environ["RAY_TMPDIR"] = workers.enter_context(tempfile.TemporaryDirectory(ignore_cleanup_errors=True))
        workers.callback(_kill_children)
        # Only the head looks for the cloud in which it runs.
        home = home_for_ray(Path(os.environ["RAY_TMPDIR"], "home"))
        subprocess.run(head, env=environment() | home, check=True, capture_output=True)
        # In turn, because workers that start together choose the same name for a socket.
        for core in range(2):
            workers.enter_context(machine(worker, core, sees_data=True))
            joined = [python, "-c", wait.format(address, core)]
            subprocess.run(joined, env=environment(), check=True, capture_output=True, timeout=120)
        yield address


def _kill_children() -> None:
    """Kill Ray's daemons. This process is the first of its namespace, so it has adopted them."""
    for child in psutil.Process().children(recursive=True):
        with contextlib.suppress(psutil.NoSuchProcess):
            child.kill()
