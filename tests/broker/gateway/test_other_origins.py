"""What pages of other origins may read from the gateway, and how they get the package ``fedbus-client``."""

from __future__ import annotations

import asyncio
import gzip
import io
import json
import shutil
import tarfile
from pathlib import Path
from unittest.mock import patch

import httpx2
import pytest
from websockets.exceptions import InvalidStatus

from fedbus.agents.core.client_protocol.messages import Hello
from fedbus.agents.core.schemas.protocol_version import PROTOCOL_VERSION
from fedbus.agents.gateway.routes.client_package import ClientPackage
from fedbus.agents.gateway.routes.client_paths import ClientInfo
from fedbus.agents.runtime.bundled_files import PACKAGES
from fedbus.bus.client import Bus
from tests.broker.gateway.conftest import granted, reading, serving, talking
from tests.conftest import wait_for
from tests.support.builders import config

SHOP = "https://shop.example"
DEFENDED = config().model_copy(update={"clip_to_median": 1.5})
FROM_SHOP = {"Origin": SHOP}
FROM_ELSEWHERE = {"Origin": "https://elsewhere.example"}
ALLOW = "access-control-allow-origin"
ASKING = {"Access-Control-Request-Method": "GET", "Access-Control-Request-Headers": "authorization,range"}
MISSING = "/objects/" + "0" * 64


def build_in(folder: Path) -> None:
    """Write a dashboard with the package's real manifest, in which each other file contains its name."""
    (folder / "package" / "types" / "package").mkdir(parents=True)
    manifest = Path(shutil.copy(PACKAGES / "browser_client" / "package" / "package.json", folder / "package"))
    for name in ["index.html", "package/types/package/client.d.ts", *json.loads(manifest.read_text())["files"]]:
        if name != "types":
            (folder / name).write_text(name)
    (folder / "client.js.gz").write_bytes(gzip.compress(b"client.js"))


async def test_a_listed_origin_can_do_what_a_client_does_and_no_more(bus: Bus, tmp_path: Path) -> None:
    token, watcher, admin = [await granted(bus, role) for role in ("train", "watch", "admin")]
    async with (
        serving(bus, tmp_path, DEFENDED, origins="HTTPS://Shop.example:443/cart?item=1", max_failures=1) as gateway,
        reading(gateway, token) as http,
    ):
        model = f"/objects/{gateway.started.base_model.sha256}"
        async with talking(gateway, token=token, origin=SHOP):
            pass
        for path in (model, "/me", "/runs", "/runs/shop/schema", "/runs/shop/standardisation", "/runs/shop/events"):
            asked = await http.options(
                path, headers=FROM_SHOP | ASKING | {"Access-Control-Request-Private-Network": "true"}
            )
            assert (asked.status_code, asked.headers[ALLOW]) == (200, SHOP)
            assert asked.headers["access-control-allow-private-network"] == "true"
            assert asked.headers["access-control-max-age"] == "7200"
            async with http.stream("GET", path, headers=FROM_SHOP) as answer:
                assert (answer.status_code, answer.headers[ALLOW]) == (200, SHOP)
                assert "access-control-allow-credentials" not in answer.headers

        part = await http.get(model, headers=FROM_SHOP | {"Range": "bytes=1-"})
        assert (part.status_code, "Content-Range" in part.headers["access-control-expose-headers"]) == (206, True)
        for headers in (FROM_SHOP, {}):
            answer = await http.head(model, headers=headers)
            assert "immutable" in answer.headers["cache-control"]
            assert set(answer.headers["vary"].split(", ")) == {"Authorization", "Origin"}

        as_admin = FROM_SHOP | {"Authorization": f"Bearer {admin}"}
        for path in ("/clients", "/runs/new", "/data", "/helpers/own/runs", "/metrics", "/"):
            assert ALLOW not in (await http.get(path, headers=as_admin)).headers
            asked = await http.options(path, headers=FROM_SHOP | ASKING)
            assert (asked.status_code, ALLOW in asked.headers) == (403, False)
        assert ALLOW not in (await http.post("/runs", headers=as_admin, json={})).headers
        asked = await http.options("/runs", headers=FROM_SHOP | {"Access-Control-Request-Method": "POST"})
        assert (asked.status_code, ALLOW in asked.headers) == (405, False)

        errors = [
            (MISSING, token, 404),
            ("/ws", token, 426),
            ("/runs/shop/model", watcher, 403),
            ("/me", "x", 401),
            ("/me", "x", 429),
        ]
        for path, used, status in errors:
            answer = await http.get(path, headers=FROM_SHOP | {"Authorization": f"Bearer {used}"})
            assert (answer.status_code, answer.headers[ALLOW]) == (status, SHOP)

        asked = await http.options(model, headers=FROM_ELSEWHERE | ASKING)
        assert (asked.status_code, "FEDBUS_GATEWAY_ORIGINS" in asked.text) == (403, True)
        answer = await http.get(model, headers=FROM_ELSEWHERE)
        assert (ALLOW in answer.headers, answer.headers["cache-control"]) == (False, "no-store")


