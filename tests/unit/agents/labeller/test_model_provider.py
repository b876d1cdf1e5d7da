"""The provider ``model`` with a tiny Vision Transformer, in runs and for datasets."""

from __future__ import annotations

import hashlib
import json
from pathlib import Path
from typing import Any

import numpy as np
import pytest
import torch
from PIL import Image
from transformers import AutoImageProcessor, ViTForImageClassification, ViTImageProcessor, ViTModel, pipeline

from fedbus.agents.core.labels.errors import LabelModelError, NothingLabelledError
from fedbus.agents.core.labels.labels import RawLabel
from fedbus.agents.core.schemas.run_config import LabellingSpec
from fedbus.agents.labeller import providers
from fedbus.agents.labeller import providers as model_provider
from fedbus.agents.labeller.image_classifier import ImageClassifier
from fedbus.agents.labeller.label_images import label_dataset
from fedbus.agents.labeller.providers import check_provider
from fedbus.agents.labeller.settings import LabellerSettings
from fedbus.data.dataset import Dataset, DatasetManifest, ExampleEntry, load_dataset, write_dataset
from fedbus.data.image_format import ImageFormat
from tests.unit.artifacts.conftest import CLASSES, tiny_model

IMAGES = 11


@pytest.fixture
def model(tmp_path: Path) -> Path:
    return saved(tmp_path / "model")


def saved(folder: Path, **changes: Any) -> Path:
    tiny_model(**changes).save_pretrained(folder)
    statistics = [0.5] * changes.get("num_channels", 3)
    size = {"height": 8, "width": 8}
    ViTImageProcessor(size=size, image_mean=statistics, image_std=statistics).save_pretrained(folder)
    return folder


def dataset(folder: Path, *classes: str, channels: int = 3) -> Path:
    """Write different images without labels."""
    form = ImageFormat(size=8, channels=channels)
    header = DatasetManifest(name="photos", licence="none", notice="", image=form, classes=classes)
    pixels = np.random.default_rng(5).integers(0, 256, (IMAGES, 8, 8, channels), np.uint8)
    write_dataset(folder, header, [ExampleEntry(id=f"{i}", source=f"{i}.png") for i in range(IMAGES)], pixels)
    return folder


async def label(folder: Path, model: Path, tmp_path: Path, least: float = 0, **options: Any) -> tuple[int, Dataset]:
    settings = LabellerSettings(cache=tmp_path / "cache.sqlite", min_probability=least)
    spec = LabellingSpec.model_validate({"provider": f"model:{model}"})
    return await label_dataset(folder, spec, settings, **options), load_dataset(folder)


async def test_images_get_the_labels_that_a_pipeline_of_transformers_gives_them(model: Path, tmp_path: Path) -> None:
    shown: list[tuple[int, int]] = []
    folder = dataset(tmp_path / "data", *reversed(CLASSES))
    count, found = await label(folder, model, tmp_path, progress=lambda done, total: shown.append((done, total)))
    classify = pipeline("image-classification", model=str(model))
    expected = [classify(Image.fromarray(image))[0]["label"] for image in found.images]
    assert [entry.label for entry in found.manifest.entries] == expected
    assert len(set(expected)) > 1
    assert count == IMAGES
    assert shown == sorted(set(shown))
    assert shown[0] < shown[-1] == (IMAGES, IMAGES)


async def test_images_of_which_the_classifier_is_unsure_get_no_label(model: Path, tmp_path: Path) -> None:
    folder = dataset(tmp_path / "data", *CLASSES)
    classify = pipeline("image-classification", model=str(model))
    best = [classify(Image.fromarray(image))[0] for image in load_dataset(folder).images]
    scores = sorted(answer["score"] for answer in best)
    least = (scores[3] + scores[4]) / 2
    count, found = await label(folder, model, tmp_path, least)
    assert count == IMAGES - 4
    assert [entry.label for entry in found.manifest.entries] == [
        answer["label"] if answer["score"] > least else None for answer in best
    ]
    # The cache does not answer for another limit.
    assert (await label(folder, model, tmp_path))[0] == IMAGES
    with pytest.raises(NothingLabelledError) as raised:
        await label(folder, model, tmp_path, 0.9999)
    assert "FEDBUS_LABELLER_MIN_PROBABILITY=0" in raised.value.hint


