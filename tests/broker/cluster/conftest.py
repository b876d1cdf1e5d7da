"""Clusters of three brokers: one that all tests share, and one whose connections a test can cut."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import pytest_asyncio

from fedbus.bus.broker.cluster import EmbeddedCluster, choose_members, embedded_cluster
from fedbus.bus.client import Bus
from tests.chaos.torn import Torn, torn_cluster


@pytest_asyncio.fixture(scope="session", loop_scope="session")
async def cluster(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[EmbeddedCluster]:
    """A cluster for all tests that do not change it."""
    async with embedded_cluster(tmp_path_factory.mktemp("cluster") / "nats", choose_members(3)) as servers:
        yield servers


@pytest_asyncio.fixture
async def clustered(cluster: EmbeddedCluster) -> AsyncIterator[Bus]:
    """A bus on the cluster. Tests share the cluster, so use a run of your own."""
    async with Bus.connect(cluster.settings_for(), name="test", wait_s=20) as connected:
        yield connected


@pytest_asyncio.fixture
async def torn(tmp_path: Path) -> AsyncIterator[Torn]:
    """Start a cluster for one test, which may cut and restore the connections between its brokers.

    Tests cannot share it. A broker that returns can win an election some seconds later, and the next test would then
    take a leader for a follower.
    """
    async with torn_cluster(tmp_path) as found:
        yield found
