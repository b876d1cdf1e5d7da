"""The labeller of the main job, with its real weights."""

import re
import subprocess
import sys

import numpy as np
import pytest
import torch
from huggingface_hub.constants import HF_HUB_CACHE
from matplotlib.cbook import get_sample_data
from PIL import Image
from safetensors.torch import load_file
from transformers import ConvNextConfig, ConvNextForImageClassification, ViTConfig
from transformers.utils import cached_file

from fedbus.agents.core.labels.labels import RawLabel
from fedbus.agents.core.labels.sources import image_digest
from fedbus.agents.core.schemas.run_config import CONVNEXT, LabellingSpec
from fedbus.agents.labeller.cache import open_cache
from fedbus.agents.labeller.classifiers import open_classifier
from fedbus.agents.labeller.convnext import ConvNext, float32_model
from fedbus.agents.labeller.image_classifier import ImageClassifier
from fedbus.agents.labeller.settings import LabellerSettings
from fedbus.data.dataset import load_dataset
from fedbus.data.preparing.options import Preparation
from fedbus.demo.labeller_ahead import LabellingAhead, labelling_ahead
from fedbus.preparing.datasets.from_files import prepare_data
from tests.support.dask_cluster import until
from tests.support.hub import hub_model

pytestmark = pytest.mark.large

NAMES_IN_TRANSFORMERS = {
    r"^stem\.0": "convnext.embeddings.patch_embeddings",
    r"^stem\.1": "convnext.embeddings.layernorm",
    r"^head\.norm": "convnext.layernorm",
    r"^head\.fc": "classifier",
    "^stages": "convnext.encoder.stages",
    "downsample": "downsampling_layer",
    "blocks": "layers",
    "conv_dw": "dwconv",
    r"\bnorm": "layernorm",
    r"mlp\.fc": "pwconv",
    "gamma": "layer_scale_parameter",
}


@pytest.fixture(autouse=True)
def weights_on_the_hub():
    with hub_model(CONVNEXT):
        yield


@pytest.fixture
def officer():
    with Image.open(get_sample_data("grace_hopper.jpg", asfileobj=False)) as photo:
        return photo.copy()


def renamed(name):
    for pattern, replacement in NAMES_IN_TRANSFORMERS.items():
        name = re.sub(pattern, replacement, name)
    return name


def test_the_graph_computes_what_transformers_computes_and_int8_stays_near_it(officer):
    weights = load_file(cached_file(CONVNEXT, "model.safetensors"))
    reference = ConvNextForImageClassification(ConvNextConfig(num_labels=1000, layer_norm_eps=1e-6)).eval()
    reference.load_state_dict({renamed(name): value for name, value in weights.items()})
    photo = officer.resize((224, 224))
    pixels = (np.asarray(photo) / 255 - [0.485, 0.456, 0.406]) / [0.229, 0.224, 0.225]
    with torch.inference_mode():
        expected = reference(torch.tensor(pixels).float().permute(2, 0, 1)[None]).logits.numpy()
    np.testing.assert_allclose(ConvNext(float32_model().SerializeToString()).logits([photo]), expected, atol=1e-3)
    assert np.std(ConvNext().logits([photo]) - expected) < 0.15 * np.std(expected)


def test_a_photo_gets_its_class_also_in_grey_and_an_empty_picture_gets_none(officer):
    classifier = ImageClassifier(CONVNEXT, ("zebra", "military uniform"), 0.2)
    assert classifier.classify([np.asarray(officer)]) == [RawLabel("military uniform", "")]
    assert classifier.classify([np.asarray(officer.convert("L"))[..., None]]) == [RawLabel("military uniform", "")]
    (empty,) = classifier.classify([np.zeros((8, 8, 3), np.uint8)])
    assert empty.failure == "unknown"


def test_another_process_labels_the_pixels_that_the_dataset_will_have(tmp_path, monkeypatch, officer):
    monkeypatch.setenv("HF_HUB_CACHE", HF_HUB_CACHE)
    classes = ("zebra", "military uniform")
    model, photos = tmp_path / "model", tmp_path / "photos"
    ViTConfig(id2label=dict(enumerate(classes))).save_pretrained(model)
    photos.mkdir()
    officer.save(photos / "officer.png")
    (folder,) = prepare_data(Preparation(photos, tmp_path / "data", model=model)).folders
    (image,) = load_dataset(folder).images
    (photos / "damaged.png").write_text("no photo")
    settings = LabellerSettings()
    version = open_classifier(CONVNEXT, classes, settings.min_probability_of(CONVNEXT)).version
    labelling = LabellingSpec(provider="model", model=CONVNEXT)
    job = LabellingAhead(photos=photos, model=str(model), labelling=labelling, classes=(), descriptions={})
    with open_cache(settings.cache, model=CONVNEXT, prompt=version) as cache, labelling_ahead(job):
        (answer,) = until(lambda: cache.find([image_digest(image)])).values()
    assert answer.text == "military uniform"


def test_opening_it_imports_neither_torch_nor_transformers():
    program = f"""
import sys
from fedbus.agents.labeller.image_classifier import open_model
print(len(open_model({CONVNEXT!r}).classes), "torch" in sys.modules or "transformers" in sys.modules)
"""
    assert subprocess.check_output([sys.executable, "-c", program], text=True).split() == ["1000", "False"]
