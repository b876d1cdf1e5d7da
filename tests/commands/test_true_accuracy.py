"""Held-out photos in folders of classes measure the base model, the trained model and the labeller."""

from __future__ import annotations

import json
import re
from pathlib import Path

import pytest
from PIL import Image
from starlette.requests import Request

import fedbus
from fedbus.agents.core.client_protocol.grants import Grant
from fedbus.agents.core.labels.sources import image_digest
from fedbus.agents.gateway.transport.access import GRANT
from fedbus.agents.runtime.bundled_files import DEFAULT_USERS_DATA
from fedbus.cli.shared.run_source import opened_run
from fedbus.dashboard.results.photos import RunPhotos
from fedbus.data.dataset import load_dataset
from fedbus.runs.lookup import RECORDING
from fedbus.runs.photos import read_photos
from fedbus.runs.views.photos import Photos
from tests.commands.conftest import Shell
from tests.commands.test_main_job import text_of


def write_shop(folder: Path, *, misleads: bool) -> Path:
    """Write 8 photos of each class to train on and 4 to hold out, and return the file with a labeller's answers.

    Of these 4, it gets two right and one wrong. With ``misleads``, the users' photos lie in folders of other classes.
    """
    sample = load_dataset(DEFAULT_USERS_DATA)
    answers = {}
    for index, name in enumerate(sample.classes):
        other = sample.classes[index - 1]
        images = sample.images[sample.labels == index]
        photos = [(f"train/{other}" if misleads else "train", name)] * 8
        photos += [(f"test/{name}", answer) for answer in (name, name, other, "unknown")]
        for number, (place, answer) in enumerate(photos):
            # Both layouts sort the photos alike.
            id_ = f"{other}-{number}"
            (folder / place).mkdir(parents=True, exist_ok=True)
            Image.fromarray(images[number, ..., 0]).save(folder / place / f"{id_}.png")
            answers[image_digest(images[number])] = answer
    file = folder.with_suffix(".json")
    file.write_text(json.dumps(answers))
    return file


async def simulate(shell: Shell, out: str, *, misleads: bool) -> str:
    answers = write_shop(shell.folder / f"{out}-shop", misleads=misleads)
    command = f"simulate --data {out}-shop --labeller recorded --users 2 --rounds 1 --workers 1 --include all -o {out}"
    return await shell.run(*command.split(), FEDBUS_LABELS_FILE=str(answers))


async def test_true_accuracies_lead_and_the_folders_of_users_teach_nothing(shell: Shell) -> None:
    said = await simulate(shell, "run", misleads=False)
    report = fedbus.load_recording(shell.folder / "run" / RECORDING).report()
    assert report.base is not None
    assert report.baseline is not None
    shares = (report.base.accuracy, report.baseline.accuracy, report.final.accuracy, 20 / 40)
    accuracies = [f"{share:.1%}" for share in shares]
    summary = said[said.index("True accuracy on 40 test photos") :]
    assert re.findall(r"[\d.]+%", summary)[:4] == accuracies
    assert "sure of 30 of the test photos, and right on 66.7%" in summary
    assert "true accuracy" in repr(report)
    assert "identical to the recorded one" in await shell.run("replay", "run")

    # The photos have the predictions of the same model, although no user has tried it.
    async with opened_run(str(shell.folder / "run"), command="test") as source:
        photos = await read_photos(source.bus, source.started)
        endpoint = RunPhotos(source.bus)
        for role in ("admin", "train", "admin"):
            scope = {"type": "http", "path_params": {"run": source.started.run}, GRANT: Grant("token", role)}
            served = Photos.model_validate_json((await endpoint(Request(scope))).body)
            assert served.is_held_out == (role == "admin")
    mistakes = sum(group.count for group in photos.groups if group.outcome != "corrected")
    assert report.final.accuracy == pytest.approx(1 - mistakes / photos.total)
    await shell.run("report", "run", "--photos", "-o", "run")
    shown = await text_of(shell.folder / "run" / "report.html")
    assert (
        re.findall(r"(?:Base model|Baseline without training|Trained model|Labeller)\s+([\d.]+%)", shown)[:4]
        == accuracies
    )
    assert "round 1 on 40 test photos" in shown

    await simulate(shell, "misled", misleads=True)
    misled = json.loads((shell.folder / "misled" / "report.json").read_text())
    assert misled["final"]["model_sha256"] == report.final.model_sha256
