"""A Dask scheduler and workers in processes and folders of their own, on loopback."""

import contextlib
import json
import os
import signal
import subprocess
import sys
import time

import psutil
from distributed import Client

LOCAL = ("--host", "127.0.0.1", "--no-dashboard", "--dashboard-address", "127.0.0.1:0")


def until(condition):
    deadline = time.monotonic() + 120
    while not (result := condition()):
        assert time.monotonic() < deadline
        time.sleep(0.05)
    return result


class DaskCluster:
    def __init__(self, folder):
        self.folder, self.processes = folder, {}
        file = folder / "scheduler.json"
        self._start("scheduler", "scheduler", "--port", "0", "--scheduler-file", file)
        until(lambda: file.exists() and file.read_text().endswith("}"))
        self.address = json.loads(file.read_text())["address"]

    def _start(self, name, *arguments, **environment):
        (folder := self.folder / name).mkdir()
        with (folder / "log").open("w") as log:
            self.processes[name] = subprocess.Popen(
                # With this option, `tests.warm_python` leaves the process alone. Tests look at its children.
                [sys.executable, "-s", "-m", "dask", *arguments, *LOCAL],
                cwd=folder,
                env=os.environ | {"CUDA_VISIBLE_DEVICES": ""} | environment,
                stderr=log,
                start_new_session=True,
            )

    def add(self, name, threads=1, **environment):
        options = ("--name", name, "--nthreads", str(threads), "--no-nanny", "--local-directory", ".")
        self._start(name, "worker", self.address, *options, **environment)

    def wait_for(self, *names):
        with Client(self.address, set_as_default=False) as client:
            until(lambda: {each["name"] for each in client.scheduler_info()["workers"].values()} == {*names})

    def children(self):
        return [it for each in self.processes.values() for it in psutil.Process(each.pid).children(recursive=True)]

    def kill(self, name):
        with self.processes.pop(name) as process, contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)

    def close(self):
        for name in [*self.processes]:
            self.kill(name)
