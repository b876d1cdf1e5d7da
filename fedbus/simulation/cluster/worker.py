"""Carry out jobs on a Dask worker. Each runs in a child process, because Dask cannot stop a thread.

``connection.py`` calls the public functions here through Dask. A *caller* is the id of one such connection. A worker
imports this module in its event loop, so it imports little.

Worker and child pass the job and its result through a ``Mailbox``, and signal through a pipe. The worker sends empty
bytes when a job is in the mailbox. The child sends an empty text when the result is there, or another text with an
error. Any message of the child that is not a text is the job's progress.
"""

from __future__ import annotations

import contextlib
import functools
import hashlib
import multiprocessing
import os
import pickle
import platform
import re
import shutil
import sys
import threading
import time
import weakref
from collections.abc import Iterator, Sequence
from importlib.metadata import PackageNotFoundError, version
from multiprocessing.connection import Connection
from pathlib import Path
from typing import Any

from fedbus.bus.process.garbage import keep_freed_memory
from fedbus.bus.process.private import private_folder
from fedbus.simulation.workers.processes import FreshProcess, Mailbox, messages_of, outcome_of

TOPIC = "fedbus"
"""The topic of Dask's events with the progress of jobs."""
CHECK_S = 0.2
"""Seconds between two reports of a job's progress, and between checks whether it is still wanted."""
IDLE_S = 120.0
"""Seconds without a job after which a child ends, because its caller may have been killed."""
KEPT_S = 24 * 3600
"""Seconds after their last use for which a worker keeps files."""
_LOCK = threading.RLock()
"""Guards ``_CHILDREN``, their idle timers, and the renaming of complete bundles."""
_GPU = threading.Lock()
"""Lets only one job at a time use the GPU, also of several callers."""


@functools.cache
def software() -> dict[str, str]:
    """Return the versions of all that decides the bits of a result on this machine."""
    python = platform.python_version().rpartition(".")[0]
    found = {"fedbus": f"with the code {_code_digest()[:8]}", "Python": python}
    for package in ("numpy", "torch", "onnxruntime", "onnxruntime-gpu", "onnxruntime-training-cpu"):
        with contextlib.suppress(PackageNotFoundError):
            name, _, build = package.partition("-")
            found[name] = f"{version(package)} {build}".strip()
    return found | {"the processor": _processor()}


def _code_digest() -> str:
    """Return the SHA-256 of all modules of fedbus. In a checkout, the code can change while the version stays."""
    code = hashlib.sha256()
    for parent, folders, names in os.walk(sys.modules["fedbus"].__path__[0], followlinks=True):
        folders[:] = sorted(name for name in folders if Path(parent, name, "__init__.py").is_file())
        for name in sorted(name for name in names if name.endswith(".py")):
            code.update(Path(parent, name).read_bytes())
    return code.hexdigest()


def _processor() -> str:
    """Return the architecture and its vector instructions, which change the rounding of matrix products."""
    info = Path("/proc/cpuinfo")
    flags = re.findall(r"\bavx(?:2|512f)\b", info.read_text()) if info.exists() else []
    return " ".join([platform.machine(), *sorted(set(flags))])


def describe(dask_worker: Any) -> dict[str, Any]:
    """Return a worker's name and software, whether it has a GPU, and under "has" the digests of its bundles.

    First delete the bundles that have not been used for ``KEPT_S`` seconds.
    """
    with contextlib.suppress(OSError):
        for folder in _store_of(dask_worker).iterdir():
            if folder.stat().st_mtime < time.time() - KEPT_S:
                shutil.rmtree(folder)
    bundles = os.listdir(_store_of(dask_worker))
    return {"name": dask_worker.name, "software": software(), "has_gpu": _has_gpu(dask_worker), "has": bundles}


def _has_gpu(worker: Any, devices: Path = Path("/dev")) -> bool:
    """Return whether the worker has a GPU: by its Dask resources, else by CUDA's variable, else by device files."""
    resources = worker.state.total_resources
    if "GPU" in resources:
        return bool(resources["GPU"])
    visible = os.environ.get("CUDA_VISIBLE_DEVICES")
    if visible is not None:
        return visible not in ("", "-1", "NoDevFiles")
    # Accept any number, because a container gets its GPUs under the numbers that they have on its host.
    return any(devices.glob("nvidia[0-9]*"))


def _store_of(worker: Any) -> Path:
    return private_folder(Path(worker.local_directory, "fedbus"))


