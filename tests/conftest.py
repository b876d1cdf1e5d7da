"""Fixtures for all tests: a shared broker, waiting, and the distribution of tests over several processes."""

from __future__ import annotations

import asyncio
import atexit
import fcntl
import gc
import logging
import os
import sys
import tempfile
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from pathlib import Path
from typing import overload
from uuid import uuid4

import hypothesis
import pytest
import pytest_asyncio

import fedbus.agents.core.schemas.events  # noqa: F401 - declares the events that all tests use
from fedbus.artifacts.ort_training.training_build import why_no_training_build
from fedbus.artifacts.sources import user_program
from fedbus.bus.broker.server import EmbeddedServer
from fedbus.bus.client import Bus
from fedbus.bus.process import logs
from fedbus.bus.process.garbage import THRESHOLD
from fedbus.bus.recording.files import RecordingContent, load_recording
from fedbus.data.formats.child_process import one_child
from fedbus.system import side_programs
from tests import warm_python
from tests.division import mark_quick_tests, may_contain_quick_tests
from tests.support import shared_sessions
from tests.support.fast_broker import fast_broker
from tests.support.file_times import print_file_times
from tests.support.matrix import mark_further_cases
from tests.support.start_order import start_positions

# Several test processes share the CPUs. OpenMP threads that wait by spinning would slow down all of them.
os.environ["OMP_NUM_THREADS"] = "1"

# The idle threads of each nats-server spin too.
os.environ["GOMAXPROCS"] = "1"

# torch caches the shapes of results while it exports a model. That pays off only for many equal layers, and makes
# the builds of the tests' small models a fifth slower.
os.environ["TORCH_FAKE_TENSOR_DISPATCH_CACHE"] = "0"

# A preparation of data uses only idle processor time, and the other tests leave none.
side_programs.NICENESS = 0

# The tests' servers listen on loopback, which a proxy from the developer's environment cannot reach.
os.environ["no_proxy"] = ",".join(
    filter(None, [os.environ.get("no_proxy") or os.environ.get("NO_PROXY"), "127.0.0.1", "localhost", "::1"])
)

# Each HTTP client loads all certificates of the system, which takes 50 ms. The tests' servers need none of them.
# ``tests.support.hub`` restores the machine's own setting. Worker processes inherit both variables.
MACHINE_CERTIFICATES = "MACHINE_SSL_CERT_FILE"
os.environ.setdefault(MACHINE_CERTIFICATES, os.environ.get("SSL_CERT_FILE", ""))
os.environ["SSL_CERT_FILE"] = str(Path(__file__).parent / "one_certificate.pem")

# Commands note revocations in the operator's home folder.
_STATE = tempfile.TemporaryDirectory(prefix="state-of-tests-")
atexit.register(_STATE.cleanup)
os.environ["XDG_STATE_HOME"] = _STATE.name
# Runs with a labeller write a label list into the working folder, which is the repository for many tests.
os.environ["FEDBUS_REVIEW_FOLDER"] = str(Path(_STATE.name, "labels"))

BuiltOnce = Callable[[str, Callable[[Path], object]], Path]
HERE = Path(__file__).parent
SMALL_RUN = HERE / "replay" / "small_run.jsonl.gz"
SURVIVED = "survived"
"""Property of a chaos test's report that becomes a row in the table at the end."""

_no_training_build = why_no_training_build()
needs_ort_training = pytest.mark.skipif(_no_training_build is not None, reason=str(_no_training_build))
"""Mark for tests that need onnxruntime's training sessions, or artifacts for them."""


# Examples have no deadline and are the same in every run. ``make fuzz`` searches for new ones.
hypothesis.settings.register_profile("explore", deadline=None, print_blob=True)
hypothesis.settings.register_profile("same", hypothesis.settings.get_profile("explore"), derandomize=True)
hypothesis.settings.load_profile("same")


def examples(few: int) -> int:
    """Return the number of examples for a slow test: ``few`` in normal runs, ten times as many when fuzzing."""
    return few if hypothesis.settings.get_current_profile_name() == "same" else 10 * few


# Tests set the width of tables themselves. pytest loads readline, which exports the terminal's size to child processes.
for _name in ("COLUMNS", "LINES"):
    os.environ.pop(_name, None)

shared_sessions.share()
warm_python.prepare()


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Keep ``pytest -m quick`` from importing files without quick tests. None leaves the decision to pytest."""
    if config.getoption("markexpr") != "quick":
        return None
    return None if may_contain_quick_tests(collection_path) else True


# The option -m must find the marks that this hook adds.
@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    mark_further_cases(items, has_all_cases=not any("[" in argument for argument in config.args))
    mark_quick_tests(items)
    if hasattr(config, "workerinput"):
        positions = start_positions(item.path for item in items)
        items.sort(key=lambda item: positions[item.path])


def pytest_collection() -> None:
    # Collecting creates millions of objects that stay, so a search for garbage finds nothing.
    gc.disable()


def pytest_collection_finish() -> None:
    gc.freeze()
    # Exports and simulations create objects so fast that Python's default of 700 has it search for garbage constantly.
    gc.set_threshold(THRESHOLD)
    gc.enable()
    if "torch" in sys.modules:
        import tests.support.quiet_torch  # noqa: F401


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """Print what the tests' reports add up to. The tests may have run in other processes."""
    reports = [
        report for group in terminalreporter.stats.values() for report in group if isinstance(report, pytest.TestReport)
    ]
    _print_survived(terminalreporter, reports)
    print_file_times(terminalreporter, reports)


