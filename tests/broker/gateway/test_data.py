"""Administrators upload data in the dashboard, the gateway prepares them, and a run trains on them."""

from __future__ import annotations

import asyncio
import io
import json
import os
import random
import shutil
import zipfile
from collections.abc import AsyncIterator
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import httpx2
import numpy as np
import pytest
import pytest_asyncio
from PIL import Image

from fedbus.agents.core.schemas.events import RunStarted
from fedbus.agents.gateway.settings import GatewaySettings
from fedbus.agents.runtime.bundled_files import DEFAULT_USERS_DATA
from fedbus.bus.client import Bus
from fedbus.bus.schemas.subjects import events_of_type
from fedbus.coordinator.deletion.removal import delete_run
from fedbus.dashboard.uploads.folder import DataFolder, UploadsUnavailableError
from fedbus.data.dataset import load_dataset
from tests.broker.gateway.conftest import JOIN, Gateway, granted, reading, serving
from tests.conftest import wait_for
from tests.unit.data.formats.test_child_process import DEEP_KEY

pytestmark = pytest.mark.usefixtures("programs_with_fedbus")
PREPARED_S = 300.0
"""Seconds to start the process that prepares data, which imports pandas and torch, and to build a small model."""


@pytest.fixture(autouse=True)
def _no_torch(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Hide torch from the process that prepares data, because building a model takes ten seconds."""
    (tmp_path / "without").mkdir()
    (tmp_path / "without" / "torch.py").write_text("raise ModuleNotFoundError('No module named torch', name='torch')")
    path = [str(tmp_path / "without"), *filter(None, [os.environ.get("PYTHONPATH")])]
    monkeypatch.setenv("PYTHONPATH", os.pathsep.join(path))


@pytest_asyncio.fixture
async def gateway(bus: Bus, tmp_path: Path) -> AsyncIterator[Gateway]:
    """Run a gateway whose clients need a token."""
    async with serving(bus, tmp_path, join_token=JOIN, data_dir=tmp_path / "data", max_data_files=10) as running:
        yield running


@pytest_asyncio.fixture
async def page(gateway: Gateway) -> AsyncIterator[httpx2.AsyncClient]:
    """Return an HTTP client with the token of an administrator."""
    async with reading(gateway, await granted(gateway.bus, "admin")) as http:
        yield http


def heart(rows: int = 200) -> bytes:
    draw = random.Random(0)
    lines = (f"{draw.randrange(20, 90)},{draw.gauss(120, 9):.1f},{draw.choice(('ill', 'well'))}" for _ in range(rows))
    return "\n".join(("age,pressure,label", *lines)).encode()


async def upload(page: httpx2.AsyncClient, name: str, content: bytes) -> str:
    answer = await page.post("/data", json={"name": name, "files": 1, "size": len(content)})
    assert answer.status_code == 201, answer.text
    line = json.dumps({"path": name, "offset": 0, "size": len(content)}).encode() + b"\n"
    path = f"/data/{answer.json()['id']}"
    kind = {"Content-Type": "application/octet-stream"}
    assert (await page.post(f"{path}/files", content=line + content, headers=kind)).status_code == 200
    return path


async def prepared(page: httpx2.AsyncClient, path: str, **options: object) -> dict[str, Any]:
    """Prepare an upload and return its state when that is over."""
    state = (await page.post(f"{path}/prepare", json={"options": options})).json()
    pause_s = 0.1
    async with asyncio.timeout(PREPARED_S):
        while state["phase"] != "over":
            # The gateway runs a process, whose end no event announces. A long build gets fewer requests.
            await asyncio.sleep(pause_s)
            pause_s = min(1.1 * pause_s, 1.0)
            state = (await page.get(path)).json()
    return dict(state)


async def test_a_table_is_uploaded_and_prepared(page: httpx2.AsyncClient) -> None:
    path = await upload(page, "heart.csv", heart())
    state = await prepared(page, path)
    # The data are shown even if there is no model for them.
    assert (state["is_prepared"], state["model"], state["problem"]["code"]) == (True, None, "export_failed")
    assert "torch" in state["problem"]["message"]
    assert state["problem"]["command"].startswith("fedbus artifacts build --data ")
    summary = (await page.get(f"{path}/summary")).json()
    assert (summary["name"], summary["examples"], summary["held_out"]) == ("heart.csv", 160, 40)
    assert {row["name"] for row in summary["classes"]} == {"ill", "well"}
    (listed,) = (await page.get("/data")).json()["entries"]
    assert {**listed, "model": None} == (await page.get(path)).json()
    failed = await prepared(page, path, label="nothing")
    assert (failed["is_prepared"], failed["problem"]["code"]) == (False, "table_unusable")
    assert "nothing" in failed["problem"]["message"]
    assert (await page.post(f"{path}/delete", json={})).status_code == 200
    assert "[data_unknown]" in (await page.get(path)).text


async def test_an_upload_that_crashes_its_reader_is_refused_with_the_cause(page: httpx2.AsyncClient) -> None:
    problem = (await prepared(page, await upload(page, "keys.pkl", DEEP_KEY)))["problem"]
    assert problem["code"] == "table_unusable"
    assert problem["message"].startswith("cannot read keys.pkl as pickle: its reader crashed")


def photos(first: int = 0) -> bytes:
    """Return a ZIP file with three images of each class of the default model, which then fits them."""
    archive, sample = io.BytesIO(), load_dataset(DEFAULT_USERS_DATA)
    with zipfile.ZipFile(archive, "w") as opened:
        for number, label in enumerate(sample.classes):
            for index in np.flatnonzero(sample.labels == number)[first : first + 3].tolist():
                image = io.BytesIO()
                Image.fromarray(sample.images[index, :, :, 0]).save(image, "PNG")
                opened.writestr(f"photos/{label}/{index}.png", image.getvalue())
    return archive.getvalue()


async def test_a_run_trains_on_uploaded_images(gateway: Gateway, page: httpx2.AsyncClient, tmp_path: Path) -> None:
    path = await upload(page, "photos.zip", photos())
    id = path.removeprefix("/data/")
    state = await prepared(page, path)
    assert state["problem"] is None
    assert state["model"]["parameters"] > 0
    summary = (await page.get(f"{path}/summary")).json()
    assert (summary["kind"], summary["examples"], summary["class_count"]) == ("images", 24, 10)
    fields = {field["name"]: field["value"] for field in (await page.get(f"/runs/new?data={id}")).json()["fields"]}
    assert (fields["users"], fields["images_per_user"], fields["sources.partition"]) == ("12", "2", "in-order")
    run = {"name": "photos", "data": id, "settings": {"rounds": "1"}}
    checked = (await page.post("/runs/check", json=run)).json()
    assert checked["problems"] == {}
    assert f"--data {tmp_path / 'data' / id / 'prepared' / 'users'}" in checked["command"]
    assert "[sources]" in checked["toml"]
    too_many = {**run, "settings": {"users": "25"}}
    assert "25 users" in (await page.post("/runs/check", json=too_many)).json()["problems"]["users"]
    answer = await page.post("/runs", json=run)
    assert answer.status_code == 201, answer.text
    started = await gateway.bus.newest(events_of_type(RunStarted.TYPE, "photos"))
    assert started is not None
    assert isinstance(started.event.data, RunStarted)
    assert (started.event.data.users, started.event.data.config.labelling.error_rate) == (12, 0)

    async def expiries() -> list[str | None]:
        return [entry["expires"] for entry in (await page.get("/data")).json()["entries"]]

    # Its runs keep an upload, however old it is.
    assert (await page.post("/runs", json={"name": "again", "like": "photos"})).status_code == 201
    entry = tmp_path / "data" / id / "entry.json"
    for name in ("photos", "again"):
        entry.write_text(json.dumps({**json.loads(entry.read_text()), "used": "2020-01-01T00:00:00Z"}))
        assert await expiries() == [None]
        assert (await page.post(f"/runs/{name}/cancel", json={})).status_code == 200
        assert await expiries() == [None]
        await delete_run(gateway.bus, name, lambda *_: None)
    (expiry,) = await expiries()
    assert (datetime.fromisoformat(expiry or "") - datetime.now(UTC)).days == 29


async def test_an_upload_is_deleted_with_its_last_run_if_the_person_has_agreed(
    gateway: Gateway, page: httpx2.AsyncClient, tmp_path: Path
) -> None:
    folder = DataFolder(GatewaySettings(data_dir=tmp_path / "data"))
    runs_by_name = {"own.csv": ("shop",), "shared.csv": ("other", "shop"), "unasked.csv": ("shop",)}
    own, shared, unasked = (
        folder.update(folder.begin(name, 1, 1), runs=runs).id for name, runs in runs_by_name.items()
    )
    agreed = {"uploads": [own, shared]}
    assert (await page.post("/runs/shop/delete", json=agreed)).status_code == 400
    assert len(folder.entries()) == 3, "an open run keeps its uploads"
    await page.post("/runs/shop/cancel", json={})
    assert "own.csv" in (await page.post("/runs/shop/delete", json=agreed)).json()["said"]
    assert {path.name for path in (tmp_path / "data").iterdir()} == {shared, unasked}


def test_files_that_stay_are_not_reported_as_deleted_and_go_later(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    folder = DataFolder(GatewaySettings(data_dir=tmp_path / "data"))
    entry = folder.begin("stuck.csv", files=1, size=1)
    with monkeypatch.context() as patch:
        # Permissions do not stop root, as whom tests may run.
        patch.setattr(shutil, "rmtree", lambda *_, **__: None)
        with pytest.raises(UploadsUnavailableError):
            folder.delete(entry.id)
    assert folder.entries() == []
    assert list((tmp_path / "data").iterdir()) == []


async def test_an_expired_upload_is_deleted_although_nobody_looks(bus: Bus, tmp_path: Path) -> None:
    folder = DataFolder(GatewaySettings(data_dir=tmp_path / "data"))
    entry = folder.update(folder.begin("old.csv", files=1, size=1), used=datetime(2020, 1, 1, tzinfo=UTC))
    async with serving(bus, tmp_path, data_dir=tmp_path / "data"):
        await wait_for(lambda: not (tmp_path / "data" / entry.id).exists())


async def test_only_administrators_upload_and_no_other_site_does(gateway: Gateway, page: httpx2.AsyncClient) -> None:
    path = await upload(page, "heart.csv", b"x")
    async with reading(gateway, await granted(gateway.bus, "train")) as other:
        assert (await other.get("/data")).status_code == 403
        assert (await other.get(f"{path}/summary")).status_code == 403
        assert (await other.post(f"{path}/delete", json={})).status_code == 403
    for kind in ("text/plain", "application/x-www-form-urlencoded", "multipart/form-data"):
        for action in ("files", "prepare", "delete"):
            answer = await page.post(f"{path}/{action}", content=b"{}", headers={"Content-Type": kind})
            assert (answer.status_code, "[order]" in answer.text) == (400, True), action
    refused = await page.post("/data", json={"name": "photos", "files": 11, "size": 1})
    assert (refused.status_code, "at most 10" in refused.text) == (400, True)


async def test_a_gateway_that_cannot_store_files_says_so(bus: Bus, tmp_path: Path) -> None:
    (tmp_path / "data").write_text("a file in the place of the folder")
    async with serving(bus, tmp_path, data_dir=tmp_path / "data") as gateway, reading(gateway) as page:
        assert "FEDBUS_GATEWAY_DATA_DIR" in (await page.get("/data")).json()["problem"]
        refused = await page.post("/data", json={"name": "x", "files": 1, "size": 1})
        assert "[uploads_unavailable]" in refused.text


async def test_a_new_preparation_replaces_the_running_one(page: httpx2.AsyncClient) -> None:
    path = await upload(page, "heart.csv", heart())
    for label in ("nothing", "neither"):
        await page.post(f"{path}/prepare", json={"options": {"label": label}})
    assert (await prepared(page, path))["is_prepared"]