def store_piece(digest: str, transfer: str, packed: bytes, is_last: bool) -> None:
    """Write a piece of a bundle to the disk. The bundle gets its name only with the last piece.

    Args:
        transfer: a name that all pieces of this transfer share. Other callers may send the same bundle meanwhile.
        packed: a pickled list of parts of files, each with its file's name, its offset and its bytes.
    """
    from distributed import get_worker

    store = _store_of(get_worker())
    partial = store / f"partial-{transfer}"
    partial.mkdir(exist_ok=True)
    for name, offset, content in pickle.loads(packed):
        path = partial / name
        path.parent.mkdir(parents=True, exist_ok=True)
        with path.open("r+b" if offset else "wb") as file:
            file.seek(offset)
            file.write(content)
    if is_last:
        with _LOCK:
            if (store / digest).exists():
                shutil.rmtree(partial)
            else:
                partial.rename(store / digest)


def carry_out(caller: str, job: Any, bundles: Sequence[str]) -> bytes | str:
    """Return a job's pickled result as bytes, or a text with why it has none. ``bundles`` are its files' digests."""
    from distributed import get_worker

    worker: Any = get_worker()
    key = worker.get_current_task()
    store = _store_of(worker)
    for digest in bundles:
        if not (store / digest).is_dir():
            return "the worker has lost its files"
        # Mark the bundle as used, so that `describe` does not delete it.
        os.utime(store / digest)
    gpu_lock = _GPU if _has_gpu(worker) else contextlib.nullcontext()
    with gpu_lock, _Child.of(caller, store) as child:
        with contextlib.suppress(EOFError, OSError):
            if problem := child.mailbox.put(job):
                return problem
            child.connection.send_bytes(b"")
            result = _await_result(worker, key, child)
            if result is not None:
                return result
        child.end()
        return f"its process ended with exit code {child.process.exitcode}"


def _await_result(worker: Any, key: str, child: _Child) -> bytes | str | None:
    """Pass on the progress of a job until it ends, and return its pickled result or the child's error text.

    Return None if Dask cancels the task ``key``, or the child dies.
    """
    reported_at = 0.0
    while worker.state.tasks[key].state == "executing" and child.process.exitcode is None:
        if not child.connection.poll(CHECK_S):
            continue
        message = child.connection.recv()
        if message == "":
            result: bytes = child.mailbox.get()
            return result
        if isinstance(message, str):
            return message
        if time.monotonic() > reported_at + CHECK_S:
            reported_at = time.monotonic()
            worker.log_event(TOPIC, (key, message))
    return None


def end_children(caller: str) -> None:
    """End the processes of a caller, also during a job."""
    for child in list(_CHILDREN):
        if child.caller == caller:
            child.end()


class _Child:
    """A process that carries out the jobs of one caller in turn, so that it imports fedbus only once."""

    def __init__(self, caller: str, store: Path) -> None:
        self.caller = caller
        self.connection, child_end = multiprocessing.Pipe()
        self._idle: threading.Timer | None = None
        """While the child has no job, the timer that will end it."""
        self.mailbox = Mailbox()
        weakref.finalize(self, self.mailbox.close)
        with child_end:
            self.process = FreshProcess(serve, child_end, [self.mailbox])
        self.connection.send(str(store))
        _CHILDREN.add(self)

    @classmethod
    @contextlib.contextmanager
    def of(cls, caller: str, store: Path) -> Iterator[_Child]:
        """Yield an idle child of this caller, or a new one. After the block, the child is idle unless it has ended."""
        with _LOCK:
            of_caller = [child for child in _CHILDREN if child.caller == caller]
            idle = [child for child in of_caller if child._idle]
            child = idle[0] if idle else cls(caller, store)
            child._wake()
        yield child
        with _LOCK:
            if child in _CHILDREN:
                child._idle = threading.Timer(IDLE_S, child.end)
                child._idle.daemon = True
                child._idle.start()

    def _wake(self) -> None:
        """Cancel the idle timer, which also marks the child as busy."""
        if self._idle:
            self._idle.cancel()
        self._idle = None

    def end(self) -> None:
        """Kill the process and those that it has started."""
        with _LOCK:
            self._wake()
            _CHILDREN.discard(self)
        self.process.kill()
        self.process.join()


_CHILDREN: set[_Child] = set()


def serve(descriptor: int, mailbox_descriptor: int) -> None:
    """Run the jobs of a ``_Child``. After each, send an empty text if its result is in the mailbox, or else why not."""
    connection = Connection(descriptor)
    mailbox = Mailbox(mailbox_descriptor)
    # Relative import paths would break when the working directory changes.
    sys.path[:] = map(os.path.abspath, sys.path)
    # The paths in a job start at the folder with the bundles.
    os.chdir(connection.recv())
    keep_freed_memory()

    def run_job() -> object:
        job = pickle.loads(mailbox.get())
        # The job reports its progress through this function.
        return job(connection.send)

    for _ in messages_of(connection):
        result = outcome_of(run_job)
        problem = mailbox.put(pickle.dumps(result, pickle.HIGHEST_PROTOCOL))
        connection.send(problem)
