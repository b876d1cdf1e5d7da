"""The same photos, pretrained model and labeller give the same model, however the run is started."""

from __future__ import annotations

import shutil
import sys
from pathlib import Path
from urllib.parse import urlsplit

import httpx2
import pytest
from playwright.async_api import expect

import fedbus
from fedbus.api.session import joined
from fedbus.bus.schemas.payload import OPERATOR
from fedbus.system.client_mix import ClientMix
from fedbus.system.local_system import running_system
from tests.broker.gateway.test_data import prepared, upload
from tests.browser.conftest import launched
from tests.commands.conftest import Shell
from tests.commands.test_main_job import BELIEVED, KNOWN, write_classifier, write_photos

OPTIONS = ("--data", "photos", "--model", "tiny/vit", "--labeller", "model:tiny/teacher", "--rounds", "2")
RUN_FILE = 'rounds = 2\nlabelling.provider = "model:tiny/teacher"\nsources = {data = "photos", model = "tiny/vit"}'
PROGRAM = """
import fedbus
run = fedbus.simulate(data="photos", model="tiny/vit", labelling={"provider": "model:tiny/teacher"}, rounds=2)
run.record("python.jsonl.gz")
"""


def write_downloaded(hub: Path, name: str, classes: dict[str, int]) -> None:
    """Write a model into the cache of the Hugging Face hub."""
    folder, commit = hub / f"models--tiny--{name}", "0" * 40
    write_classifier(folder / "snapshots" / commit, classes)
    (folder / "refs").mkdir()
    (folder / "refs" / "main").write_text(commit)


@pytest.mark.large
@pytest.mark.timeout(600)
@pytest.mark.usefixtures("programs_with_torch")
async def test_demo_dashboard_python_and_files_train_the_same_model(
    shell: Shell, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    write_photos(tmp_path / "photos")
    write_downloaded(tmp_path / "hub", "vit", BELIEVED)
    write_downloaded(tmp_path / "hub", "teacher", KNOWN)
    (tmp_path / "run.toml").write_text(RUN_FILE)
    (tmp_path / "study.py").write_text(PROGRAM)
    variables = {
        "HF_HUB_CACHE": str(tmp_path / "hub"),
        "HF_HUB_OFFLINE": "1",
        "XDG_CACHE_HOME": str(tmp_path / "cache"),
    }
    shell.environment |= variables
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    monkeypatch.chdir(tmp_path)

    for words in (
        ("-m", "fedbus", "demo", *OPTIONS, "--clients", "native:1"),
        ("-m", "fedbus", "simulate", *OPTIONS, "--out", "options"),
        ("-m", "fedbus", "sweep", "run.toml"),
        ("study.py",),
    ):
        program = await shell.start_program(sys.executable, *words)
        assert await program.ended(within_s=300) == 0, program.said
        assert "whitened" in program.said

    async with (
        running_system(tmp_path / "store", tmp_path / "logs", gateway_port=0) as system,
        joined(system.connection.settings(), system.connection.env(OPERATOR)) as bus,
    ):
        system.start_clients(ClientMix(native=1))
        address = urlsplit(bus.dashboard)
        headers = {"Authorization": f"Bearer {address.fragment.partition('token=')[2]}"}
        async with httpx2.AsyncClient(base_url=f"http://{address.netloc}", headers=headers, timeout=60) as dashboard:
            archive = tmp_path / shutil.make_archive("photos", "zip", ".", "photos")
            path = await upload(dashboard, archive.name, archive.read_bytes())
            entry = await prepared(dashboard, path, model="tiny/vit", labeller="model:tiny/teacher")
            assert entry["problem"] is None
        async with launched("--disable-gpu") as browser:
            page = await browser.new_page()
            await page.goto(bus.dashboard.replace("#/?", f"#/new?data={entry['id']}&"))
            await page.get_by_text("All settings").click()
            await expect(page.get_by_label("Strategy", exact=True)).to_have_value("")
            await page.get_by_label("Rounds", exact=True).fill("2")
            await page.get_by_label("Name", exact=True).fill("form")
            await page.get_by_role("button", name="Start the run").click()
            await expect(page.locator("h1")).to_have_text("form", timeout=60_000)
        run = await bus.get_run("form")
        await run.wait()

    views = [run.view, *(fedbus.load_recording(path).view for path in tmp_path.rglob("*.jsonl.gz"))]
    assert [view.finished.final_model for view in views] == [run.view.finished.final_model] * 5
    assert [view.evaluations[2].updated.accuracy for view in views] == [run.view.evaluations[2].updated.accuracy] * 5
    # A dataset also names its files, and those of the upload are in an archive.
    assert len({view.started.dataset for view in views[1:]}) == 1
    assert run.view.finished.final_model != run.view.started.base_model
