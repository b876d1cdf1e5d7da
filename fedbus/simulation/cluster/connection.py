"""Send jobs to the workers of a Dask cluster, and send them again if a worker is lost.

This module chooses the worker of each job. Left to itself, Dask would queue jobs where their data are, would give a GPU
as many as its worker has threads, and would use workers with other software.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import pickle
import pkgutil
import re
import warnings
from collections import deque
from collections.abc import Callable, Coroutine, Iterator
from concurrent.futures import Future
from dataclasses import dataclass, field
from functools import partial
from typing import Any
from uuid import uuid4
from weakref import WeakValueDictionary

import numpy as np

from fedbus.bus.errors import FedbusError
from fedbus.bus.process.blocking import run_to_end
from fedbus.bus.process.installation import import_package
from fedbus.simulation.cluster import worker as remote
from fedbus.simulation.cluster.bundles import Bundles, ClusterError
from fedbus.simulation.workers.processes import WorkerFailedError

log = logging.getLogger(__name__)
TRIES = 3
"""Most starts of a job whose worker or process dies. A job's own error ends it, unless it is a ``_Lack``."""
CONNECT_S = 10.0
"""Seconds to reach the scheduler."""
REPLY_S = 60.0
"""Seconds for a short reply of the scheduler or of a worker."""
LOOK_S = 0.5
"""Seconds between two checks for new and lost workers."""
KEPT_PIECES = 6
"""Pieces that stay in the memory of the cluster. A run has about that many bundles: data, model, code and labels."""
_REQUIRED = ("fedbus", "Python", "onnxruntime")
"""Software that a worker must have in the same version. Other differences cause only a warning."""


@dataclass(frozen=True)
class _Lack:
    """A package or file that a worker does not have, so that another worker should try the job.

    Such a job fails at once and frees its slot. So one incomplete worker would otherwise take and fail most of a sweep.
    """

    line: str
    is_file: bool

    @classmethod
    def behind(cls, error: FedbusError) -> _Lack | None:
        """Return the lack that has caused an error, or None if it has another cause."""
        # The cause has passed through another interpreter or an event, which keep only what Python prints for it.
        cause = re.search(r"\b(ModuleNotFound|Import|FileNotFound)Error\b.*", error.message)
        return cls(cause[0], is_file="FileNotFoundError" in error.message) if cause else None


@dataclass
class _Worker:
    """A Dask worker. ``slots`` is 0 if it cannot be used, and ``bundles`` has the digests of those on its disk."""

    address: str
    name: str
    slots: int = 0
    has_gpu: bool = False
    bundles: set[str] = field(default_factory=set)
    jobs: set[asyncio.Task[bytes | str]] = field(default_factory=set)
    receiving: asyncio.Lock = field(default_factory=asyncio.Lock)


@contextlib.contextmanager
def connect(cluster: Any, most: int | None) -> Iterator[Cluster]:
    """Connect to a scheduler by its address, or through a cluster or client of Dask. No job outlasts the block.

    Args:
        most: the largest number of jobs at a time.

    Raises:
        ClusterError: the scheduler does not answer, or a worker has other software.
    """
    distributed = import_package("distributed", "fedbus[cluster]")
    with contextlib.ExitStack() as stack:
        stack.enter_context(warnings.catch_warnings())
        warnings.filterwarnings("ignore", "Sending large graph|Mismatched versions")
        client = cluster
        if not isinstance(cluster, distributed.Client):
            try:
                if isinstance(cluster, str):
                    run_to_end(_greet(distributed, cluster))
                client = stack.enter_context(distributed.Client(cluster, timeout=CONNECT_S, set_as_default=False))
            except (OSError, ValueError, TypeError, RuntimeError) as error:
                hint = f"{_connection_hint(str(cluster), error)}; see docs/research/cluster.md"
                raise ClusterError(f"the cluster {cluster} cannot be reached: {error}", hint=hint) from None
        connected = stack.enter_context(contextlib.closing(Cluster(client, most)))
        connected.open()
        yield connected


async def _greet(distributed: Any, address: str) -> None:
    """Raise OSError unless Dask answers at this address. Its client would wait for ever at a dashboard's port."""
    security = distributed.Security().get_connection_args("client")
    try:
        async with asyncio.timeout(CONNECT_S):
            connection = await distributed.comm.connect(address, timeout=CONNECT_S, **security)
            connection.abort()
    except TimeoutError, MemoryError:
        # Dask takes the first bytes of another protocol for the size of a message.
        raise OSError("no scheduler answers there") from None


