"""Labels from the names of classes, with SigLIP 2's real weights."""

import numpy as np
import pytest
from matplotlib.cbook import get_sample_data
from PIL import Image

from fedbus.agents.core.labels.errors import LabelModelError
from fedbus.agents.core.labels.labels import RawLabel
from fedbus.agents.core.schemas.run_config import SIGLIP
from fedbus.agents.labeller.classifiers import open_classifier
from fedbus.agents.labeller.siglip import Siglip
from fedbus.agents.labeller.zero_shot import ZeroShotClassifier, captions_of
from fedbus.agents.runtime.feature_store import shared_features
from tests.support.hub import hub_model


@pytest.mark.large
def test_siglip_agrees_with_transformers_and_labels_only_photos_of_the_classes():
    # One test has all these cases, because converting the model takes longer than they do.
    import torch
    from transformers import AutoModel, AutoProcessor

    with Image.open(get_sample_data("grace_hopper.jpg", asfileobj=False)) as file:
        officer = file.copy()
    classes = ("zebra", "onion", "B7")
    descriptions = {"B7": "A woman in the uniform of a navy officer."}
    captions = captions_of(classes, descriptions)
    with hub_model(SIGLIP), torch.inference_mode():
        texts = [caption.lower() for caption in captions]
        processor = AutoProcessor.from_pretrained(SIGLIP)
        inputs = processor(text=texts, images=officer, padding="max_length", max_length=64, return_tensors="pt")
        expected = AutoModel.from_pretrained(SIGLIP)(**inputs)
        model = Siglip(SIGLIP, shared_features())
        embedded = model.embed_texts(captions)
        np.testing.assert_allclose(embedded, expected.text_embeds.numpy(), atol=1e-4)
        logits = model.logits(model.embed_image(officer), embedded)
        np.testing.assert_allclose(logits, expected.logits_per_image[0].numpy(), atol=1)

        described = open_classifier(SIGLIP, classes, 0.4, descriptions)
        grey = np.asarray(officer.convert("L"))[..., None]
        assert described.classify([np.asarray(officer), grey]) == [RawLabel("B7", "")] * 2
        without_her = open_classifier(SIGLIP, classes[:2], 0.4)
        assert without_her.classify([np.asarray(officer)])[0].failure == "unknown"
        with pytest.raises(LabelModelError, match="reads 64 tokens"):
            model.embed_texts(["onion " * 64])


class GivenLogits:
    version = "1"

    def __init__(self, at_a_glance=()):
        self.at_a_glance = at_a_glance

    def embed_texts(self, texts):
        return texts

    def embed_image(self, picture, lines=None):
        return np.array(self.at_a_glance if lines else [-9, 0, -9])

    def logits(self, image, texts):
        return image


@pytest.mark.parametrize(
    ("at_a_glance", "expected"),
    [
        # The logits are those of leek, onion and a broad name.
        ([0, -2, -9], RawLabel("leek", "")),
        ([-8, -9, -9], RawLabel("leek", "unknown")),
        ([-4.5, -9, -9], RawLabel("leek", "")),
        ([-5.5, -9, -1], RawLabel("leek", "unknown")),
        ([-2.5, -9, -1], RawLabel("leek", "")),
        ([0, -0.5, -9], RawLabel("onion", "")),
        ([-6, -9, -9], RawLabel("onion", "")),
    ],
)
def test_a_clear_glance_decides_and_an_unclear_one_is_followed_by_a_full_pass(at_a_glance, expected):
    classifier = ZeroShotClassifier(GivenLogits(at_a_glance), ("leek", "onion"), 0.4, {}, glance=(0, 1))
    assert classifier.classify([np.zeros((4, 4, 3), np.uint8)]) == [expected]


def test_the_class_for_everything_else_gets_the_photos_that_fit_no_caption():
    classifier = ZeroShotClassifier(GivenLogits([-9, -9, -1]), ("leek", "other", "onion"), 0.4, {}, glance=(0, 1))
    (raw_label,) = classifier.classify([np.zeros((4, 4, 3), np.uint8)])
    assert raw_label == RawLabel("other", "")
    assert dict(raw_label.probabilities) == pytest.approx({"other": 0.987, "leek": 0.007, "onion": 0.007}, abs=1e-3)


def test_another_description_or_limit_outdates_the_cached_labels():
    settings = [(0.4, {}), (0.5, {}), (0.4, {"leek": "long and green"})]
    versions = {ZeroShotClassifier(GivenLogits(), ("leek", "onion"), *each, None).version for each in settings}
    assert len(versions) == len(settings)
