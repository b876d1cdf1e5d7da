"""The image processor and the README.md of an exported model prepare images as `fedbus data prepare` does."""

from __future__ import annotations

import json
import re
from pathlib import Path
from typing import Any

import numpy as np
import pytest
import torch
from PIL import Image
from transformers import AutoImageProcessor, ViTForImageClassification

from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS
from fedbus.artifacts.building.build import build_artifacts
from fedbus.artifacts.exported.image_prediction import InferenceModel
from fedbus.artifacts.exported.image_processor import _size_settings, processor_settings
from fedbus.artifacts.exported.image_program import PICTURE
from fedbus.artifacts.exported.inference import inference_model
from fedbus.artifacts.exported.pretrained import find_config, write_pretrained
from fedbus.artifacts.exported.usage import usage_section
from fedbus.artifacts.manifest import STEP, ArtifactManifest, artifact_paths, load_manifest
from fedbus.artifacts.model_input import RESIZING_KEY, as_trained, describe_resizing, input_of
from fedbus.artifacts.options import BuildOptions
from fedbus.artifacts.sources.image_classifier import load_base, replace_head
from fedbus.artifacts.weights import read_weights
from fedbus.data.image_format import Resizing, as_size
from fedbus.data.image_processors import ImageSteps, steps_of
from fedbus.data.images.decoding import read_image
from tests.unit.artifacts.conftest import tiny_model
from tests.unit.data.pictures import picture

SETTINGS: dict[str, dict[str, Any]] = {
    "convnext": {"feature_extractor_type": "ConvNextFeatureExtractor", "size": 32, "crop_pct": 0.875},
    "resnet": {"feature_extractor_type": "ConvNextFeatureExtractor", "size": {"height": 32, "width": 32}},
    "deit": {"size": 36, "crop_size": 32},
    "efficientnet": {"size": 32},
    "levit": {"size": 32, "crop_size": 32},
    "mobilenet_v2": {"size": 36, "crop_size": {"height": 32, "width": 30}},
    "mobilevit": {"size": 36, "crop_size": 32},
    "poolformer": {"size": 32, "crop_size": 32},
    "vit": {"size": {"height": 32, "width": 30}, "resample": 3},
}
"""Settings of image processors by the type of their model."""


def manifest_of(steps: ImageSteps, **base: Any) -> ArtifactManifest:
    """Return the manifest of a model whose images are prepared in these steps, without its files."""
    bundled = load_manifest(DEFAULT_ARTIFACTS, verify=False)
    assert steps.size is not None
    facts = {"image_size": as_size(*steps.size), "channels": len(steps.mean), "mean": steps.mean, "std": steps.std}
    model = bundled.model.model_copy(update=facts)
    return bundled.model_copy(update={"model": model, "base": {"tensors": {}, **base}})


