"""Follow the manual on a nats-server of one's own, with a second client and behind real proxies."""

from __future__ import annotations

import contextlib
import json
import os
import re
import shutil
import ssl
import sys
from pathlib import Path

import httpx2
import pytest

from fedbus.bus.broker.cluster import free_ports
from tests.commands.conftest import ROOT, Shell
from tests.conftest import wait_for

PAGES = "".join((ROOT / page).read_text() for page in ("docs/operate/deployment.md", "docs/operate/scale_out.md"))
PATH = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
SHOP = "https://shop.example"
NGINX = """daemon off; master_process off; pid nginx.pid; events {{}}
http {{
access_log off; client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .; uwsgi_temp_path .; scgi_temp_path .;
{block}
}}"""
PROXIES = {
    "nginx": ("nginx", NGINX, "-p . -e stderr -c proxy.yaml"),
    "caddy": (
        "caddyfile",
        "{{\nadmin off\nauto_https off\ndefault_bind 127.0.0.1\n}}\n{block}",
        "run --adapter caddyfile --config proxy.yaml",
    ),
    "traefik": (
        "yaml",
        "{block}",
        "--entryPoints.websecure.address=127.0.0.1:{port} --providers.file.filename=proxy.yaml "
        "--global.checkNewVersion=false",
    ),
}
"""For each program: the language of its block on the page, the file around the block, and its arguments."""
pytestmark = [pytest.mark.large, pytest.mark.timeout(600), pytest.mark.usefixtures("programs_with_fedbus")]


def blocks_of(heading: str, language: str = "sh") -> str:
    section = PAGES.partition(f"\n## {heading}\n")[2].partition("\n##")[0]
    return "".join(re.findall(rf"^```{language}\n(.*?)^```$", section, re.MULTILINE | re.DOTALL))


async def test_the_page_leads_to_a_finished_run_and_a_second_client(shell: Shell) -> None:
    broker, gateway = map(str, free_ports(2))
    script = blocks_of("Your own NATS server").replace("4222", broker).replace("8700", gateway)
    script = f'set -e\n{script}echo "followed with $TOKEN"; wait'
    reader = await shell.start_program("sh", "-c", script, PATH=PATH, FEDBUS_GATEWAY_PORT=gateway)
    await reader.says("followed with", within_s=400)
    assert "10 accepted updates" in reader.said
    assert "No problems found." in reader.said
    token = re.findall(r"followed with (\S+)", reader.said)[0]
    script = f"mkdir second; cd second; exec {blocks_of('Add a second machine')}"
    second = await shell.start_program(
        "sh", "-c", script, PATH=PATH, GATEWAY=f"http://127.0.0.1:{gateway}", TOKEN=token
    )
    await second.says("connected to")


async def start_gateway(shell: Shell) -> tuple[str, str]:
    """Start fedbus, and return the gateway's port and an administrator's token."""
    up = await shell.start("up", "--nats-port", "0", "--port", "0", FEDBUS_GATEWAY_ORIGINS=SHOP)
    await up.says("Stop with Ctrl-C", within_s=120)
    return re.findall(r"http://127.0.0.1:(\d+)/\S*token=(\S+)", up.said)[0]


async def start_proxy(shell: Shell, name: str, block: str, port: int) -> None:
    if shutil.which(name) is None:
        pytest.skip(f"{name} is not installed")
    _, file, arguments = PROXIES[name]
    (shell.folder / "proxy.yaml").write_text(file.format(block=block))
    home = dict.fromkeys(("XDG_DATA_HOME", "XDG_CONFIG_HOME"), str(shell.folder))
    await shell.start_program(name, *arguments.format(port=port).split(), **home)


@pytest.mark.parametrize("name", PROXIES)
@pytest.mark.in_ci("caddy")
async def test_a_proxy_of_the_page_forwards_a_round_its_events_and_an_upload(shell: Shell, name: str) -> None:
    gateway, token = await start_gateway(shell)
    request = "req -x509 -newkey rsa:2048 -nodes -keyout key.pem -out cert.pem -subj /CN=localhost -addext"
    made = await shell.start_program("openssl", *request.split(), "subjectAltName=DNS:localhost")
    assert await made.ended() == 0
    (port,) = free_ports(1)
    block = blocks_of("Behind a proxy", PROXIES[name][0]).replace("listen 443", "listen 127.0.0.1:443")
    block = re.sub(r"\b(443|8700)\b", lambda usual: gateway if usual[0] == "8700" else str(port), block)
    block = block.replace("fedbus.example.org", "localhost").replace("/etc/fedbus", str(shell.folder))
    await start_proxy(shell, name, block, port)
    url, authority = f"https://localhost:{port}", str(shell.folder / "cert.pem")
    client = await shell.start(
        "client", "--native", "1", "--gateway", url, "--token", token, FEDBUS_GATEWAY_CA=authority
    )
    await client.says("connected to")
    tls, login = ssl.create_default_context(cafile=authority), {"Authorization": f"Bearer {token}"}
    async with httpx2.AsyncClient(base_url=url, verify=tls, headers=login, timeout=90, trust_env=False) as http:
        await shell.run(
            "run", "start", "--name", "shop", "--users", "2", "--examples", "2", "--rounds", "1", "--start-round"
        )
        async with (
            http.stream("GET", "/runs/shop/events") as feed,
            contextlib.aclosing(feed.aiter_lines()) as lines,
        ):
            while "run.finished" not in (line := await anext(lines)):
                pass
        assert "completed" in line
        size = 3_000_000
        upload = (await http.post("/data", json={"name": "big", "files": 1, "size": size})).json()["id"]
        body = json.dumps({"path": "big.txt", "offset": 0, "size": size}).encode() + b"\n" + b"a" * size
        sent = await http.post(
            f"/data/{upload}/files", content=body, headers={"Content-Type": "application/octet-stream"}
        )
        assert sent.is_success, sent.text
        asked = await http.options("/runs", headers={"Origin": SHOP, "Access-Control-Request-Method": "GET"})
        assert (asked.status_code, asked.headers["access-control-allow-origin"]) == (200, SHOP)
        assert (await http.get("/client.json", headers={"Origin": url})).json()["origin_allowed"]


async def test_a_client_ends_behind_a_proxy_that_drops_upgrades(shell: Shell) -> None:
    gateway, token = await start_gateway(shell)
    (port,) = free_ports(1)
    block = f"server {{ listen 127.0.0.1:{port}; location / {{ proxy_pass http://127.0.0.1:{gateway}; }} }}"
    await start_proxy(shell, "nginx", block, port)
    client = await shell.start("client", "--native", "1", "--gateway", f"http://127.0.0.1:{port}", "--token", token)
    await wait_for(lambda: client.process.returncode is not None, within_s=60)
    assert client.process.returncode == 1
    assert "the proxy does not forward WebSocket upgrades" in client.said
