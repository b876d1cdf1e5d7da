"""What one would write without fedbus: ``python -m benchmarks.labels.plain_script PHOTOS``.

Each photo passes once through SigLIP 2, in the processor's fastest float type. The embeddings give the labels, and a
ridge regression learns these from the same embeddings.
"""

from __future__ import annotations

import importlib
import sys
from pathlib import Path

import torch
from PIL import Image
from transformers import AutoModel, AutoProcessor

MODEL = "google/siglip2-base-patch16-224"
BATCH = 16
PENALTIES = (0.01, 0.1, 1, 10)


def fastest_type() -> torch.dtype:
    """Return bfloat16 if the processor computes in it. Elsewhere it is emulated, and slower than float32."""
    return torch.bfloat16 if torch.cpu._is_avx512_bf16_supported() else torch.float32


@torch.inference_mode()
def main(photos: Path) -> None:
    """Print the accuracy of the labeller and of the model."""
    train = sorted(photos.glob("train/*"))
    test = sorted(photos.glob("test/*/*"))
    classes = sorted({photo.parent.name for photo in test})
    processor = AutoProcessor.from_pretrained(MODEL)
    model = AutoModel.from_pretrained(MODEL, dtype=fastest_type())
    captions = [f"this is a photo of {name.lower()}." for name in classes]
    tokens = processor(text=captions, padding="max_length", max_length=64, return_tensors="pt")
    texts = torch.nn.functional.normalize(model.get_text_features(**tokens).pooler_output.float())

    batches = []
    files = train + test
    for start in range(0, len(files), BATCH):
        images = [Image.open(file).convert("RGB") for file in files[start : start + BATCH]]
        pixels = processor(images=images, return_tensors="pt").to(model.dtype)
        batches.append(model.get_image_features(**pixels).pooler_output.float())
    features = torch.nn.functional.normalize(torch.cat(batches))
    labels = (features @ texts.T).argmax(dim=1).tolist()

    truth = [classes.index(photo.parent.name) for photo in test]
    ridge = importlib.import_module("sklearn.linear_model").RidgeClassifierCV(PENALTIES)
    head = ridge.fit(features[: len(train)], labels[: len(train)])
    right = sum(label == true for label, true in zip(labels[len(train) :], truth, strict=True))
    print(f"labeller {right / len(test):.1%}, model {head.score(features[len(train) :], truth):.1%}")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
