"""Compare the labeller SigLIP with the same model in PyTorch: ``python -m benchmarks.scenario.labelling SHOP``.

Both take turns on the same test photos, with one thread and without a cache. PyTorch computes in float32, and its
features become labels by the same rule. The last lines count the labels if only four of the classes are asked for.
"""

from __future__ import annotations

import argparse
import os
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
from benchmarks.scenario.judge import Floats
from fedbus.agents.core.labels.labels import RawLabel
from fedbus.agents.core.schemas.run_config import SIGLIP
from fedbus.agents.labeller.settings import LabellerSettings
from fedbus.agents.labeller.siglip import Siglip
from fedbus.agents.labeller.zero_shot import ZeroShotClassifier
from fedbus.agents.runtime.feature_store import shared_features
from fedbus.data.formats.part_names import TEST

BATCH = 4
FEW_CLASSES = ("Apple", "Avocado", "Leek", "Onion")


class InTorch:
    """SigLIP as transformers runs it."""

    def __init__(self) -> None:
        self._processor = AutoProcessor.from_pretrained(SIGLIP)
        self._model = AutoModel.from_pretrained(SIGLIP, dtype=torch.float32)

    def features(self, pictures: list[Image.Image]) -> Floats:
        """Return the features [n, width]."""
        pixels = self._processor(images=pictures, return_tensors="pt")
        return np.asarray(self._model.vision_model(**pixels).pooler_output)


def classifier_for(model: Siglip, classes: list[str]) -> ZeroShotClassifier:
    """Return the labeller with its default settings."""
    return ZeroShotClassifier(model, classes, LabellerSettings().min_probability, {})


def race(model: Siglip, classes: list[str], pictures: list[Image.Image], truth: list[str]) -> None:
    """Report the times, and how often the labels are the same."""
    classifier = classifier_for(model, classes)
    reference = InTorch()
    # This builds and opens the encoder.
    classifier.classify([np.zeros((1, 1, 3), np.uint8)])
    torch.set_num_threads(1)
    ours: list[RawLabel] = []
    theirs: list[RawLabel] = []
    our_s = their_s = 0.0
    for start in range(0, len(pictures), BATCH):
        batch = pictures[start : start + BATCH]
        began = time.thread_time()
        ours += classifier.classify([np.asarray(picture) for picture in batch])
        changed = time.thread_time()
        theirs += classifier.raw_labels(reference.features(batch))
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
        # The downloaded model stays where it is, because the hub's client has read this variable already.
        os.environ["XDG_CACHE_HOME"] = folder
        model = Siglip(SIGLIP, shared_features())
        race(model, sorted(set(photos.values())), pictures, truth)
        count_with_few_classes(model, pictures, truth)


if __name__ == "__main__":
    main()
