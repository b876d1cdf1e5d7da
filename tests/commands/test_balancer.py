"""The cluster of compose.yaml without its containers: docker/'s files as real brokers and a real balancer take them."""

from __future__ import annotations

import contextlib
import re
import shutil
from functools import partial
from pathlib import Path

import httpx2
import pytest

from fedbus.bus.broker.cluster import ROUTE_PORT, free_ports
from fedbus.bus.broker.server import find_nats_server
from fedbus.system import AGENTS
from fedbus.system.own_server import write_logins
from tests.commands.conftest import ROOT, Running, Shell
from tests.conftest import wait_for

DOCKER = ROOT / "docker"
BROKERS = ("nats", "nats-2", "nats-3")
GATEWAYS = ("gateway", "gateway-2")
TOKEN = "a-token-for-this-test"


async def start_brokers(shell: Shell, logins: Path) -> str:
    """Start three nats-servers with docker/nats.conf, and return the address of all.

    A new cluster elects no leader until all its servers run, so each must be seen to have started.
    """
    write_logins(logins, cluster=BROKERS)
    ports = free_ports(2 * len(BROKERS))
    clients, routes = ports[::2], ports[1::2]
    for name, port, route in zip(BROKERS, clients, routes, strict=True):
        folder = shell.folder / name
        folder.mkdir()
        config = (DOCKER / "nats.conf").read_text().replace("4222", str(port)).replace(":8222", ":-1")
        (folder / "nats.conf").write_text(config.replace('"/data"', f'"{folder}"'))
        login = (logins / "authorization.conf").read_text().replace(f"0.0.0.0:{ROUTE_PORT}", f"127.0.0.1:{route}")
        for other, where in zip(BROKERS, routes, strict=True):
            login = login.replace(f"@{other}:{ROUTE_PORT}", f"@127.0.0.1:{where}")
        (folder / "authorization.conf").write_text(login)
        broker = await shell.start_program(find_nats_server(), "-c", str(folder / "nats.conf"), "--name", name)
        await broker.says("Server is ready")
    return ",".join(f"nats://127.0.0.1:{port}" for port in clients)


async def start_balancer(shell: Shell, gateways: dict[str, int]) -> str:
    """haproxy with docker/haproxy.cfg, and where it serves."""
    (port,) = free_ports(1)
    config = (DOCKER / "haproxy.cfg").read_text().replace("bind :8700", f"bind 127.0.0.1:{port}")
    for name, where in gateways.items():
        config = config.replace(f"{name}:8700", f"127.0.0.1:{where}")
    # All come from one address here, and would go to one gateway.
    config = config.replace("balance source", "balance leastconn").replace("hash-type consistent", "")
    (shell.folder / "haproxy.cfg").write_text(config)
    await shell.start_program("haproxy", "-db", "-f", str(shell.folder / "haproxy.cfg"))
    return f"http://127.0.0.1:{port}"


@pytest.mark.large
@pytest.mark.timeout(200)
@pytest.mark.skipif(shutil.which("haproxy") is None, reason="haproxy is not installed")
async def test_a_run_behind_the_balancer_completes_although_one_of_two_gateways_dies(shell: Shell) -> None:
    logins = shell.folder / "logins"
    common = {"NATS_URL": await start_brokers(shell, logins), "FEDBUS_REPLICAS": "3"}

    def login(role: str) -> dict[str, str]:
        return common | dict(line.split("=", 1) for line in (logins / f"{role}.env").read_text().splitlines())

    await shell.run("streams", **login("cli"))
    ports = dict(zip(GATEWAYS, free_ports(2), strict=True))
    running: dict[str, Running] = {}
    for name in (*AGENTS, "gateway-2"):
        role = name.removesuffix("-2")
        own = {
            "FEDBUS_GATEWAY_PORT": str(ports.get(name, 0)),
            "FEDBUS_GATEWAY_JOIN_TOKEN": TOKEN,
            "FEDBUS_GATEWAY_SPOOL_DIR": str(shell.folder / f"spool-{name}"),
        }
        running[name] = await shell.start_module(
            f"fedbus.agents.{role}", **login(role), **(own if role == "gateway" else {})
        )

    async with httpx2.AsyncClient(headers={"Authorization": f"Bearer {TOKEN}"}, timeout=10) as http:

        async def says(url: str, text: str) -> bool:
            with contextlib.suppress(httpx2.TransportError):
                answer = await http.get(url)
                return answer.status_code == 200 and text in answer.text
            return False

        for port in ports.values():
            await wait_for(partial(says, f"http://127.0.0.1:{port}/readyz", ""), within_s=60)
        # A balancer that starts earlier can still regard one gateway as down, and send both clients to the other.
        page = await start_balancer(shell, ports)
        await wait_for(partial(says, f"{page}/readyz", ""))
        told = {"FEDBUS_GATEWAY_URL": page, "FEDBUS_GATEWAY_JOIN_TOKEN": TOKEN}
        clients = [await shell.start("client", "--native", "1", **told) for _ in range(2)]
        for port in ports.values():
            await wait_for(partial(says, f"http://127.0.0.1:{port}/metrics", "fedbus_gateway_clients 1.0"))
    await shell.run(
        "run",
        "start",
        "--name",
        "shop",
        "--users",
        "8",
        "--examples",
        "4",
        "--rounds",
        "3",
        "--start-round",
        **login("cli"),
    )
    watching = await shell.start("watch", "shop", **login("cli"))
    await watching.says("round 1")
    running["gateway-2"].process.kill()
    assert await watching.ended(within_s=120) == 0, watching.said
    verified = await shell.run("verify", "shop", **login("cli"))
    assert re.search(r"\b24\b.*updates", verified), verified
    for one in clients:
        await one.stop()
