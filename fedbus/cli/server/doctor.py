"""``fedbus doctor``: check that this machine has everything that fedbus needs."""

from __future__ import annotations

import asyncio
import importlib
import os
import platform
import re
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from urllib.request import getproxies_environment

import typer
from rich.markup import escape

from fedbus.agents.gateway.settings import GatewaySettings
from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS, DEFAULT_HELD_OUT_DATA, DEFAULT_USERS_DATA
from fedbus.agents.runtime.connection import DEFAULT_STORE, BrokerDiscovery
from fedbus.agents.runtime.engines import choose
from fedbus.artifacts.engines import installed_builds, repair_command
from fedbus.artifacts.manifest import load_manifest
from fedbus.artifacts.missing_packages import install_hint
from fedbus.bus.broker.accounts import GLOBAL_ACCOUNT, has_global_streams
from fedbus.bus.broker.connection import open_connection
from fedbus.bus.broker.free_port import check_port_free
from fedbus.bus.broker.server import MEMBER_PREFIX, find_nats_server
from fedbus.bus.broker.server_version import UPGRADE_HINT, check_server_version
from fedbus.bus.broker.stream_setup import account_of
from fedbus.bus.broker.topology import check_topology
from fedbus.bus.errors import BrokerOutdatedError, FedbusError, NoStreamsError, ServerTooOldError
from fedbus.bus.formats import LaterFormatError
from fedbus.bus.manual import is_checkout
from fedbus.bus.schemas.payload import OPERATOR
from fedbus.cli.shared.console import console
from fedbus.data.dataset import load_dataset
from fedbus.system.chromium import check_page, find_chromium
from fedbus.system.settings import SystemSettings

VERSION_S = 10
"""Seconds to wait until a program has printed its version."""
BROKER_S = 2.0
"""Seconds to wait for the broker of ``NATS_URL``."""


@dataclass(frozen=True)
class CheckResult:
    """The result of one check. ``fedbus doctor`` exits with 1 if something ``needed`` is missing."""

    name: str
    good: bool
    result: str
    advice: str = ""
    needed: bool = True


def doctor() -> None:
    """Check this machine for missing dependencies, and print how to install them."""
    findings = list(examine())
    for finding in findings:
        for line in lines_about(finding):
            # Do not wrap lines, so that paths and commands can be copied.
            console.print(line, soft_wrap=True, markup=True)
    if any(finding.needed and not finding.good for finding in findings):
        raise typer.Exit(1)
    console.print("Everything that fedbus demo needs is installed.")


def lines_about(finding: CheckResult) -> Iterator[str]:
    """Return a line with the result, and one with advice if the check failed, as rich markup."""
    if finding.good:
        mark = "ok"
        style = "green"
    elif finding.needed:
        mark = "missing"
        style = "red"
    else:
        mark = "note"
        style = "yellow"
    # Some programs print their name before their version, but the line already starts with the name.
    result = finding.result.removeprefix(finding.name).lstrip(": ")
    yield f"[{style}]{mark:<9}[/]{escape(f'{finding.name}: {result}')}"
    if not finding.good and finding.advice:
        yield escape(f"{'':9}{finding.advice}")


def examine() -> Iterator[CheckResult]:
    """Check this machine, and yield the result of each check."""
    yield CheckResult("Python", True, platform.python_version())
    yield _imported("onnxruntime.capi._pybind_state", "for native clients and evaluation", repair_command())
    yield from _several_builds()
    yield _checked("native engine", _engine)
    yield _checked("nats-server", _nats_server)
    if os.environ.get("NATS_URL"):
        yield asyncio.run(_broker())
    yield from asyncio.run(_accounts())
    dashboard = _checked("built dashboard", check_page)
    # An installed fedbus includes the dashboard, and cannot build it.
    if is_checkout():
        yield _node(needed=not dashboard.good)
    yield _checked("Chromium", lambda: _version_of(str(find_chromium())))
    yield dashboard
    yield _checked("default artifacts", lambda: load_manifest(DEFAULT_ARTIFACTS).name)
    yield _checked("sample images", lambda: str(len(load_dataset(DEFAULT_USERS_DATA).images)))
    yield _checked("test images", lambda: str(len(load_dataset(DEFAULT_HELD_OUT_DATA).images)))
    yield _imported("torch", "for building artifacts of other models", install_hint(for_hub=False), needed=False)
    ports = {"dashboard": GatewaySettings().port, "broker": SystemSettings().broker_port}
    # With 0, the system chooses a free port.
    yield from (_port(name, port) for name, port in ports.items() if port)
    yield from _proxies()


def _several_builds() -> Iterator[CheckResult]:
    """Yield a failed check if several packages of onnxruntime are installed, since they share one folder."""
    builds = sorted(f"{build.name} {build.version}" for build in installed_builds())
    if len(builds) > 1:
        result = f"{' and '.join(builds)} have overwritten each other's files"
        yield CheckResult("a single build of onnxruntime", False, result, repair_command())