@pytest.mark.parametrize("model_type", SETTINGS)
@pytest.mark.parametrize("is_early", [False, True])
def test_the_exported_processor_and_program_prepare_images_as_the_training(
    model_type: str, is_early: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    steps, config = steps_of(SETTINGS[model_type], model_type), {"model_type": model_type}
    # Early artifacts do not say how images are resized. Their graphs do not swap the channels either.
    resizing = {} if is_early else {RESIZING_KEY: describe_resizing(steps.resizing)}
    manifest = manifest_of(steps, processor=SETTINGS[model_type], config=config, **resizing)
    write_pretrained(tmp_path, manifest, {}, config)
    picture(1, (67, 45)).save(tmp_path / PICTURE, "PNG")
    expected = input_of(manifest)
    image = read_image(tmp_path / PICTURE, expected.image, expected.resizing)

    monkeypatch.chdir(tmp_path)
    names: dict[str, Any] = {}
    exec(re.findall(r"```python\n(.*?)```", usage_section(manifest, pretrained=True), re.DOTALL)[0], names)
    assert np.array_equal(np.asarray(names["picture"]), image)

    pixels = ((image / 255 - steps.mean) / steps.std).transpose(2, 0, 1)
    processor = AutoImageProcessor.from_pretrained(tmp_path)
    found = processor(names["photo"], return_tensors="np")["pixel_values"][0]
    np.testing.assert_allclose(found, pixels[::-1] if steps.swaps_channels and not is_early else pixels, atol=2e-5)


def test_the_resizing_of_a_run_does_not_make_early_artifacts_swap_the_channels() -> None:
    settings = {"image_processor_type": "MobileViTImageProcessor", "size": 8, "crop_size": 8}
    steps = steps_of(settings)
    early = manifest_of(steps, processor=settings)
    assert steps.swaps_channels
    assert not steps_of(processor_settings(as_trained(early, steps.resizing, None))).swaps_channels


def test_a_processor_without_settings_is_written_in_full(tmp_path: Path) -> None:
    manifest = manifest_of(steps_of({"size": 32, "image_mean": 0.2, "image_std": 0.3}, channels=1))
    write_pretrained(tmp_path, manifest, {}, {"model_type": "vit"})
    found = AutoImageProcessor.from_pretrained(tmp_path)(Image.new("L", (9, 9), 51), return_tensors="np")
    assert found["pixel_values"].shape == (1, 1, 32, 32)
    np.testing.assert_allclose(found["pixel_values"], 0, atol=1e-6)


def save_model_for_blue_green_red(folder: Path) -> str:
    tiny_model(num_hidden_layers=1).save_pretrained(folder)
    settings = {"image_processor_type": "MobileViTImageProcessor", "size": 8, "crop_size": 8}
    (folder / "preprocessor_config.json").write_text(json.dumps(settings))
    return str(folder)


def test_a_model_for_blue_green_and_red_is_loaded_for_usual_images(tmp_path: Path) -> None:
    base = load_base(save_model_for_blue_green_red(tmp_path))
    with_head = replace_head(base, ["cat", "dog"], seed=0)
    pixels = torch.rand(2, 3, 8, 8, generator=torch.Generator().manual_seed(0))
    saved = tiny_model(num_hidden_layers=1)
    with torch.no_grad():
        torch.testing.assert_close(base.module(pixels).logits, saved(pixels.flip(1)).logits)
        body = with_head.model.eval().vit(pixels).last_hidden_state
        torch.testing.assert_close(body, saved.vit(pixels.flip(1)).last_hidden_state)


@pytest.mark.large
def test_exported_models_for_blue_green_and_red_predict_the_same(tmp_path: Path) -> None:
    base = load_base(save_model_for_blue_green_red(tmp_path / "base"), classes=["cat", "dog"])
    manifest = build_artifacts(base, BuildOptions("head", engines=(STEP,)), tmp_path / "built", command="test")
    files = artifact_paths(manifest, tmp_path / "built")
    weights = read_weights(manifest, files, np.fromfile(files["trainable"], "<f4"))
    image = np.random.default_rng(0).integers(0, 256, (8, 8, 3), np.uint8)
    found = InferenceModel(inference_model(manifest, files, weights)).logits(image[None])

    write_pretrained(tmp_path / "out", manifest, weights, find_config(manifest, weights, ()))
    model = ViTForImageClassification.from_pretrained(tmp_path / "out").eval()
    pixels = AutoImageProcessor.from_pretrained(tmp_path / "out")(image, return_tensors="pt")
    np.testing.assert_allclose(pixels["pixel_values"][0, 0], image[..., 2] / 255, atol=1e-6)
    np.testing.assert_allclose(found, model(**pixels).logits.detach().numpy(), rtol=1e-4, atol=1e-6)


def test_an_image_is_stretched_to_its_height_and_width_before_the_crop() -> None:
    crop = {"height": 32, "width": 30}
    settings = _size_settings(Resizing(whole=(40, 36)), crop)
    assert (settings["size"], settings["crop_size"]) == ({"height": 40, "width": 36}, crop)
