"""The main job from end to end: a browser corrects a Vision Transformer with the labels of another model.

The models are tiny, and have the thousand classes of ViT-base, so that the demo treats them as it treats that one.
"""

from __future__ import annotations

import json
import re
from collections import Counter
from pathlib import Path

import numpy as np
import onnx
import pytest
from PIL import Image
from playwright.async_api import async_playwright

import fedbus
from fedbus.agents.core.schemas.events import ImagesLabelled, ModelPublished, RunStarted, UpdateSubmitted
from fedbus.artifacts.manifest import STEP, artifact_paths, load_manifest
from fedbus.data.dataset import HELD_OUT, USERS, load_dataset
from fedbus.preparing.models.recommended import ENCODING
from fedbus.runs.lookup import RECORDING
from fedbus.system.chromium import find_chromium
from tests.commands.conftest import Shell
from tests.conftest import wait_for
from tests.support.imagenet_names import imagenet_like_names

SIDE, FEATURES = 16, 32
KNOWN = {"red": 162, "lime": 281, "blue": 985}
"""The class that the labeller gives to photos of each colour."""
BELIEVED = KNOWN | {"blue": 795}
"""The class that the base model predicts. It is wrong about blue photos."""
WRONG = KNOWN["blue"]


def write_photos(folder: Path) -> None:
    """Write ten photos of each colour, in several sizes and two formats."""
    folder.mkdir()
    generator = np.random.default_rng(0)
    for number, colour in enumerate([*KNOWN] * 10):
        noise = Image.fromarray(generator.integers(0, 256, (4, 4, 3), np.uint8)).resize((40 + number, 48))
        photo = Image.blend(Image.new("RGB", noise.size, colour), noise, 0.2)
        photo.save(folder / f"{number}.{'jpg' if number % 2 else 'png'}")


def write_things(folder: Path) -> None:
    """Sort such photos into 24 for training and 6 to hold out. A lime and a blue one show things that no user has."""
    write_photos(folder)
    things = [f"train/{colour}" for colour in KNOWN] * 8
    things += [f"test/{thing}" for thing in (*KNOWN, "red", "leaf", "sky")]
    for number, thing in enumerate(things):
        (photo,) = folder.glob(f"{number}.*")
        (folder / thing).mkdir(parents=True, exist_ok=True)
        photo.rename(folder / thing / photo.name)


def write_classifier(folder: Path, classes: dict[str, int]) -> None:
    """Write a ViT with random layers, and a head that gives photos of each colour their class."""
    # Each worker of `make test` imports this module, and only one of them needs torch.
    import torch
    from transformers import ViTForImageClassification, ViTImageProcessorPil

    from tests.unit.artifacts.conftest import tiny_model

    names = dict(enumerate(imagenet_like_names()))
    model: ViTForImageClassification = tiny_model(
        image_size=SIDE, hidden_size=FEATURES, num_hidden_layers=1, initializer_range=0.2, id2label=names, label2id=None
    )
    processor = ViTImageProcessorPil(size={"height": SIDE, "width": SIDE})
    pixels = processor([Image.new("RGB", (SIDE, SIDE), colour) for colour in classes], return_tensors="pt")
    with torch.no_grad():
        features = model.vit(**pixels).last_hidden_state[:, 0]
        model.classifier.weight.zero_()
        model.classifier.weight[[*classes.values()]] = 12 * torch.linalg.pinv(features).T
        # The right class is at least a close second, so that two rounds can correct the model.
        model.classifier.weight[WRONG] = model.classifier.weight[classes["blue"]] * 0.995
    model.save_pretrained(folder)
    processor.save_pretrained(folder)


def true_labels(dataset: Path) -> list[int]:
    """Return the class of each prepared photo, by its strongest colour channel."""
    return [[*KNOWN.values()][image.mean((0, 1)).argmax()] for image in load_dataset(dataset).images]


async def text_of(report: Path) -> str:
    """Return what a report shows once its last cards are drawn."""
    async with async_playwright() as playwright:
        browser = await playwright.chromium.launch(executable_path=find_chromium(), args=["--no-sandbox"])
        page = await browser.new_page()
        await page.goto(report.as_uri())
        for card in ("#agreement", "#user-results", "#downloads"):
            await page.wait_for_selector(card, timeout=120_000)
        return await page.inner_text("body")


