"""Dashboard, ``watch``, ``run show`` and Python name a process that is killed or frozen, until it is back."""

from __future__ import annotations

import asyncio
import contextlib
import signal
from collections.abc import AsyncIterator
from dataclasses import dataclass, field
from pathlib import Path

import psutil
import pytest
from playwright.async_api import Browser, Page, expect

import fedbus
from fedbus.bus.broker.cluster import free_ports
from fedbus.bus.process.tasks import gather_or_cancel
from fedbus.system import AGENTS
from tests.commands.conftest import Running, Shell
from tests.conftest import wait_for

pytestmark = [pytest.mark.large, pytest.mark.timeout(300), pytest.mark.asyncio(loop_scope="session")]
DEADLINE_S = 40.0
"""The promise is 15 seconds. The margin is for a loaded machine, and for the start of processes."""
WAITS = {"client": "waiting for a device", "helper": "waiting for a helper"}


@dataclass
class Server:
    """Processes that were started one by one, so that nothing restarts them."""

    shell: Shell
    broker_port: int
    running: dict[str, Running] = field(default_factory=dict)

    async def start(self, name: str) -> None:
        words = command_of(name).split()[1:]
        if name == "broker":
            words += ["--nats-port", str(self.broker_port)]
        self.running[name] = await self.shell.start(*words)

    @contextlib.asynccontextmanager
    async def outage(self, name: str, cause: signal.Signals) -> AsyncIterator[None]:
        """Kill or freeze a process with its children, and bring it back after the block."""
        parent = psutil.Process(self.running[name].process.pid)
        processes = [*parent.children(recursive=True), parent]
        send(cause, processes)
        try:
            yield
        finally:
            send(signal.SIGCONT, processes)
        if cause == signal.SIGKILL:
            await self.start(name)


def send(number: signal.Signals, processes: list[psutil.Process]) -> None:
    for process in processes:
        with contextlib.suppress(psutil.NoSuchProcess):
            process.send_signal(number)


def command_of(name: str) -> str:
    others = {"broker": "fedbus broker", "client": "fedbus client --native 1", "helper": "fedbus helper --name own"}
    return others.get(name, f"fedbus agent {name}")


def in_list(name: str) -> str:
    return WAITS.get(name, command_of(name))


@dataclass
class Views:
    """All views of one run."""

    shell: Shell
    run: fedbus.Run
    watch: Running
    run_page: Page
    list_page: Page

    async def name(self, victim: str, *, times: int = 1) -> None:
        """Wait until all views have the command that brings the victim back."""
        command = command_of(victim)
        await gather_or_cancel(
            [
                self._python_names(command, expected=True),
                self._show_names(victim),
                wait_for(lambda: self.watch.said.count(command) >= times, within_s=DEADLINE_S),
                expect(self.run_page.locator("#run-status")).to_contain_text(command, timeout=1000 * DEADLINE_S),
                expect(self.list_page.locator("main")).to_contain_text(in_list(victim), timeout=1000 * DEADLINE_S),
            ]
        )
        assert {obstacle.command for obstacle in await self.run.obstacles() if obstacle.is_fault} <= {command}
        await expect(self.run_page.locator("#run-status")).not_to_have_attribute("data-state", "working")
        await expect(self.run_page.locator("main")).not_to_contain_text("to go")

    async def forget(self, victim: str, *, times: int = 1) -> None:
        """Wait until no view names the victim any more."""
        command = command_of(victim)
        await self._python_names(command, expected=False)
        await expect(self.run_page.locator("#run-status")).not_to_contain_text(command, timeout=1000 * DEADLINE_S)
        await expect(self.list_page.locator("main")).not_to_contain_text(in_list(victim), timeout=1000 * DEADLINE_S)
        if victim not in WAITS:
            await wait_for(lambda: self.watch.said.count("no longer held up") >= times, within_s=DEADLINE_S)

    async def _python_names(self, command: str, *, expected: bool) -> None:
        async with asyncio.timeout(DEADLINE_S):
            while any(obstacle.command == command for obstacle in await self.run.obstacles()) != expected:  # noqa: ASYNC110
                await asyncio.sleep(0.2)

    async def _show_names(self, victim: str) -> None:
        if victim == "broker":
            assert "broker_unavailable" in await self.shell.run("run", "show", self.run.name, code=1)
            return
        async with asyncio.timeout(DEADLINE_S):
            shown = ""
            while command_of(victim) not in shown:
                shown = await self.shell.run("run", "show", self.run.name, COLUMNS="300")


