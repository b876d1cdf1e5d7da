"""``fedbus streams``, as compose.yaml and Kubernetes run it, and the check of the server's version."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest

from fedbus.agents.gateway.driver.run_documents import RunDocuments
from fedbus.agents.gateway.settings import GatewaySettings
from fedbus.agents.gateway.transport.access import Access
from fedbus.bus.broker.cluster import free_ports
from fedbus.bus.broker.server import embedded_server, find_nats_server
from fedbus.bus.broker.server_version import check_server_version
from fedbus.bus.client import Bus
from fedbus.bus.errors import ServerTooOldError
from fedbus.system import AGENTS
from fedbus.system.own_server import write_logins
from tests.commands.conftest import ROOT, Shell
from tests.commands.test_balancer import start_brokers
from tests.unit.docs.test_compose import SERVICES
from tests.unit.docs.test_kubernetes import PODS, SETTINGS


def login(logins: Path, name: str) -> dict[str, str]:
    return dict(line.split("=", 1) for line in (logins / name).read_text().splitlines())


async def start_broker(shell: Shell) -> str:
    """Start an empty server with docker/nats.conf and the logins in the shell's folder, and return its address."""
    (port,) = free_ports(1)
    config = (ROOT / "docker" / "nats.conf").read_text().replace("port: 4222", f"listen: 127.0.0.1:{port}")
    (shell.folder / "nats.conf").write_text(config.replace(":8222", ":-1").replace('"/data"', '"data"'))
    await (await shell.start_program(find_nats_server(), "-c", "nats.conf")).says("Server is ready")
    return f"nats://127.0.0.1:{port}"


async def test_the_commands_of_compose_start_all_agents_on_an_empty_server(shell: Shell) -> None:
    write_logins(shell.folder)
    common = {"NATS_URL": await start_broker(shell), "FEDBUS_GATEWAY_PORT": "0"}
    logins = {name: login(shell.folder, Path(SERVICES[name]["env_file"]).name) for name in ("streams", *AGENTS)}
    assert SERVICES["streams"]["entrypoint"] == ["fedbus"]
    command = SERVICES["streams"]["command"]
    assert "need a cluster" in await shell.run(*command, "--replicas", "3", code=1, **common, **logins["streams"])
    assert "each on 1 server" in await shell.run(*command, **common, **logins["streams"])
    agents = [await shell.start_module(*SERVICES[name]["command"], **common, **logins[name]) for name in AGENTS]
    for agent in agents:
        await agent.says("connected; ready")


async def test_a_gateway_for_the_network_asks_for_a_token(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    async with (
        embedded_server(tmp_path) as server,
        Bus.connect(server.settings, name="test", wait_s=10) as bus,
        Access(GatewaySettings(host="0.0.0.0"), RunDocuments(bus).scope_of).following(bus),
    ):
        assert "create a token with `fedbus token create --role train`" in caplog.text


@pytest.mark.large
@pytest.mark.timeout(300)
@pytest.mark.full
async def test_the_commands_of_kubernetes_start_all_agents_on_an_empty_cluster(shell: Shell) -> None:
    logins = shell.folder / "logins"
    here = {"NATS_URL": await start_brokers(shell, logins), "FEDBUS_METRICS_HOST": "127.0.0.1"}
    common = SETTINGS | here | {"FEDBUS_METRICS_PORT": "0", "FEDBUS_GATEWAY_PORT": "0"}
    running = {}
    for name in (*AGENTS, "streams"):
        (container,) = PODS[name]["containers"]
        role = container["envFrom"][1]["secretRef"]["name"].removeprefix("fedbus-")
        variables = common | login(logins, f"{role}.env")
        if "command" in container:
            program, *words = container["command"]
            running[name] = await shell.start_program(str(Path(sys.executable).with_name(program)), *words, **variables)
        else:
            running[name] = await shell.start_module(*container["args"], **variables)
    await running.pop("streams").says("each on 3 servers", within_s=120)
    for agent in running.values():
        await agent.says("connected; ready")


@pytest.mark.large
async def test_the_login_of_an_agent_is_refused(shell: Shell) -> None:
    write_logins(shell.folder)
    said = await shell.run("streams", code=1, NATS_URL=await start_broker(shell), **login(shell.folder, "gateway.env"))
    assert "load the operator's login" in said


@pytest.mark.parametrize("version", ["2.9.10", "nats-server: v2.9.25"])
def test_an_old_server_is_refused(version: str) -> None:
    with pytest.raises(ServerTooOldError, match=r"\d at here is too old, fedbus needs 2\.10"):
        check_server_version(version, "here")


@pytest.mark.parametrize("version", ["2.12.5", "2.14.0-RC.1", "3.0.0", ""])
def test_a_recent_server_is_accepted(version: str) -> None:
    assert check_server_version(version, "here") == ""


@pytest.mark.parametrize("version", ["2.10.26", "2.11.11", "2.12.4"])
def test_a_server_that_completes_runs_but_can_stall_gets_a_warning(version: str) -> None:
    assert f"nats-server {version} at here completes runs, but" in check_server_version(version, "here")
