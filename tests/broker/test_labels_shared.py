"""``fedbus data labels run``, ``demo`` and ``up`` share one cache, so that no answer is paid for twice."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from fedbus.agents.core.schemas.events import ImagesLabelled
from fedbus.bus.recording.files import load_recording
from fedbus.data.dataset import DatasetManifest, ExampleEntry, load_dataset, write_dataset
from fedbus.data.fashion_mnist import USERS
from fedbus.system.local_system import running_system
from tests.broker.commands import run_module
from tests.commands.program import COMMAND
from tests.support.small_data import few_held_out
from tests.unit.agents.labeller.label_server import LabelServer, label_server

pytestmark = pytest.mark.timeout(180)


@pytest.fixture
def server() -> Iterator[LabelServer]:
    with label_server(*load_dataset(USERS).classes) as running:
        yield running


@pytest.fixture
def few(tmp_path: Path) -> Path:
    """Eight images of the sample dataset."""
    sample = load_dataset(USERS)
    facts = DatasetManifest.model_validate({**sample.manifest.model_dump(), "images": (), "parts": ()})
    entries = [ExampleEntry.model_validate(entry.model_dump()) for entry in sample.manifest.entries[:8]]
    write_dataset(tmp_path / "few", facts, entries, sample.images[:8])
    return tmp_path / "few"


@pytest.mark.large
@pytest.mark.usefixtures("programs_with_fedbus")
async def test_a_demo_asks_nothing_that_labels_run_has_paid_for_and_uses_its_file(
    server: LabelServer, few: Path, tmp_path: Path
) -> None:
    # Put the default cache into the folder of the test.
    env = {"OPENAI_API_KEY": "key", "OPENAI_BASE_URL": server.url, "XDG_CACHE_HOME": str(tmp_path / "cache")}

    async def fedbus(*arguments: object, **more: str) -> None:
        code, output = await run_module(COMMAND, *map(str, arguments), **env | more)
        assert code == 0, output[-4000:]

    async def labels_of_a_demo(out: Path, *arguments: str, **more: str) -> dict[str, tuple[int | None, ...]]:
        sizes = ["--users", 2, "--examples", 4, "--rounds", 1, "--clients", "native:1"]
        data = ["--data", few, "--held-out", few_held_out()]
        await fedbus("demo", *sizes, *data, "--out", out, *arguments, **more)
        events = [stored.event.data for stored in load_recording(out / "recording.jsonl.gz").events]
        return {data.user: data.labels for data in events if isinstance(data, ImagesLabelled)}

    await fedbus("data", "labels", "run", few, "-o", tmp_path / "labels.json")
    asked = len(server.requests)
    assert sorted(server.asked) == sorted(int(image.reshape(-1)[0]) for image in load_dataset(few).images)
    events = await labels_of_a_demo(tmp_path / "asked", "--labeller", "openai")
    assert len(server.requests) == asked
    assert (tmp_path / "cache" / "fedbus" / "labels.sqlite").exists()

    recorded = {"OPENAI_BASE_URL": "http://127.0.0.1:9", "FEDBUS_LABELS_FILE": str(tmp_path / "labels.json")}
    assert await labels_of_a_demo(tmp_path / "read", "--labeller", "recorded", **recorded) == events
    assert len(server.requests) == asked


async def test_the_labeller_started_by_up_uses_the_cache_of_the_environment(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("FEDBUS_LABELLER_CACHE", str(tmp_path / "mine.sqlite"))
    async with running_system(tmp_path / "store", tmp_path / "logs", gateway_port=0) as system:
        assert "FEDBUS_LABELLER_CACHE" not in system.agent("labeller").env
        environment = Path(f"/proc/{system.processes.pids()['labeller']}/environ").read_bytes()
    assert f"FEDBUS_LABELLER_CACHE={tmp_path / 'mine.sqlite'}".encode() in environment.split(b"\0")