def _connection_hint(address: str, error: Exception) -> str:
    """Return the likely remedy. Dask's errors name no file, and it ignores a DASK_CONFIG that does not exist."""
    config = os.environ.get("DASK_CONFIG")
    if config and not os.path.exists(config):
        return f"correct DASK_CONFIG, because {os.path.abspath(config)} does not exist"
    if isinstance(error, FileNotFoundError):
        return f"a key or certificate in Dask's config is missing; relative paths start at {os.getcwd()}"
    if not address.startswith("tls://"):
        return "use the address that the scheduler prints, with tls:// if it has that"
    return "use the address that the scheduler prints, and let DASK_CONFIG name a file with its certificate"


def _with_worker(error: FedbusError, name: str, lack: _Lack | None) -> FedbusError:
    """Return the error of a job with the name of its worker, which may lack a package or a file."""
    error.args = (f"on worker {name}: {error.message}",)
    if lack and lack.is_file:
        error.hint = "only Python files travel with own code; name others by an absolute path that each worker has"
        error.__notes__ = [error.hint]
    return error


class Cluster:
    """The workers of a cluster. Its coroutines run in the thread of Dask's client."""

    def __init__(self, client: Any, most: int | None) -> None:
        self._client = client
        self._most = most
        self._name = uuid4().hex
        self._workers: dict[str, _Worker] = {}
        self._watchers: dict[str, Callable[[Any], object]] = {}
        """The function that gets the progress of each running job, by its key in Dask."""
        self._sent = WeakValueDictionary[tuple[str, int], Any]()
        """The pieces of bundles that Dask holds for a transfer. Further workers copy them from each other."""
        self._last_pieces = deque[Any](maxlen=KEPT_PIECES)
        """References that keep recent pieces in the cluster, because those of ``_sent`` are weak."""
        self._changed = asyncio.Condition()
        """Wakes the waiting jobs after each check of the workers, and when a slot becomes free."""
        self._sending = asyncio.Lock()
        self._unfinished: set[Future[Any]] = set()
        self._warnings: set[str] = set()
        self._lacking: set[str] | None = set()
        """The addresses of workers that lack a package or file. If all do, the job is at fault, and this is None."""
        self._failure: ClusterError | None = None

    def open(self) -> None:
        """Check the present workers, and watch for others."""
        if problems := self._begin(self._look()).result():
            raise ClusterError("; ".join(problems[:3]), hint="install the same versions there, and restart the workers")
        self._client.subscribe_topic(remote.TOPIC, self._report)
        self._begin(self._follow())

    def close(self) -> None:
        """End all jobs. If the workers cannot be reached, they notice the lost connection themselves."""
        for future in [*self._unfinished]:
            future.cancel()
        self._last_pieces.clear()
        if self._failure is None:
            with contextlib.suppress(Exception):
                self._client.run(remote.end_children, self._name, on_error="ignore", callback_timeout=CONNECT_S)
                self._client.unsubscribe_topic(remote.TOPIC)

    @property
    def slots(self) -> int:
        """How many jobs can run at a time. It is at least 1, so that a job waits for the first worker."""
        slots = max(1, sum(worker.slots for worker in self._usable(needs_gpu=False)))
        return min(slots, self._most or slots)

    def submit(
        self, job: bytes, bundles: Bundles, device: str | None, watch: Callable[[Any], object] = lambda step: None
    ) -> Future[Any]:
        """Run a pickled function on a worker, which needs a GPU if ``device`` is one of CUDA.

        The function gets a callback as its argument. Whatever it passes to that callback arrives at ``watch``.

        The future raises the job's FedbusError, or ClusterError if no further job can work.
        """
        return self._begin(self._repeat(job, bundles, str(device).startswith("cuda"), watch))

    def _begin[T](self, work: Coroutine[Any, Any, T]) -> Future[T]:
        """Start a coroutine in the thread of Dask's client, and keep its future so that ``close`` can cancel it."""
        future = asyncio.run_coroutine_threadsafe(work, self._client.loop.asyncio_loop)
        self._unfinished.add(future)
        future.add_done_callback(self._unfinished.discard)
        return future

    def _report(self, event: tuple[float, tuple[str, Any]]) -> None:
        """Pass the progress of a job to its watcher. Dask calls this with the time and the worker's message."""
        _, (key, step) = event
        if watch := self._watchers.get(key):
            watch(step)

    def _warn_once(self, line: str) -> None:
        if line not in self._warnings:
            self._warnings.add(line)
            log.warning("%s", line)

    async def _follow(self) -> None:
        """Keep the list of workers up to date, and wake the jobs that wait for a slot."""
        while self._failure is None:
            await asyncio.sleep(LOOK_S)
            try:
                for problem in await self._look():
                    self._warn_once(f"{problem}, so it gets no work")
            except ClusterError as error:
                self._failure = error
                self._keep_only({})
            async with self._changed:
                self._changed.notify_all()

    def _keep_only(self, present: dict[str, int]) -> None:
        """Forget the workers whose addresses are not present, and cancel their jobs so that these are repeated."""
        for address in self._workers.keys() - present:
            for job in self._workers.pop(address).jobs:
                job.cancel()

    async def _look(self) -> list[str]:
        """Update the list of workers. Return why new ones cannot be used."""
        try:
            threads = await asyncio.wait_for(self._client.scheduler.ncores(), REPLY_S)
        except Exception:
            hint = "start it and its workers, and run the command again; a sweep keeps its finished runs"
            raise ClusterError("the scheduler does not answer", hint=hint) from None
        self._keep_only(threads)
        new_addresses = [address for address in threads if address not in self._workers]
        problems = await asyncio.gather(*(self._admit(address, threads[address]) for address in new_addresses))
        return [*filter(None, problems)]

    async def _admit(self, address: str, threads: int) -> str:
        """Add a new worker to the list. Return why it cannot be used, or an empty text."""
        try:
            replies = await asyncio.wait_for(self._client.run(remote.describe, workers=[address]), REPLY_S)
            about = replies[address]
        except OSError:
            # It may be about to leave. Otherwise, the next look asks it again.
            self._warn_once(f"worker {address} does not answer the scheduler")
            return ""
        except Exception as error:
            self._workers[address] = _Worker(address, address)
            return f"worker {address} has no fedbus, or another version ({error})"
        dask_name = about.get("name", address)
        worker = _Worker(address, address if dask_name == address else f"{address} ({dask_name})")
        self._workers[address] = worker
        if difference := self._compare_software(about["software"]):
            return f"worker {worker.name} {difference}"
        # A GPU runs one job at a time, and a CPU one in each thread.
        worker.has_gpu = about["has_gpu"]
        worker.bundles = set(about["has"])
        worker.slots = 1 if worker.has_gpu else threads
        return ""

    def _compare_software(self, versions: dict[str, str]) -> str:
        """Return the first difference to this machine that rules a worker out, or an empty text. Warn of others."""
        for name, ours in remote.software().items():
            is_required = name in _REQUIRED
            theirs = versions.get(name, "missing" if is_required else ours)
            if theirs == ours:
                continue
            difference = f"has {name} {theirs}, and this machine has {name} {ours}"
            if is_required:
                return difference
            self._warn_once(f"a worker {difference}, so the last digits of results can differ")
        return ""

    def _usable(self, needs_gpu: bool) -> list[_Worker]:
        """Return the workers that can take a job. Skip those that lack a package or file, unless no other remains."""
        # The list is a copy, because `slots` calls this from another thread.
        usable = [worker for worker in list(self._workers.values()) if worker.slots]
        if needs_gpu:
            usable = [worker for worker in usable if worker.has_gpu]
        lacking = self._lacking or set()
        complete = [worker for worker in usable if worker.address not in lacking]
        return complete or usable

    def _leave_to_others(self, worker: _Worker, lack: _Lack, needs_gpu: bool) -> bool:
        """Exclude a worker that reports a missing package or file. Return whether another can retry the job."""
        if self._lacking is None:
            return False
        self._lacking.add(worker.address)
        if self._lacking.issuperset(other.address for other in self._usable(needs_gpu)):
            # All workers fail alike, so the job is at fault. From now on, no worker is excluded for such an error.
            self._lacking = None
            return False
        self._warn_once(f"other workers take the work of {worker.name}, which reports {lack.line}")
        return True

    def _free_worker(self, needs_gpu: bool) -> _Worker | None:
        """Return the least busy worker with a free slot, or None if the job has to wait."""
        if self._failure:
            raise self._failure
        usable = self._usable(needs_gpu)
        if not usable:
            wanted = "a worker with a GPU" if needs_gpu else "a worker"
            self._warn_once(f"waiting for {wanted} to join the cluster")
        running = sum(len(worker.jobs) for worker in self._workers.values())
        if running >= self.slots:
            return None
        free = [worker for worker in usable if len(worker.jobs) < worker.slots]
        return min(free, key=lambda worker: len(worker.jobs), default=None)

    async def _on_free_worker(
        self, job: bytes, bundles: Bundles, needs_gpu: bool, watch: Callable[[Any], object]
    ) -> tuple[_Worker, bytes | str]:
        """Wait for a slot, and try a job there once. Return the worker, and the result of ``_attempt``."""
        async with self._changed:
            worker = await self._changed.wait_for(lambda: self._free_worker(needs_gpu))
            assert worker is not None
            attempt = asyncio.create_task(self._attempt(worker, job, bundles, watch))
            worker.jobs.add(attempt)
        try:
            await asyncio.wait([attempt])
        finally:
            attempt.cancel()
            worker.jobs.remove(attempt)
        async with self._changed:
            self._changed.notify_all()
        if attempt.cancelled():
            return worker, "the worker was lost"
        return worker, attempt.result()

    async def _repeat(self, job: bytes, bundles: Bundles, needs_gpu: bool, watch: Callable[[Any], object]) -> Any:
        """Return the result of a job, after up to ``TRIES`` attempts.

        Only a lost worker or process uses up an attempt. A retry after a missing package or file is free. Such retries
        end too, because each excludes a worker. Any other error of the job is raised at once.
        """
        left = TRIES
        while left:
            worker, reply = await self._on_free_worker(job, bundles, needs_gpu, watch)
            if isinstance(reply, bytes):
                result = pickle.loads(reply)
                if not isinstance(result, FedbusError):
                    return result
                lack = _Lack.behind(result)
                if lack and self._leave_to_others(worker, lack, needs_gpu):
                    continue
                raise _with_worker(result, worker.name, lack)
            # The worker may have lost its files too.
            worker.bundles.clear()
            left -= 1
            if left and not self._failure:
                self._warn_once(f"{worker.name}: {reply}, so its work is repeated")
        if self._failure:
            raise self._failure
        raise WorkerFailedError(
            f"{TRIES} attempts failed, the last because {reply!s}",
            hint="read the log of the workers; if they lack memory, raise their --memory-limit, or give them fewer "
            "threads",
        )

    async def _attempt(
        self, worker: _Worker, job: bytes, bundles: Bundles, watch: Callable[[Any], object]
    ) -> bytes | str:
        """Send a job and its bundles. Return its pickled result or error, or a text on why there is neither."""
        key = f"fedbus-{uuid4().hex}"
        self._watchers[key] = watch
        try:
            for digest in bundles:
                await self._deliver(bundles, digest, worker)
            # Dask copies bytes several times on their way, but no array.
            array = np.frombuffer(job, np.uint8)
            reply: bytes | str = await self._call(worker, "carry_out", self._name, array, tuple(bundles), key=key)
        except ClusterError:
            raise
        except Exception as error:
            # If the worker has died, the next look removes it before it gets another job.
            await asyncio.sleep(2 * LOOK_S)
            # If the scheduler is lost, either Dask connects again, or the next look fails and cancels this job.
            async with self._changed:
                await self._changed.wait_for(lambda: self._client.status == "running")
            return f"Dask reported {type(error).__name__} ({str(error)[:200]})"
        finally:
            del self._watchers[key]
        return reply

    async def _call(self, worker: _Worker, function: str, *arguments: object, key: str) -> Any:
        """Call a function of the module ``worker`` on a worker."""
        name = f"{remote.__name__}:{function}"
        # The scheduler unpickles each function. A lambda travels as code, so the scheduler needs no fedbus.
        future = self._client.submit(
            lambda *values: pkgutil.resolve_name(name)(*values), *arguments, key=key, workers=[worker.address]
        )
        try:
            return await future
        finally:
            future.release()

    async def _deliver(self, bundles: Bundles, digest: str, worker: _Worker) -> None:
        """Send a bundle piece by piece, unless the worker has it. So no process holds all of it in memory."""
        async with worker.receiving:
            if digest in worker.bundles:
                return
            transfer = uuid4().hex
            pieces = await asyncio.to_thread(bundles.pieces, digest)
            for index, piece in enumerate(pieces):
                is_last = index == len(pieces) - 1
                pack = partial(bundles.packed, digest, piece, is_last=is_last)
                sent = await self._send((digest, index), pack, worker)
                key = f"piece-{transfer}-{index}"
                await self._call(worker, "store_piece", digest, transfer, sent, is_last, key=key)
            worker.bundles.add(digest)
            # Keep the last piece, so that later workers copy it within the cluster. Most bundles have only one piece.
            self._last_pieces.append(sent)

    async def _send(self, name: tuple[str, int], pack: Callable[[], bytes], worker: _Worker) -> Any:
        """Return Dask's future of a piece. Upload the piece only if the cluster does not hold it already."""
        async with self._sending:
            sent = self._sent.get(name)
            if sent is None or sent.status != "finished":
                packed = await asyncio.to_thread(pack)
                (sent,) = await self._client.scatter([packed], workers=[worker.address], hash=False)
                self._sent[name] = sent
            return sent
