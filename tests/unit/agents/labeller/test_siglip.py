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
        (features,) = model.image_features([np.asarray(officer)])
        logits = model.scale * embedded @ features / np.linalg.norm(features) + model.bias
        np.testing.assert_allclose(logits, expected.logits_per_image[0].numpy(), atol=1)

        described = open_classifier(SIGLIP, classes, 0.4, descriptions)
        grey = np.asarray(officer.convert("L"))[..., None]
        assert described.classify([np.asarray(officer), grey]) == [RawLabel("B7", "")] * 2
        without_her = open_classifier(SIGLIP, classes[:2], 0.4)
        assert without_her.classify([np.asarray(officer)])[0].failure == "unknown"
        with pytest.raises(LabelModelError, match="reads 64 tokens"):
            open_classifier(SIGLIP, ("leek", "onion " * 64), 0.4)


class GivenLogits:
    """Its captions are the axes, and an image is its logits for leek, onion and a broad name."""

    version = "1"
    scale = 100.0
    bias = -10.0

    def embed_texts(self, texts):
        return np.eye(4, dtype=np.float32)[np.minimum(np.arange(len(texts)), 2)]

    def image_features(self, images):
        cosines = (np.array(images) - self.bias) / self.scale
        return 7 * np.column_stack([cosines, np.sqrt(1 - np.square(cosines).sum(axis=1))])


@pytest.mark.parametrize(
    ("logits", "expected"),
    [
        ([0, -2, -9], RawLabel("leek", "")),
        ([-8.5, -9, -9], RawLabel("leek", "unknown")),
        # A vague name fits poorly, but far better than any broad caption.
        ([-8.5, -12, -11], RawLabel("leek", "")),
        ([-10, -12, -14], RawLabel("leek", "unknown")),
        ([-4.5, -9, -9], RawLabel("leek", "")),
        ([-5.5, -9, -1], RawLabel("leek", "unknown")),
        ([-2.5, -9, -1], RawLabel("leek", "")),
        # Neither class has 40 %, but both together have.
        ([-6.1, -6, -6], RawLabel("onion", "")),
    ],
)
def test_only_a_photo_of_no_class_stays_without_a_label(logits, expected):
    (raw_label,) = ZeroShotClassifier(GivenLogits(), ("leek", "onion"), 0.4, {}).classify([logits])
    assert raw_label == expected
    assert len(raw_label.probabilities) == 2
    assert np.linalg.norm(np.frombuffer(raw_label.embedding, "<f2")) == pytest.approx(1, abs=1e-3)


def test_many_unrelated_classes_do_not_add_up_to_a_label():
    class WithManyClasses(GivenLogits):
        def embed_texts(self, texts):
            return np.eye(4, dtype=np.float32)[[0 if "kind" in text else 2 for text in texts]]

    classifier = ZeroShotClassifier(WithManyClasses(), [f"kind {number}" for number in range(30)], 0.4, {})
    assert [raw_label.failure for raw_label in classifier.classify([[-8, 0, -8], [-5, 0, -8]])] == ["unknown", ""]


def test_a_class_does_not_compete_with_its_own_broad_caption():
    assert sum("person" in caption.lower() for caption in captions_of(("dog", "Person"), {})) == 1


def test_the_class_for_everything_else_gets_the_photos_that_fit_no_caption():
    classifier = ZeroShotClassifier(GivenLogits(), ("leek", "other", "onion"), 0.4, {})
    (raw_label,) = classifier.classify([[-9, -9, -1]])
    assert raw_label == RawLabel("other", "")
    assert dict(raw_label.probabilities) == pytest.approx({"other": 0.987, "leek": 0.007, "onion": 0.007}, abs=1e-3)


def test_another_description_or_limit_outdates_the_cached_labels():
    settings = [(0.4, {}), (0.5, {}), (0.4, {"leek": "long and green"})]
    versions = {ZeroShotClassifier(GivenLogits(), ("leek", "onion"), *each).version for each in settings}
    assert len(versions) == len(settings)