def _print_survived(terminalreporter: pytest.TerminalReporter, reports: list[pytest.TestReport]) -> None:
    """Print a table of the disturbances that the chaos tests survived."""
    finished = [report for report in reports if report.when == "teardown"]
    rows = [cells for report in finished for name, cells in report.user_properties if name == SURVIVED]
    if not rows:
        return
    terminalreporter.section("survived, with the same final model and a consistent event log")
    width = max(len(disturbance) for disturbance, *_ in rows)
    for disturbance, *others in rows:
        terminalreporter.write_line("  ".join((f"{disturbance:{width}}", *others)))
    terminalreporter.write_line(f"{len(rows)} disturbances survived")


@pytest.fixture(autouse=True)
def _restore_logging() -> Iterator[None]:
    """Undo the level and the handler that a command has set in this process.

    Later tests would see more records. Those that expect an empty stderr would also find what asyncio logs whenever
    the garbage of an earlier test is collected.
    """
    level = logging.root.level
    yield
    logging.root.setLevel(level)
    for handler in list(logging.root.handlers):
        if isinstance(handler, logs._Stderr):
            logging.root.removeHandler(handler)


@pytest.fixture(autouse=True)
def _own_label_lists(monkeypatch: pytest.MonkeyPatch) -> None:
    """Keep the corrections of one test from the runs of the next."""
    monkeypatch.setenv("FEDBUS_REVIEW_FOLDER", str(Path(_STATE.name, f"labels-{os.urandom(8).hex()}")))


@pytest.fixture(autouse=True, scope="module")
def _forget_model_files() -> Iterator[None]:
    """Take the last model file that a test has run off the import path, where later tests would find it."""
    yield
    user_program._forget_latest()


@pytest.fixture
def programs_with_fedbus(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    """Let the test's Python programs begin with fedbus imported. See ``tests.warm_python`` for the limits."""
    _fork_programs(warm_python.WITH_FEDBUS, request, monkeypatch)


@pytest.fixture
def programs_with_torch(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    """Let them also begin with torch and transformers imported."""
    _fork_programs(warm_python.WITH_TORCH, request, monkeypatch)


def _fork_programs(imports: str, request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    # `make test-full` has the time to start programs as users do.
    if request.node.get_closest_marker("full"):
        return
    for name, value in warm_python.of_checkout(imports).variables.items():
        monkeypatch.setenv(name, value)


@pytest_asyncio.fixture(scope="session", loop_scope="session")
async def nats() -> AsyncIterator[EmbeddedServer]:
    """One nats-server for the whole session, on a free loopback port."""
    async with fast_broker() as server:
        yield server


@pytest_asyncio.fixture
async def bus(nats: EmbeddedServer) -> AsyncIterator[Bus]:
    """A connected bus. Tests share its broker, so use a run of your own."""
    async with Bus.connect(nats.settings, name="test", wait_s=10) as connected:
        yield connected


@pytest.fixture(scope="session")
def built_once(tmp_path_factory: pytest.TempPathFactory) -> BuiltOnce:
    """A function that fills a named folder once for all worker processes, and returns it. Tests must not change it."""
    own = tmp_path_factory.getbasetemp()
    root = own.parent if "PYTEST_XDIST_WORKER" in os.environ else own

    def folder_of(name: str, fill: Callable[[Path], object]) -> Path:
        folder, complete = root / f"{name}-shared", root / f"{name}.complete"
        with (root / f"{name}.lock").open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            if not complete.exists():
                folder.mkdir(exist_ok=True)
                fill(folder)
                complete.touch()
        return folder

    return folder_of


@pytest.fixture(scope="module")
def shared_reader() -> Iterator[None]:
    """Let one child process read the typed files of a module's tests. It keeps its folder, so use absolute paths."""
    with one_child():
        yield


@pytest.fixture
def recorded_run() -> RecordingContent:
    """A small recorded run, with its events and the objects that a replay needs."""
    return load_recording(SMALL_RUN)


@pytest.fixture
def unique_run() -> str:
    """A run name that no other test uses."""
    return f"run-{uuid4().hex[:12]}"


@overload
async def wait_for[T](condition: Callable[[], Awaitable[T]], *, within_s: float = 30.0) -> T: ...


@overload
async def wait_for[T](condition: Callable[[], T], *, within_s: float = 30.0) -> T: ...


async def wait_for[T](condition: Callable[[], Awaitable[T] | T], *, within_s: float = 30.0) -> T:
    """Poll until ``condition`` returns a true value, and return that. Fails the test after ``within_s`` seconds."""
    began_at = time.monotonic()
    async with asyncio.timeout(within_s):
        while True:
            asked_at = time.monotonic()
            found = condition()
            value = await found if isinstance(found, Awaitable) else found
            if value:
                return value
            # A long wait or a costly condition, such as a command, must leave the CPUs to the awaited processes.
            pause_s = min(0.01 + (asked_at - began_at) / 20, 0.05)
            await asyncio.sleep(pause_s + min(2 * (time.monotonic() - asked_at), 1.0))