def _nats_server() -> str:
    program = find_nats_server()
    version = _version_of(program)
    check_server_version(version, program)
    return version


async def _broker() -> CheckResult:
    """Check the version of the broker of ``NATS_URL``. One that cannot be reached is only a note."""
    name = "broker of NATS_URL"
    settings = BrokerDiscovery(OPERATOR).settings
    try:
        async with open_connection(settings, name="doctor", wait_s=BROKER_S, on_waiting=None) as link:
            if warning := check_server_version(link.server_version, link.settings.shown_address):
                return CheckResult(name, False, warning, UPGRADE_HINT, needed=False)
            return CheckResult(name, True, f"nats-server {link.server_version} at {link.settings.shown_address}")
    except FedbusError as error:
        return CheckResult(name, False, error.message, error.hint, needed=isinstance(error, ServerTooOldError))


async def _accounts() -> list[CheckResult]:
    """Check that no login can destroy data: at the running broker, or else in this folder's store of a cluster."""
    name = "accounts of the broker"
    advice = 'see "Accounts" in docs/operate/maintenance.md'
    shared = CheckResult(name, False, "all logins share one, so a hostile login can destroy data", advice, needed=False)
    settings = BrokerDiscovery(OPERATOR).settings
    try:
        if settings().user != OPERATOR:
            return []
        async with open_connection(settings, name="doctor", wait_s=BROKER_S, on_waiting=None) as link:
            account = await account_of(link)
            await check_topology(link.js, address=link.settings.shown_address)
    except (BrokerOutdatedError, LaterFormatError, NoStreamsError) as error:
        return [CheckResult(name, False, error.message, error.hint, needed=False)]
    except FedbusError:
        return [shared] if any(map(has_global_streams, DEFAULT_STORE.glob(f"nats-{MEMBER_PREFIX}*"))) else []
    return [shared if account == GLOBAL_ACCOUNT else CheckResult(name, True, "each login has its own")]


def _engine() -> str:
    """Return the engine that a native client would choose for the default model, and why."""
    choice = choose(offered=load_manifest(DEFAULT_ARTIFACTS).engines)
    return f"{choice.name}, {choice.reason}"


def _checked(name: str, check: Callable[[], str]) -> CheckResult:
    """Run a check, which returns its result or raises a ``FedbusError`` with advice."""
    try:
        return CheckResult(name, True, check())
    except FedbusError as error:
        return CheckResult(name, False, error.message, error.hint)


def _imported(module: str, purpose: str, advice: str, *, needed: bool = True) -> CheckResult:
    """Check that a module can be imported, and report the version of its package."""
    name = f"{module.split('.')[0]} ({purpose})"
    try:
        importlib.import_module(module)
    except ImportError as error:
        return CheckResult(name, False, str(error), advice, needed)
    return CheckResult(
        name, True, getattr(sys.modules[module.split(".")[0]], "__version__", "importable"), needed=needed
    )


def _node(*, needed: bool) -> CheckResult:
    advice = "Node 26 or later is needed only to build the dashboard: make setup installs it"
    node = shutil.which("node")
    if node is None:
        return CheckResult("Node", False, "no node on PATH", advice, needed)
    version = _version_of(node)
    return CheckResult("Node", can_build_page(version), version, advice, needed)


def can_build_page(version: str) -> bool:
    """Return whether this version of Node, such as ``v26.1.0``, fits ``engines`` in browser_client/package.json."""
    match = re.match(r"v(\d+)\.", version)
    return match is not None and int(match[1]) >= 26


def _proxies() -> Iterator[CheckResult]:
    """Report proxies that environment variables set, without their logins."""
    proxies = getproxies_environment()
    # The scheme "no" is the variable no_proxy, which lists exceptions.
    addresses = sorted({url.rpartition("@")[2] for scheme, url in proxies.items() if scheme != "no"})
    if addresses:
        advice = "fedbus does not use the proxy for addresses of this machine, such as 127.0.0.1"
        yield CheckResult("proxy in the environment", False, ", ".join(addresses), advice, needed=False)


def _version_of(program: str) -> str:
    try:
        finished = subprocess.run([program, "--version"], capture_output=True, text=True, timeout=VERSION_S, check=True)
    except (OSError, subprocess.SubprocessError) as error:
        raise FedbusError(f"{program} does not run: {error}", hint=f"install {program} again") from None
    lines = finished.stdout.strip().splitlines()
    return lines[-1] if lines else program


def _port(name: str, port: int) -> CheckResult:
    try:
        check_port_free("127.0.0.1", port, hint="")
    except FedbusError:
        advice = f"choose another port: fedbus up {'--port' if name == 'dashboard' else '--nats-port'} N"
        return CheckResult(f"port {port} ({name})", False, "in use", advice, needed=False)
    return CheckResult(f"port {port} ({name})", True, "free")
