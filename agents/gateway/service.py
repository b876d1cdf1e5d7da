"""Run the gateway as a process: a web server on its port, in front of the ``CoreDriver`` that manages its clients."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import resource
import ssl
from collections.abc import AsyncIterator
from pathlib import Path

from fedbus.agents.core.client_protocol.messages import MAX_FRAME_BYTES
from fedbus.agents.gateway.driver.core_driver import CoreDriver
from fedbus.agents.gateway.settings import GatewaySettings
from fedbus.agents.gateway.transport.connection_limits import ConnectionLimits
from fedbus.agents.gateway.transport.uvicorn_protocols import limited_protocols
from fedbus.agents.gateway.web import Routing, application
from fedbus.agents.runtime.gateway_file import gateway_file
from fedbus.agents.runtime.web import listening, serving
from fedbus.bus.client import Bus
from fedbus.bus.errors import FedbusError
from fedbus.bus.process.files import write_atomically

log = logging.getLogger(__name__)


class TlsFilesError(FedbusError):
    """The gateway's certificate or key is missing or invalid.

    `FEDBUS_GATEWAY_TLS_CERT` (optionally with its chain) and `FEDBUS_GATEWAY_TLS_KEY` must be matching PEM files.
    """

    code = "tls_files"


async def serve(bus: Bus, stop: asyncio.Event, routing: Routing) -> None:
    """Run the gateway agent until ``stop`` is set."""
    _raise_file_limit()
    settings = GatewaySettings()
    url_file = settings.url_file or await asyncio.to_thread(gateway_file, bus.connection.settings)
    async with running_gateway(bus, settings.model_copy(update={"url_file": url_file}), routing) as url:
        if url_file:
            log.info("the dashboard is at %s/ (`fedbus dashboard` prints the link with your token)", url)
        await stop.wait()


@contextlib.asynccontextmanager
async def running_gateway(bus: Bus, settings: GatewaySettings, routing: Routing) -> AsyncIterator[str]:
    """Run a gateway within the block, and yield its base URL without a trailing slash.

    Raises:
        PortTakenError: another program listens on the port.
        TlsFilesError: the certificate or its key is missing or invalid.
    """
    stop = asyncio.Event()
    tls = _tls(settings)
    limits = ConnectionLimits(settings.request_s, settings.stall_s, settings.max_connections)
    http, web_socket = limited_protocols(limits, tls)
    hint = "set FEDBUS_GATEWAY_PORT to a free port, or to 0 to get one"
    with listening(settings.host, settings.port, scheme="https" if tls else "http", hint=hint) as listener:
        driver = CoreDriver(bus, settings)
        async with (
            application(driver, stop, routing) as app,
            driver,
            serving(
                app,
                listener,
                stop=stop,
                http=http,
                ws=web_socket,
                ws_max_size=MAX_FRAME_BYTES,
                ws_per_message_deflate=False,
            ),
        ):
            if settings.url_file is not None:
                await asyncio.to_thread(write_atomically, settings.url_file, f"{listener.url}\n".encode())
            log.info("listening on %s", listener.url)
            try:
                yield listener.url
            finally:
                driver.close_all()


def _tls(settings: GatewaySettings) -> ssl.SSLContext | None:
    """Return the server's TLS context, or None without a certificate. The certificate's file may contain the key."""
    if settings.tls_cert is None:
        if settings.tls_key is not None:
            raise TlsFilesError("there is a TLS key, but no certificate", hint="set FEDBUS_GATEWAY_TLS_CERT, too")
        return None
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    try:
        context.load_cert_chain(settings.tls_cert, settings.tls_key)
    except OSError as error:
        if settings.tls_key is None and isinstance(error, ssl.SSLError) and not _has_key(settings.tls_cert):
            raise TlsFilesError(
                f"FEDBUS_GATEWAY_TLS_KEY is not set, and {settings.tls_cert} contains no private key",
                hint="set FEDBUS_GATEWAY_TLS_KEY to the PEM file of the certificate's private key",
            ) from None
        raise TlsFilesError(
            f"the certificate cannot be used: {error.strerror or error}",
            hint="FEDBUS_GATEWAY_TLS_CERT and FEDBUS_GATEWAY_TLS_KEY must be matching PEM files",
        ) from None
    return context


def _has_key(certificate: Path) -> bool:
    return b"PRIVATE KEY-----" in certificate.read_bytes()


def _raise_file_limit() -> None:
    """Let this process open as many sockets as the system allows. The usual limit is 1,024."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft != hard:
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
