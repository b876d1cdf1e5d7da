"""Fixtures for tests of programs that use fedbus. pytest loads them automatically if fedbus is installed.

Every pytest run in the environment loads this module, so each fixture imports what it needs only when a test uses it.
"""

from __future__ import annotations

import functools
from collections.abc import AsyncIterator, Callable, Iterator
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from fedbus.agents.runtime.connection import InstanceInfo
    from fedbus.api.recordings import Recording
    from fedbus.api.session import Fedbus

try:
    from pytest_asyncio import fixture as async_fixture
except ImportError:
    # If a test uses an asynchronous fixture, pytest explains that this needs pytest-asyncio.
    async_fixture = pytest.fixture  # type: ignore[assignment]


@pytest.fixture(scope="session")
def fedbus_system(tmp_path_factory: pytest.TempPathFactory) -> Iterator[InstanceInfo]:
    """Run a complete fedbus with two native clients for all tests of the session."""
    from anyio.from_thread import start_blocking_portal

    from fedbus.system.client_mix import ClientMix
    from fedbus.system.local_system import running_system

    store = tmp_path_factory.mktemp("fedbus")
    # The portal gives the system its own event loop in a thread, because the loop of a test ends with the test.
    with (
        start_blocking_portal() as portal,
        portal.wrap_async_context_manager(running_system(store, store / "logs", gateway_port=0)) as system,
    ):
        portal.call(system.start_clients, ClientMix(native=2))
        yield system.connection


@async_fixture
async def fedbus_bus(fedbus_system: InstanceInfo) -> AsyncIterator[Fedbus]:
    """Connect to the session's fedbus, like ``fedbus.connect``. This fixture needs pytest-asyncio."""
    from fedbus.api.session import joined

    async with joined(fedbus_system.settings(), fedbus_system.env()) as bus:
        yield bus


@pytest.fixture
def fedbus_recording(request: pytest.FixtureRequest) -> Callable[[str], Recording]:
    """Return a function that loads a recording by its path relative to the test: ``fedbus_recording("a.jsonl.gz")``."""
    return lambda path: _recording(request.path.parent / path)


@functools.cache
def _recording(path: Path) -> Recording:
    from fedbus.api.recordings import load_recording

    return load_recording(path)