@contextlib.asynccontextmanager
async def started_server(folder: Path, page: Path) -> AsyncIterator[Server]:
    broker_port, gateway_port = free_ports(2)
    server = Server(Shell(folder), broker_port)
    server.shell.environment |= {
        "FEDBUS_GATEWAY_PORT": str(gateway_port),
        "FEDBUS_GATEWAY_URL": f"http://127.0.0.1:{gateway_port}",
        "FEDBUS_GATEWAY_STATIC_DIR": str(page),
    }
    try:
        await server.start("broker")
        await server.running["broker"].says("NATS on")
        for role in AGENTS:
            await server.start(role)
        await server.running["gateway"].says("listening on")
        with contextlib.chdir(folder):
            yield server
    finally:
        await server.shell.close()


@contextlib.asynccontextmanager
async def viewed_run(server: Server, chromium: Browser, name: str = "shop", *options: str) -> AsyncIterator[Views]:
    async with fedbus.connect() as session, await chromium.new_context() as context:
        size = ("--users", "20", "--examples", "4", "--rounds", "500")
        await server.shell.run("run", "start", "--name", name, *size, *options)
        run = await session.get_run(name)
        await run.start_round()
        watch = await server.shell.start("watch", name)
        gateway = server.shell.environment["FEDBUS_GATEWAY_URL"]
        token = session.dashboard.rpartition("token=")[2]
        pages = [await context.new_page(), await context.new_page()]
        for page, route in zip(pages, (f"runs/{name}", ""), strict=True):
            await page.goto(f"{gateway}/#/{route}?token={token}")
            await expect(page.locator("main")).to_contain_text(name)
        await watch.says(f"run {name}:")
        yield Views(server.shell, run, watch, *pages)


@pytest.mark.parametrize("victim", ["aggregator", "dispatcher", "evaluator", "gateway", "broker"])
@pytest.mark.full
async def test_each_outage_is_named_until_it_ends(
    victim: str, tmp_path: Path, client_page: Path, chromium: Browser
) -> None:
    async with started_server(tmp_path, client_page) as server, viewed_run(server, chromium) as views:
        for number, cause in enumerate((signal.SIGKILL, signal.SIGSTOP), start=1):
            async with server.outage(victim, cause):
                await views.name(victim, times=number)
            await views.forget(victim, times=number)
        blamed = {role for role in AGENTS if f"the {role} is not running" in views.watch.said}
        assert blamed <= {victim}


@pytest.mark.full
async def test_the_labeller_is_named_while_a_run_lacks_labels(
    tmp_path: Path, client_page: Path, chromium: Browser
) -> None:
    async with started_server(tmp_path, client_page) as server:
        for cause in (signal.SIGKILL, signal.SIGSTOP):
            async with contextlib.AsyncExitStack() as stack:
                async with server.outage("labeller", cause):
                    views = await stack.enter_async_context(viewed_run(server, chromium, cause.name.lower()))
                    await views.name("labeller")
                await views.forget("labeller")


@pytest.mark.full
async def test_the_last_client_is_named_whenever_it_is_gone(
    tmp_path: Path, client_page: Path, chromium: Browser
) -> None:
    async with started_server(tmp_path, client_page) as server, viewed_run(server, chromium) as views:
        await server.start("client")
        await server.running["client"].says("connected to")
        await wait_for(lambda: views.run.view.clients, within_s=DEADLINE_S)
        for number, cause in enumerate((signal.SIGSTOP, signal.SIGKILL), start=1):
            await views.forget("client")
            async with server.outage("client", cause):
                await views.name("client", times=number)
        assert "no connected client answers" in views.watch.said


@pytest.mark.full
async def test_an_outage_during_training_replaces_the_estimate(
    tmp_path: Path, client_page: Path, chromium: Browser
) -> None:
    async with started_server(tmp_path, client_page) as server:
        await server.start("helper")
        await server.start("client")
        async with viewed_run(server, chromium, "shop", "--protect", "--force") as views:
            for victim in ("aggregator", "helper"):
                await expect(views.run_page.locator("#run-status")).to_contain_text("to go", timeout=1000 * DEADLINE_S)
                async with server.outage(victim, signal.SIGKILL):
                    await views.name(victim)
                await views.forget(victim)
