"""Compare the labeller SigLIP with the same model in PyTorch: ``python -m benchmarks.scenario.labelling SHOP``.

Both take turns on the same test photos, with one thread and without a cache. PyTorch computes in float32, and its
logits become labels by the same rule. The last lines count the labels if only four of the classes are asked for.
"""

from __future__ import annotations

import argparse
import tempfile
import time
from itertools import islice
from pathlib import Path

import numpy as np
import torch
from PIL import Image
from transformers import AutoModel, AutoProcessor

from benchmarks.common import report
from benchmarks.scenario import shop
from fedbus.agents.core.labels.labels import RawLabel
from fedbus.agents.core.schemas.run_config import SIGLIP
from fedbus.agents.labeller.known_models import traits_of
from fedbus.agents.labeller.settings import LabellerSettings
from fedbus.agents.labeller.siglip import Siglip
from fedbus.agents.labeller.siglip_graph import Floats
from fedbus.agents.labeller.zero_shot import ZeroShotClassifier, captions_of
from fedbus.agents.runtime.feature_store import SharedFeatures
from fedbus.data.formats.part_names import TEST

BATCH = 4
FEW_CLASSES = ("Apple", "Avocado", "Leek", "Onion")


class InTorch:
    """SigLIP as transformers runs it. The captions are embedded once."""

    def __init__(self, classes: list[str]) -> None:
        self._processor = AutoProcessor.from_pretrained(SIGLIP)
        self._model = AutoModel.from_pretrained(SIGLIP, dtype=torch.float32)
        captions = [caption.lower() for caption in captions_of(classes, {})]
        tokens = self._processor(text=captions, padding="max_length", max_length=64, return_tensors="pt")
        self._texts = torch.nn.functional.normalize(self._model.text_model(**tokens).pooler_output)

    def logits(self, pictures: list[Image.Image]) -> Floats:
        """Return the logits [n, captions]."""
        pixels = self._processor(images=pictures, return_tensors="pt")
        images = torch.nn.functional.normalize(self._model.vision_model(**pixels).pooler_output)
        return np.asarray(images @ self._texts.T * self._model.logit_scale.exp() + self._model.logit_bias)


def classifier_for(model: Siglip, classes: list[str]) -> ZeroShotClassifier:
    """Return the labeller with its default settings."""
    return ZeroShotClassifier(model, classes, LabellerSettings().min_probability, {}, traits_of(SIGLIP).glance)


def race(model: Siglip, classes: list[str], pictures: list[Image.Image], truth: list[str]) -> None:
    """Report the times, and how often the labels are the same."""
    classifier = classifier_for(model, classes)
    reference = InTorch(classes)
    torch.set_num_threads(1)
    ours: list[RawLabel] = []
    theirs: list[RawLabel] = []
    our_s = their_s = 0.0
    for start in range(0, len(pictures), BATCH):
        batch = pictures[start : start + BATCH]
        began = time.thread_time()
        ours += classifier.classify([np.asarray(picture) for picture in batch])
        changed = time.thread_time()
        theirs += map(classifier.raw_label, reference.logits(batch))
        our_s += changed - began
        their_s += time.thread_time() - changed
    is_same = [our == their for our, their in zip(ours, theirs, strict=True) if not their.failure]
    report(
        "labelling",
        ours=1000 * our_s / len(pictures),
        reference=1000 * their_s / len(pictures),
        unit="ms of CPU time for a photo",
        goal="at most 0.5, with 97 % of the same labels",
        labelled_by_torch=len(is_same),
        same_label=sum(is_same),
        accuracy=_accuracy(ours, truth),
        accuracy_of_torch=_accuracy(theirs, truth),
    )


def _accuracy(answers: list[RawLabel], truth: list[str]) -> float:
    return float(np.mean([answer.text == name for answer, name in zip(answers, truth, strict=True)]))


def count_with_few_classes(model: Siglip, pictures: list[Image.Image], truth: list[str]) -> None:
    """Print how many photos of the ``FEW_CLASSES`` get a label, and how many photos of other produce."""
    answers = classifier_for(model, list(FEW_CLASSES)).classify([np.asarray(picture) for picture in pictures])
    is_labelled = np.array([not answer.failure for answer in answers])
    is_wanted = np.isin(truth, FEW_CLASSES)
    for name, among in ((", ".join(FEW_CLASSES), is_wanted), ("other fruit and vegetables", ~is_wanted)):
        print(f"{name}: {is_labelled[among].sum()} of {among.sum()} photos get a label")


@torch.inference_mode()
def main() -> None:
    """Run both comparisons."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("shop", type=Path, help=shop.HELP)
    parser.add_argument("--photos", type=int, default=300)
    arguments = parser.parse_args()
    photos = shop.photos_of(arguments.shop, TEST, shop.coarse_class)
    chosen = dict(islice(photos.items(), arguments.photos))
    pictures = [Image.open(photo).convert("RGB") for photo in chosen]
    truth = list(chosen.values())
    with tempfile.TemporaryDirectory(prefix="fedbus-bench-") as folder:
        model = Siglip(SIGLIP, SharedFeatures(Path(folder, "empty.sqlite")))
        race(model, sorted(set(photos.values())), pictures, truth)
        count_with_few_classes(model, pictures, truth)


if __name__ == "__main__":
    main()
