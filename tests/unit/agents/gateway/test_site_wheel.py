"""The gateway serves a reproducible wheel for sites, and an invitation names exactly that one."""

from __future__ import annotations

import hashlib
import io
import shlex
import zipfile
from pathlib import Path

import httpx2
import pytest
from packaging.metadata import Metadata
from packaging.requirements import Requirement
from starlette.applications import Starlette
from starlette.responses import JSONResponse

from fedbus.agents.core.client_protocol.site_wheel_info import SiteWheelInfo
from fedbus.agents.gateway import site_wheel
from fedbus.agents.gateway.routes.site_wheel_paths import SiteWheelPaths
from fedbus.agents.gateway.site_wheel import OfferedWheel, pack_site_wheel
from fedbus.cli.sites import invitation
from fedbus.coordinator.invitations import install_line


async def test_the_gateway_serves_the_wheel_that_it_names_and_no_other_version() -> None:
    transport = httpx2.ASGITransport(Starlette(routes=SiteWheelPaths(OfferedWheel()).routes()))
    async with httpx2.AsyncClient(transport=transport, base_url="http://gateway") as http:
        info = (await http.get("/fedbus-site.json")).json()
        wheel = await http.get(info["file"])
        earlier = await http.get("/fedbus_site-0.9-py3-none-any.whl")
    assert hashlib.sha256(wheel.content).hexdigest() == info["sha256"] == pack_site_wheel().sha256
    assert earlier.status_code == 404
    assert "new invitation" in earlier.text


def test_the_wheel_has_valid_metadata_a_licence_the_services_and_the_manual() -> None:
    wheel = pack_site_wheel()
    root = zipfile.Path(io.BytesIO(wheel.content))
    info = root / f"fedbus_site-{wheel.version}.dist-info"
    metadata = Metadata.from_email((info / "METADATA").read_bytes())
    assert {"tables", "photos", "texts"} <= set(metadata.provides_extra)
    assert Requirement("numpy>=2.3.2") in metadata.requires_dist
    (openvino,) = (requirement for requirement in metadata.requires_dist if requirement.name == "openvino")
    on_x86 = {"extra": "photos", "platform_machine": "x86_64"}
    assert [openvino.marker.evaluate(on_x86 | {"sys_platform": name}) for name in ("linux", "win32")] == [True, False]
    assert b"MIT" in (info / "licenses/LICENSE").read_bytes()
    assert (root / "fedbus/services/fedbus-site.service").exists()
    assert (root / "fedbus/statistics/paper/style.css").exists()
    assert {"NOTICE", "word_lists.json.gz"} < {file.name for file in (root / "fedbus/data/sites/personal").iterdir()}
    assert (root / "fedbus/manual/docs/sites/join.md").exists()


def test_data_in_a_checkout_stay_private_and_changed_code_gets_another_version(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    package = tmp_path / "fedbus"
    for name in ("__init__.py", "data/__init__.py", "data/patients.csv", "data/mine/load.py", "../LICENSE"):
        (package / name).parent.mkdir(parents=True, exist_ok=True)
        (package / name).touch()
    monkeypatch.setattr(site_wheel, "package_files", lambda _: package)
    wheel = pack_site_wheel()
    names = zipfile.ZipFile(io.BytesIO(wheel.content)).namelist()
    assert [name for name in names if name.startswith("fedbus/data")] == ["fedbus/data/__init__.py"]
    (package / "__init__.py").write_text("changed = True")
    assert pack_site_wheel().version != wheel.version


@pytest.mark.parametrize(
    ("status", "file", "is_taken"),
    [(200, "fedbus_site-1.7.0-py3-none-any.whl", True), (200, "$(reboot).whl", False), (404, "a.whl", False)],
)
async def test_an_invitation_names_the_wheel_of_the_gateway_or_warns(
    status: int, file: str, is_taken: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys
) -> None:
    gateway = httpx2.ASGITransport(JSONResponse({"file": file, "sha256": "a" * 64, "later": 1}, status))
    monkeypatch.setattr(invitation, "http_client", lambda at: httpx2.AsyncClient(transport=gateway, base_url=at.url))
    monkeypatch.setenv("FEDBUS_GATEWAY_URL", "https://fl.example")
    monkeypatch.chdir(tmp_path)
    text = await invitation.install_instructions("https://fl.example")
    expected = file if is_taken else pack_site_wheel().name
    assert f"https://fl.example/{expected}#sha256=" in text
    # Without a version, Windows takes its newest Python, which fedbus may refuse.
    assert "py -m venv" not in text
    assert ("No gateway has confirmed" in capsys.readouterr().err) != is_taken


def test_an_address_stays_text_in_the_command() -> None:
    line = install_line('https://fl.example/a "$b`', SiteWheelInfo(file="a.whl", sha256="a" * 64))
    assert Requirement(shlex.split(line)[-1]).url.startswith("https://fl.example/a%20%22%24b%60/a.whl")