async def test_a_star_allows_every_origin_only_while_clients_need_a_token(
    bus: Bus, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    async with serving(bus, tmp_path, DEFENDED, origins="*") as gateway, reading(gateway) as http:

        async def is_allowed() -> bool:
            return ClientInfo(**(await http.get("/client.json", headers=FROM_SHOP)).json()).origin_allowed

        assert not await is_allowed()
        assert ALLOW not in (await http.get("/runs", headers=FROM_SHOP)).headers
        with pytest.raises(InvalidStatus, match="403"):
            async with talking(gateway, origin=SHOP):
                pass
        assert caplog.text.count(f"{SHOP}: FEDBUS_GATEWAY_ORIGINS=* has no effect while clients need no token") == 1
        foreign = await http.options("/runs", headers=FROM_SHOP | ASKING | {"Host": "shop.example"})
        assert foreign.status_code == 421

        token = await granted(bus, "train")
        await wait_for(is_allowed)
        assert (await http.options("/runs", headers=FROM_SHOP | ASKING)).headers[ALLOW] == SHOP
        async with talking(gateway, token=token, origin=SHOP):
            pass
        unbuilt = await http.get("/fedbus-client.tgz", follow_redirects=True)
        assert (unbuilt.status_code, "[client_not_built]" in unbuilt.text) == (503, True)


async def test_every_page_can_load_the_package_without_a_token(bus: Bus, tmp_path: Path) -> None:
    build_in(tmp_path)
    async with (
        serving(bus, tmp_path, join_token="secret") as gateway,
        httpx2.AsyncClient(base_url=gateway.url, headers=FROM_ELSEWHERE) as http,
    ):
        about, script = await http.get("/client.json"), await http.get("/client.js")
        info = ClientInfo(**about.json())
        assert (info.protocols, set(info.hello), info.origin_allowed) == (
            (PROTOCOL_VERSION,),
            set(Hello.model_fields),
            False,
        )
        assert about.headers["cache-control"] == "no-store"
        assert (await http.get("/client.json", headers={"Origin": gateway.url})).json()["origin_allowed"]
        assert (script.text, script.headers["content-encoding"]) == ("client.js", "gzip")
        known = await http.get("/client.js", headers={"If-None-Match": script.headers["etag"]})
        assert known.status_code == 304

        with patch.object(ClientPackage, "tarball", autospec=True, side_effect=ClientPackage.tarball) as packing:
            first, second = await asyncio.gather(
                http.get("/fedbus-client.tgz", follow_redirects=True), http.get(f"/{info.package}")
            )
        assert (packing.call_count, first.url, first.content) == (1, second.url, second.content)
        for answer in (about, script, known, first, await http.get("/ort-wasm-simd-threaded.wasm")):
            assert (answer.headers[ALLOW], answer.headers["cross-origin-resource-policy"]) == ("*", "cross-origin")
        own = (await http.get("/index.html")).headers
        assert (ALLOW in own, own["cross-origin-resource-policy"]) == (False, "same-origin")
        other = await http.get("/fedbus-client-0.1.0.tgz")
        assert (other.status_code, info.package in other.text) == (404, True)

    with tarfile.open(fileobj=io.BytesIO(first.content)) as archive:
        assert {"package/client.js", "package/types/package/client.d.ts"} < set(archive.getnames())
        assert "package/index.html" not in archive.getnames()
        manifest = json.load(archive.extractfile("package/package.json") or io.BytesIO())
    assert info.package == f"{manifest['name']}-{manifest['version']}.tgz"
    build_in(tmp_path / "later")
    (tmp_path / "later" / "client.js").chmod(0o700)
    assert ClientPackage(tmp_path / "later").tarball() == first.content
