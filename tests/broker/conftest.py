"""A broker that is emptied for each test, and a throw-away certificate authority for the tests of TLS."""

from __future__ import annotations

import subprocess
from collections.abc import AsyncIterator
from pathlib import Path

import nats
import pytest
import pytest_asyncio

from fedbus.bus.broker.server import EmbeddedServer
from tests.support.fast_broker import fast_broker


@pytest_asyncio.fixture(scope="session", loop_scope="session")
async def reused_broker() -> AsyncIterator[EmbeddedServer]:
    """Run a broker for the tests that need empty streams. Use it through ``empty_broker``."""
    async with fast_broker() as server:
        yield server


@pytest_asyncio.fixture
async def empty_broker(reused_broker: EmbeddedServer) -> AsyncIterator[EmbeddedServer]:
    """Return a broker without streams, and delete the test's streams and their consumers afterwards.

    Emptying a broker is faster than starting one. A test that stops the broker must start its own instead.
    """
    yield reused_broker
    client = await nats.connect(reused_broker.url, token=reused_broker.token)
    try:
        for stream in await client.jetstream().streams_info():
            assert stream.config.name is not None
            await client.jetstream().delete_stream(stream.config.name)
    finally:
        await client.close()


@pytest.fixture(scope="session")
def authority(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A directory with a throw-away authority and a certificate for 127.0.0.1 that it signed."""
    place = tmp_path_factory.mktemp("tls")
    ec = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "1"]
    # Python holds authorities to RFC 5280.
    signs = ["-addext", "keyUsage=critical,keyCertSign"]
    (place / "san").write_text("subjectAltName=IP:127.0.0.1\nauthorityKeyIdentifier=keyid")
    for command in (
        ["req", "-x509", *ec, *signs, "-subj", "/CN=test authority", "-keyout", "ca.key", "-out", "ca.pem"],
        ["req", *ec, "-subj", "/CN=broker", "-keyout", "key.pem", "-out", "csr.pem"],
        ["x509", "-req", "-in", "csr.pem", "-CA", "ca.pem", "-CAkey", "ca.key", "-extfile", "san", "-out", "cert.pem"],
    ):
        subprocess.run(["openssl", *command], cwd=place, check=True, capture_output=True)
    return place