@pytest.mark.parametrize("text", ["40", "40%", "0,4", "1", "-1"])
def test_a_mistyped_limit_gets_an_example(text: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("FEDBUS_LABELLER_MIN_PROBABILITY", text)
    with pytest.raises(ValueError, match=r"write 0\.4 for 40 %"):
        LabellerSettings()


async def test_the_most_probable_of_the_known_classes_is_chosen(
    model: Path, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    _, found = await label(dataset(tmp_path / "data", "zebra", "bee", "eel"), model, tmp_path)
    processor, classifier = ViTImageProcessor.from_pretrained(model), ViTForImageClassification.from_pretrained(model)
    with torch.inference_mode():
        logits = classifier(**processor(list(found.images), return_tensors="pt")).logits
    bee, eel = CLASSES.index("bee"), CLASSES.index("eel")
    assert [entry.label for entry in found.manifest.entries] == [
        "bee" if row[bee] > row[eel] else "eel" for row in logits
    ]
    assert "knows only 2 of the 3 classes, so no image gets these labels: zebra." in caplog.text


def with_probabilities(folder: Path, probabilities: dict[str, float]) -> str:
    """Save a model that gives every image these probabilities."""
    model = ViTForImageClassification.from_pretrained(saved(folder))
    model.config.id2label = dict(enumerate(probabilities))
    model.config.label2id = {name: at for at, name in enumerate(probabilities)}
    model.classifier.weight.data.zero_()
    model.classifier.bias.data = torch.tensor(list(probabilities.values())).log()
    model.save_pretrained(folder)
    return str(folder)


def test_the_limit_counts_the_classes_that_the_run_lacks(tmp_path: Path) -> None:
    names = {"banana": 0.1, "orange": 0.05, "screen": 0.35, "tabby, cat": 0.25, "tomcat, cat": 0.25}
    model, image = with_probabilities(tmp_path, names), np.zeros((8, 8, 3), np.uint8)
    assert ImageClassifier(model, ("orange", "banana"), 0.4).classify([image]) == [RawLabel("banana", "unknown")]
    assert ImageClassifier(model, ("orange", "banana"), 0.09).classify([image]) == [RawLabel("banana", "")]
    assert ImageClassifier(model, ("screen", "cat"), 0.4).classify([image]) == [RawLabel("cat", "")]


@pytest.mark.parametrize(("classes", "is_kept"), [(CLASSES, True), (("bee", "eel"), False)])
def test_earlier_cached_answers_count_only_if_all_classes_are_shared(
    model: Path, classes: tuple[str, ...], is_kept: bool
) -> None:
    processor = AutoImageProcessor.from_pretrained(model).to_json_string()
    earlier = hashlib.sha256(json.dumps([processor, list(map(CLASSES.index, classes)), classes, 0.4]).encode())
    for tensor in ViTForImageClassification.from_pretrained(model).state_dict().values():
        earlier.update(tensor.numpy())
    classifier = ImageClassifier(str(model), classes, 0.4)
    assert (classifier.version == earlier.hexdigest()) == is_kept
    assert classifier.notice == ""


async def test_an_interrupted_labelling_continues_where_it_stopped(
    model: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(model_provider, "_BATCH_SIZE", 8)
    monkeypatch.setattr(model_provider, "available_cores", lambda: 1)
    folder, classified = dataset(tmp_path / "data", *CLASSES), list[int]()
    original = ImageClassifier.classify

    def classify(self: ImageClassifier, images: Any) -> list[Any]:
        if classified == [8]:
            classified.append(0)
            raise KeyError("interrupted")
        classified.append(len(images))
        return original(self, images)

    monkeypatch.setattr(ImageClassifier, "classify", classify)
    with pytest.raises(KeyError):
        await label(folder, model, tmp_path)
    assert load_dataset(folder).without_label() == [f"{index}.png" for index in range(IMAGES)]
    assert (await label(folder, model, tmp_path))[0] == IMAGES
    assert classified == [8, 0, IMAGES - 8]
    # Other weights in the same folder are another model.
    saved(model, initializer_range=0.5)
    await label(folder, model, tmp_path)
    assert sum(classified) == 2 * IMAGES


async def test_grey_images_can_be_labelled_by_a_model_for_colours_and_the_reverse(tmp_path: Path) -> None:
    grey = saved(tmp_path / "grey", num_channels=1)
    assert (await label(dataset(tmp_path / "colours", *CLASSES), grey, tmp_path))[0] == IMAGES
    coloured = saved(tmp_path / "coloured")
    assert (await label(dataset(tmp_path / "greys", *CLASSES, channels=1), coloured, tmp_path))[0] == IMAGES


async def test_a_model_without_a_common_class_or_without_a_head_is_refused(model: Path, tmp_path: Path) -> None:
    folder = dataset(tmp_path / "data", "zebra", "yak")
    with pytest.raises(LabelModelError, match=r"ant, bee, .* zebra, yak"):
        await label(folder, model, tmp_path)
    ViTModel(tiny_model().config).save_pretrained(model)
    with pytest.raises(LabelModelError, match=r"lacks the weights classifier\.bias"):
        await label(folder, model, tmp_path)


def test_a_missing_package_or_model_is_reported_before_a_run(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("huggingface_hub.constants.ENDPOINT", "http://127.0.0.1:1")
    with pytest.raises(LabelModelError, match="folder 'no-such-model'"):
        check_provider("model:no-such-model", LabellerSettings())
    monkeypatch.setattr(providers, "find_spec", lambda name: None if name == "torch" else name)
    with pytest.raises(LabelModelError, match="needs the package torch") as raised:
        check_provider(f"model:{tmp_path}", LabellerSettings())
    assert "install" in raised.value.hint or "make setup-dev" in raised.value.hint


async def test_probabilities_are_cached(model: Path, tmp_path: Path) -> None:
    images = load_dataset(dataset(tmp_path / "data")).images
    settings = LabellerSettings(cache=tmp_path / "cache.sqlite")
    spec = LabellingSpec.model_validate({"provider": f"model:{model}"})

    async def probabilities() -> list[dict[str, float]]:
        async with providers.model_labeller((CLASSES[0], "other"), spec, settings) as labeller:
            return [dict(raw_label.probabilities) for raw_label in await labeller.raw_labels(images)]

    computed = await probabilities()
    # The class for everything else has the probabilities of the model's other classes.
    assert [sum(of_image.values()) for of_image in computed] == pytest.approx([1] * IMAGES, abs=1e-4)
    assert await probabilities() == computed
