"""Test which photos a report contains, and their limits."""

from __future__ import annotations

import base64
import io
import json
import re
from pathlib import Path

import numpy as np
import pytest
from PIL import Image

from fedbus.agents.core.learning.augment import augment
from fedbus.agents.core.schemas.events import ImagesLabelled, TaskAssigned
from fedbus.cli.shared.run_source import opened_run
from fedbus.data.user_dataset import decode_examples
from fedbus.runs import photos
from fedbus.runs.lookup import events_so_far
from fedbus.runs.truth import read_truth
from tests.commands.conftest import Shell
from tests.support.small_data import few_held_out


async def simulate(shell: Shell, options: str) -> None:
    await shell.run("simulate", "--held-out", str(few_held_out()), "--workers", "1", "-o", "run", *options.split())


def size_of(file: Path) -> tuple[int, int]:
    with Image.open(file) as image:
        return image.size


def opened(image: str) -> Image.Image:
    return Image.open(io.BytesIO(base64.b64decode(image)))


async def test_a_report_has_photos_only_on_request_and_within_limits(
    shell: Shell, monkeypatch: pytest.MonkeyPatch
) -> None:
    await simulate(shell, "--users 6 --rounds 2 --augmentations 8 --include all")
    for options in ((), ("--photos",), ()):
        said = await shell.run("report", "run", "-o", "out", *options)
        page = (shell.folder / "out" / "report.html").read_text()
        assert ("of the users' photos" in said) == ('"application/fedbus-photos">' in page) == bool(options)
        assert (shell.folder / "out" / "report-photos").exists() == bool(options)
        if options:
            embedded = json.loads(base64.b64decode(re.findall(r'fedbus-photos">([^<]+)', page)[-1]))
            paths = [photo["image"] for group in embedded["groups"] for photo in group["photos"]]
            paths += [embedded["correction"]["photo"]["image"], *embedded["correction"]["images"]]
            assert {size_of(shell.folder / "out" / path) for path in paths} == {(28, 28)}

    async with opened_run(str(shell.folder / "run"), command="test") as source:
        bus, started = source.bus, source.started
        shown = await photos.read_photos(bus, started)
        largest = max(shown.groups, key=lambda group: group.count)
        assert largest.count > len(largest.photos) == photos.MAX_PHOTOS
        step = shown.correction
        assert step is not None
        tasks = (stored.event.data for stored in await events_so_far(bus, started.run))
        task = next(each for each in tasks if isinstance(each, TaskAssigned) and each.user == step.photo.user)
        images, _ = decode_examples(await bus.objects.get(task.shard))
        batches = augment(images, np.arange(20), copies=8, seed=task.seed, spec=started.config.training.augmentation)
        pixels = np.stack([np.asarray(opened(image)) for image in step.images])
        assert any(np.array_equal(pixels, batch[: photos.MAX_BATCH, ..., 0]) for batch in batches)

        for name, limit in {"MAX_SIDE": 27, "MAX_EVENTS": 3, "MAX_READ_BYTES": task.shard.size}.items():
            monkeypatch.setattr(photos, name, limit)
        limited = await photos.read_photos(bus, started)
        kept = [photo for group in limited.groups for photo in group.photos]
        assert (shown.total, limited.total) == (120, 60)
        assert len({photo.user for photo in kept}) == 1
        assert {opened(photo.image).size for photo in kept} == {(27, 27)}


async def test_a_label_that_is_wrong_on_purpose_is_marked_and_is_no_mistake_of_the_model(shell: Shell) -> None:
    await simulate(shell, "--users 4 --rounds 2 --label-noise 0.5 --include all")
    async with opened_run(str(shell.folder / "run"), command="test") as source:
        shown = await photos.read_photos(source.bus, source.started)
        truth = json.loads(await read_truth(source.bus, source.started))
        events = await events_so_far(source.bus, source.started.run, ImagesLabelled)
    labels = {data.user: data.labels for stored in events if isinstance(data := stored.event.data, ImagesLabelled)}
    pairs = [(user, true, given) for user in labels for true, given in zip(truth[user], labels[user], strict=True)]
    falsified = [(user, true, given) for user, true, given in pairs if true != given]
    assert shown.wrong_labels == len(falsified)

    samples = [(group.outcome, photo) for group in shown.groups for photo in group.photos]
    marked = {(photo.user, photo.label, photo.wrong_label) for _, photo in samples if photo.wrong_label is not None}
    assert set() < marked <= set(falsified)
    assert all((photo.after == photo.label) == (outcome == "corrected") for outcome, photo in samples)


@pytest.mark.parametrize(
    ("options", "reason"),
    [
        ("--users 2 --rounds 2", "keeps them with --include all"),
        ("--users 10 --rounds 2 --protect --force --include all", "secure aggregation hides the predictions"),
    ],
)
async def test_the_command_says_why_a_report_has_no_photos(shell: Shell, options: str, reason: str) -> None:
    await simulate(shell, f"--examples 4 {options}")
    assert reason in await shell.run("report", "run", "--photos")
