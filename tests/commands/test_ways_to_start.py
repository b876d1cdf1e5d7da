"""All ways to start a run have the same defaults: ``run_starts.json`` has their ``run.started``."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

import fedbus
from fedbus.agents.core.schemas.events import RunStarted
from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS, DEFAULT_USERS_DATA
from fedbus.bus.client import Bus
from fedbus.data.dataset import HELD_OUT, USERS, load_dataset, write_dataset
from fedbus.runs.lookup import find_run
from tests.broker.gateway.conftest import JOIN, granted, reading, serving
from tests.broker.gateway.test_data import photos, prepared, upload
from tests.commands.conftest import Shell

pytestmark = pytest.mark.usefixtures("programs_with_torch")
STORED = Path(__file__).with_name("run_starts.json")


def check(case: str, starts: dict[str, RunStarted]) -> None:
    found = {
        way: f"{it.users} x {it.config.images_per_user} {it.partition} {it.config.strategy}, "
        f"config {it.config_digest[:12]}, dataset {it.dataset.sha256[:12]}, model {it.base_model.sha256[:12]}"
        for way, it in starts.items()
    }
    assert found == json.loads(STORED.read_text())[case]


async def start_of(shell: Shell, command: str, file: str = "") -> RunStarted:
    """Run a command with one round, and return the start of its first run. ``file`` is the content of run.toml."""
    (shell.folder / "run.toml").write_text(f"rounds = 1\n{file}")
    out = shell.folder / f"out-{len(list(shell.folder.glob('out-*')))}"
    await shell.run(*command.split(), "--out", str(out), *(() if file else ("--rounds", "1")))
    starts = [fedbus.load_recording(path).view.started for path in out.rglob("*.jsonl.gz")]
    return min(starts, key=lambda started: started.config.strategy)


def start_in_python(**arguments: object) -> RunStarted:
    return fedbus.simulate(rounds=1, workers=1, **arguments).view.started


@pytest.mark.full
async def test_few_photos(shell: Shell, bus: Bus, tmp_path: Path) -> None:
    async with (
        serving(bus, tmp_path, join_token=JOIN, data_dir=tmp_path / "uploads") as gateway,
        reading(gateway, await granted(bus, "admin")) as dashboard,
    ):
        entry = await prepared(dashboard, await upload(dashboard, "photos.zip", photos()))
        form = {"name": "few-photos", "data": entry["id"], "settings": {"rounds": "1", "strategy": "fedavgm"}}
        (await dashboard.post("/runs", json=form)).raise_for_status()
    (tmp_path / "photos.zip").write_bytes(photos())
    data = fedbus.prepare(tmp_path / "photos.zip", tmp_path / "few")
    file = 'strategy = "fedavgm"\nsources.data = "few/users"'
    starts = {
        "dashboard": await find_run(bus, "few-photos"),
        "demo": await start_of(shell, "demo --data photos.zip --strategy fedavgm --clients native:1"),
        "options": await start_of(shell, "simulate --data few/users --strategy fedavgm"),
        "compare": await start_of(shell, "compare fedavgm fedyogi --data few/users --seeds 1"),
        "run file": await start_of(shell, "simulate --config run.toml", file),
        "sweep": await start_of(shell, "sweep run.toml", file),
        "Python": start_in_python(data=data, strategy="fedavgm"),
    }
    check("few photos", starts)


@pytest.mark.full
async def test_examples_with_owners(shell: Shell, tmp_path: Path) -> None:
    sample = load_dataset(DEFAULT_USERS_DATA)
    owned = [entry.model_copy(update={"user": f"p{at // 30}"}) for at, entry in enumerate(sample.manifest.entries)]
    for name, part in ((USERS, slice(120)), (HELD_OUT, slice(120, 150))):
        write_dataset(tmp_path / name, sample.manifest, owned[part], sample.examples[part])
    command, file = "simulate --config run.toml", 'users = 3\nsources.data = "users"\n'
    starts = {
        "options": await start_of(shell, "simulate --data users --users 3"),
        "options that count a held-out user": await start_of(shell, "simulate --data users --users 5 --quorum 3"),
        "run file whose defaults fit": await start_of(shell, command, file),
        "run file whose defaults do not fit": await start_of(shell, command, 'sources.data = "users"'),
        "run file with artifacts": await start_of(shell, command, f'{file}sources.artifacts = "{DEFAULT_ARTIFACTS}"'),
        "Python with data": start_in_python(data=tmp_path, users=3),
        "Python with sources": start_in_python(sources={"data": tmp_path / USERS}, users=3),
    }
    check("examples with owners", starts)


async def test_the_sample(shell: Shell) -> None:
    starts = {
        "demo": await start_of(shell, "demo --users 2 --clients native:1"),
        "options": await start_of(shell, "simulate --users 2"),
        "Python": start_in_python(users=2),
    }
    check("sample", starts)