@pytest.mark.timeout(360)
@pytest.mark.usefixtures("programs_with_torch")
@pytest.mark.quick
async def test_a_browser_corrects_a_vit_in_int8_up_to_the_report_and_a_replay(shell: Shell) -> None:
    write_things(shell.folder / "photos")
    write_classifier(shell.folder / "vit", BELIEVED)
    write_classifier(shell.folder / "teacher", KNOWN)
    cache, out = shell.folder / "cache", shell.folder / "out"
    command = "demo --model vit --data photos --labeller model:teacher --clients browser:1 --out out"
    command += " --users 3 --examples 8 --rounds 2 --seed 1"
    demo = await shell.start(*command.split(), XDG_CACHE_HOME=str(cache))
    await wait_for(lambda: demo.process.returncode is not None, within_s=300)
    assert demo.process.returncode == 0, demo.said
    recording = fedbus.load_recording(out / RECORDING)

    def events[T](of: type[T]) -> list[T]:
        return [event.data for event in recording.events() if isinstance(event.data, of)]

    # The frozen layers that the tab loads are int8, and only the head is trained.
    (artifacts,) = cache.glob("fedbus/models/*")
    manifest = load_manifest(artifacts)
    assert "prefix" in manifest.engines[STEP]
    frozen = onnx.load(artifact_paths(manifest, artifacts)["prefix"]).graph.initializer
    matrices = [tensor.data_type for tensor in frozen if list(tensor.dims) == [FEATURES, FEATURES]]
    assert set(matrices) == {onnx.TensorProto.INT8}
    assert [tensor.shape for tensor in manifest.trainable] == [(1_000, FEATURES), (1_000,)]

    # The photos have no labels of their own, so these are the other model's.
    labels = {labelled.user: labelled.labels for labelled in events(ImagesLabelled)}
    assert {labelled.provider for labelled in events(ImagesLabelled)} == {"model"}
    assert Counter(sum(labels.values(), ())) == Counter(true_labels(out / "data" / USERS))

    # The tab trains each photo whose prediction differs, with six copies. It only repeats the others.
    updates = events(UpdateSubmitted)
    assert sorted((update.round, update.user) for update in updates) == [(n, u) for n in (1, 2) for u in sorted(labels)]
    for update in updates:
        own, metrics = labels[update.user], update.metrics
        differing = [label for label, predicted in zip(own, metrics.predictions, strict=True) if label != predicted]
        assert (metrics.mismatched_images, metrics.trained_images) == (len(differing), 7 * len(differing))
        assert update.client_kind == "browser"
        if update.round == 1:
            assert differing == [WRONG] * own.count(WRONG)

    (started,), final = events(RunStarted), events(ModelPublished)[-1]
    assert started.config.strategy == "whitened"
    assert (started.config.encoding, started.config.training.corrections) == (f"{ENCODING}/{FEATURES}", "fastest")
    (log,) = out.glob("logs/*browser*")
    assert re.findall(r"onnxruntime-web .*? \(([\w-]+):", log.read_text())[-1] == "vit-wasm"
    assert final.model.sha256 != started.base_model.sha256

    # The report compares both models on the photos that no user has.
    report, held_out = json.loads((out / "report.json").read_text()), true_labels(out / "data" / HELD_OUT)
    assert report["held_out_images"] == len(held_out) == 6
    assert report["base"]["accuracy"] == pytest.approx(1 - held_out.count(WRONG) / 6)
    assert report["final"]["accuracy"] > report["base"]["accuracy"]
    assert report["final"]["loss"] < report["base"]["loss"]
    assert 'type="application/fedbus-photos">' in (out / "report.html").read_text()
    assert list(out.rglob("*.onnx")) == [out / "inference.onnx"]

    # The summary is short, and describes the best model, which was written.
    summary = demo.said[demo.said.index(f"{started.run}: completed") :]
    best = report["best"]
    assert len(summary.splitlines()) <= 26
    assert set(re.findall(r"round \d+", summary)) == {f"round {best['round']}"}
    assert best["model_sha256"] in (out / "README.md").read_text()
    groups = report["agreement"]["groups"]
    # No user has tried the last model.
    assert ("own" in groups) == (best["round"] == 1)
    assert groups["seen"] == {"images": 4, "base": 0.75, "trained": 1}
    assert groups["unseen"] == {"images": 2, "base": 0.5, "trained": 1}
    rows = [(str(group["images"]), f"{group['base']:.1%}", f"{group['trained']:.1%}") for group in groups.values()]
    assert re.findall(r"(\d+) +([\d.]+%) +([\d.]+%)", summary) == rows
    # Restricted to the three classes of the labels, the base model already has the blue photos right.
    assert report["baseline"] == {"classes": 3, "accuracy": 1}
    assert report["comparison"]["over_baseline"] == "unclear"
    assert sorted(report["labels"]["by_class"].values()) == [8, 8, 8]
    assert re.search(r"baseline without training: agreement 100\.0%", summary)
    assert not re.search(r"\b(accuracy|right|wrong|warning)\b", demo.said)
    assert "mistakes of teacher" in (out / "README.md").read_text()
    assert "2 test photos and 1 of the users' photos" in summary

    # The page describes the same model, in the same words.
    shown = await text_of(out / "report.html")
    assert set(re.findall(r"(?:model after |of |--)round (\d)", shown)) == {str(best["round"])}
    assert re.findall(r"of (\d+) photos; base model: ([\d.]+%)", shown) == [row[:2] for row in rows]
    assert re.search(r"Baseline without training\s+100\.0%", shown)
    assert not re.search(r"\b(accuracy|right|wrong)\b", shown, re.IGNORECASE)

    again = await shell.run("report", "out", "-o", "out")
    assert re.search("things that no user had +2 +50.0% +100.0%", again)
    assert "accuracy" not in again
    assert 'type="application/fedbus-photos">' not in (out / "report.html").read_text()

    assert f"final model {final.model.sha256}: identical to the recorded one" in await shell.run("replay", "out")
