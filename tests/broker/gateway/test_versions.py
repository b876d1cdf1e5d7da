"""The gateway refuses programs of another version once, with the remedy, and before it takes any of their data.

The requests are the first ones that the released commits send.
"""

from __future__ import annotations

import json
import re
from pathlib import Path

import pytest
from websockets.asyncio.client import connect

from fedbus.agents.client.handshake import GatewayRefusedError, check_reachable
from fedbus.agents.core.client_protocol.messages import ErrorMessage
from fedbus.agents.core.schemas.protocol_version import PROTOCOL_VERSION
from fedbus.agents.gateway import versions
from fedbus.agents.helper.gateway import connected
from fedbus.agents.runtime.address import Address
from fedbus.agents.runtime.gateway_connection import SHOWN_CHARACTERS, OtherVersionError
from fedbus.bus.client import Bus
from fedbus.bus.schemas.tokens import new_token
from fedbus.coordinator.site_lookup import site_states
from fedbus.runs.gateway_bus import GatewayBus
from tests.broker.gateway.conftest import Gateway, Talk, granted, reading, serving
from tests.conftest import wait_for

PROCESS = {"Fedbus-Process": "5f" * 16}
HELLO_OF_B24D00CE7 = {
    **{"type": "hello", "protocol": 1, "client": "laptop", "engine": "onnxruntime native", "resume": [], "speed": 24.5},
    **dict.fromkeys(("several", "objects", "methods", "protection", "class_sums", "weights"), True),
}
HELLO_OF_6A2EE15 = {"type": "hello", "protocol": 1, "client": "laptop", "engine": "synthetic native", "resume": []}
LATER_HELLO = {"type": "hello", "protocol": PROTOCOL_VERSION + 1, "client": "laptop", "engines": ["later"]}


async def token_of(bus: Bus, role: str, **name: str) -> str:
    token, record = new_token(role, **name)
    await bus.tokens.put(record)
    return token


async def refusal_of(gateway: Gateway, hello: dict[str, object]) -> str:
    async with connect(gateway.socket_url) as socket:
        talk = Talk(socket)
        await talk.send(json.dumps(hello))
        error = await talk.receive_a(ErrorMessage)
        assert (error.code, await talk.closed_with()) == ("version", 1008)
        return error.message


async def test_a_released_site_gets_the_pip_line_and_its_operator_sees_that(
    bus: Bus, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    token = await token_of(bus, "site", site="bern")
    async with serving(bus, tmp_path) as gateway, reading(gateway, token) as http:
        responses = [
            await http.get("/site/runs"),  # 09d6d0dc
            await http.get("/site/runs?revision=2", headers=PROCESS),  # 9026a199, c3590a83f
            await http.get("/site/runs?revision=3", headers=PROCESS),  # b24d00ce7
            # A site that runs during the upgrade repeats the requests that it had begun.
            await http.get("/runs/shop/events?wait=0&since=0&revision=3", headers=PROCESS),
            await http.post("/site/summary?revision=3", json={"rows": 400}, headers=PROCESS),
        ]
        at_socket = await refusal_of(gateway, HELLO_OF_B24D00CE7 | {"token": token})
        assert {(each.status_code, each.text) for each in responses} == {(400, f"{at_socket} [version]\n")}
        assert at_socket.startswith("this site must upgrade fedbus. ")
        assert len(at_socket) < SHOWN_CHARACTERS - 60, "a long host name would be cut"
        (wheel,) = re.findall(r'`pip install "fedbus-site\[tables\] @ (\S+)"`', at_socket)
        assert (await http.get(wheel)).status_code == 200

        async def is_listed_as_refused() -> bool:
            return [site.state_in_words for site in await site_states(bus)] == ["refused: older version"]

        await wait_for(is_listed_as_refused)
        assert [site.budget_in_words for site in await site_states(bus)] == ["unknown"]
        assert (await http.get(f"/site/runs?protocol={PROTOCOL_VERSION}")).json()["summary"] is None
    assert caplog.messages.count("refused the site bern for its version: it must upgrade fedbus") == 1


async def test_a_released_helper_gets_the_only_refusal_after_which_it_stops(bus: Bus, tmp_path: Path) -> None:
    token = await token_of(bus, "help", helper="north")
    async with serving(bus, tmp_path) as gateway, reading(gateway, token) as http:
        response = await http.get("/helpers/north/runs?revision=3", headers=PROCESS | {"Host": "fl.example"})
    assert response.status_code == 403
    assert re.fullmatch(r'this helper must upgrade .*"fedbus-site @ https://fl\.example/.* \[role\]\n', response.text)


async def test_clients_are_told_who_must_upgrade(bus: Bus, tmp_path: Path) -> None:
    token = {"token": await granted(bus, "train")}
    async with serving(bus, tmp_path) as gateway:
        for hello in (HELLO_OF_B24D00CE7, HELLO_OF_6A2EE15):
            assert re.match(r"this client must upgrade .*`pip install \.`", await refusal_of(gateway, hello | token))
        assert (await refusal_of(gateway, LATER_HELLO | token)).endswith("the coordinator must upgrade")


async def test_a_released_command_is_refused_but_plain_http_needs_no_version(bus: Bus, tmp_path: Path) -> None:
    token = await token_of(bus, "research", researcher="ada")
    async with serving(bus, tmp_path) as gateway, reading(gateway, token) as http:
        of_command = await http.get("/research/runs?revision=3", headers=PROCESS)
        assert (await http.get("/research/runs")).json() == {"runs": []}
    assert of_command.status_code == 400
    assert of_command.text.startswith("this command must upgrade fedbus. Run `pip install .`")


@pytest.mark.parametrize(("step", "remedy"), [(1, "must upgrade fedbus"), (-1, "the coordinator must upgrade")])
async def test_the_programs_of_this_version_show_the_refusal_of_another_gateway(
    bus: Bus, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, step: int, remedy: str
) -> None:
    monkeypatch.setattr(versions, "PROTOCOL_VERSION", PROTOCOL_VERSION + step)
    of_helper = await token_of(bus, "help", helper="north")
    of_researcher = await token_of(bus, "research", researcher="ada")
    of_client = await granted(bus, "train")
    async with serving(bus, tmp_path) as gateway:
        with pytest.raises(OtherVersionError, match=f"this helper .*{remedy}"):
            async with connected(Address(gateway.url, of_helper), "north") as helper:
                await helper.runs(None)
        with pytest.raises(OtherVersionError, match=f"this command .*{remedy}"):
            async with GatewayBus.connect(Address(gateway.url, of_researcher)) as research:
                await research.site_states()
        with pytest.raises(GatewayRefusedError, match=f"this client .*{remedy}"):
            await check_reachable(Address(gateway.url, of_client))
