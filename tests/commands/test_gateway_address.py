"""``dashboard`` and ``env`` print the address of the gateway that serves this folder's broker."""

import re

from fedbus.bus.broker.server import embedded_server
from tests.commands.conftest import Shell
from tests.commands.test_any_order import broker_of


async def start_gateway(shell: Shell, **variables: str) -> str:
    gateway = await shell.start("agent", "gateway", FEDBUS_GATEWAY_PORT="0", **variables)
    await gateway.says("listening on")
    (address,) = re.findall(r"listening on (\S+)", gateway.said)
    return str(address)


async def test_the_first_gateway_of_the_folders_broker_is_found_despite_nats_url(shell: Shell) -> None:
    await (await shell.start("broker", "--nats-port", "0")).says("NATS on")
    async with embedded_server(shell.folder / "other") as other:
        await start_gateway(shell, NATS_URL=other.url, NATS_TOKEN=other.token)
    first = await start_gateway(shell, NATS_URL=broker_of(shell).replace("127.0.0.1", "localhost"))
    await start_gateway(shell, NATS_URL=broker_of(shell))
    assert f"FEDBUS_GATEWAY_URL={first}\n" in await shell.run("env")
    assert f"{first}/#/?token=" in await shell.run("dashboard")
