"""The version of the package ``fedbus-client``, its addresses, and what happens if one of its files is missing."""

from __future__ import annotations

from pathlib import Path

import httpx2
import pytest
from starlette.routing import Mount, Router

from fedbus.agents.gateway.routes.client_package import ClientNotBuiltError, ClientPackage, as_semver
from fedbus.agents.gateway.routes.client_paths import ClientPaths
from fedbus.agents.gateway.transport.cross_origin import OriginRule


@pytest.mark.parametrize(
    ("python", "npm"),
    [
        ("0.2.0", "0.2.0"),
        ("1.1.0.dev20270309120000+gca7a23350", "1.1.0-dev20270309120000-gca7a23350"),
        ("0.3", "0.3.0"),
        ("0.2.20261221+gca7a23350", "0.2.20261221-gca7a23350"),
        ("0.2.20261221+gca7a23350.d20261222", "0.2.20261221-gca7a23350-d20261222"),
        ("0.2.0+source.012345678", "0.2.0-source-012345678"),
    ],
)
def test_each_build_has_a_version_of_its_own_for_npm(python: str, npm: str) -> None:
    assert as_semver(python) == npm


def test_an_incomplete_package_is_not_packed(tmp_path: Path) -> None:
    (tmp_path / "package").mkdir()
    (tmp_path / "package" / "package.json").write_text('{"files": ["client.js"]}')
    with pytest.raises(ClientNotBuiltError, match=r"client\.js is missing"):
        ClientPackage(tmp_path).tarball()


@pytest.mark.parametrize("prefix", ["", "/tools/fedbus"])
async def test_the_address_without_a_version_leads_to_the_tarball_also_below_a_prefix(
    tmp_path: Path, prefix: str
) -> None:
    (tmp_path / "package").mkdir()
    (tmp_path / "package" / "package.json").write_text('{"files": []}')
    package = ClientPackage(tmp_path)
    routes = ClientPaths(package, OriginRule((), is_open=lambda: True)).routes()
    transport = httpx2.ASGITransport(Router([Mount(prefix, routes=routes)]))
    async with httpx2.AsyncClient(base_url=f"http://gateway{prefix}", transport=transport) as http:
        found = await http.get("fedbus-client.tgz", follow_redirects=True)
        other_version = await http.get("fedbus-client-0.0.1.tgz")
    assert (found.url.path, found.content) == (f"{prefix}/{package.tarball_name}", package.tarball())
    # A permanent redirect would outlast an upgrade.
    assert ([step.status_code for step in found.history], other_version.status_code) == ([302], 404)
