"""What one would write without fedbus: ``python -m benchmarks.labels.plain_script PHOTOS BACKBONE``.

SigLIP 2 labels the photos, and a ridge regression learns these labels from the backbone's features.
"""

from __future__ import annotations

import importlib
import sys
from pathlib import Path

import torch
from PIL import Image
from transformers import AutoImageProcessor, AutoModel, AutoProcessor

LABELLER = "google/siglip2-base-patch16-224"
BATCH = 16
PENALTIES = (1, 100, 10_000)


@torch.inference_mode()
def main(photos: Path, source: str) -> None:
    """Print the accuracy of the labeller and of the model."""
    train = sorted(photos.glob("train/*"))
    test = sorted(photos.glob("test/*/*"))
    classes = sorted({photo.parent.name for photo in test})
    processor = AutoProcessor.from_pretrained(LABELLER)
    labeller = AutoModel.from_pretrained(LABELLER)
    backbone_processor = AutoImageProcessor.from_pretrained(source)
    backbone = AutoModel.from_pretrained(source)
    captions = [f"this is a photo of {name.lower()}." for name in classes]
    tokens = processor(text=captions, padding="max_length", max_length=64, return_tensors="pt")
    texts = torch.nn.functional.normalize(labeller.get_text_features(**tokens).pooler_output)

    labels = []
    features = []
    files = train + test
    for start in range(0, len(files), BATCH):
        images = [Image.open(file).convert("RGB") for file in files[start : start + BATCH]]
        embeddings = labeller.get_image_features(**processor(images=images, return_tensors="pt")).pooler_output
        labels += (embeddings @ texts.T).argmax(dim=1).tolist()
        features += backbone(**backbone_processor(images, return_tensors="pt")).last_hidden_state[:, 0].tolist()

    truth = [classes.index(photo.parent.name) for photo in test]
    ridge = importlib.import_module("sklearn.linear_model").RidgeClassifierCV(PENALTIES)
    head = ridge.fit(features[: len(train)], labels[: len(train)])
    right = sum(label == true for label, true in zip(labels[len(train) :], truth, strict=True))
    print(f"labeller {right / len(test):.1%}, model {head.score(features[len(train) :], truth):.1%}")


if __name__ == "__main__":
    main(Path(sys.argv[1]), sys.argv[2])
