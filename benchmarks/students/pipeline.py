"""Predict a folder of photos with transformers, and write a CSV file: ``pipeline.py MODEL PHOTOS OUT``."""

from __future__ import annotations

import csv
import json
import sys
from collections.abc import Iterator
from pathlib import Path

import numpy as np
from transformers import AutoProcessor, SiglipVisionModel, pipeline
from transformers.image_utils import load_image

from fedbus.agents.core.schemas.run_config import SIGLIP


def _by_pipeline(model: Path, photos: list[str]) -> Iterator[str]:
    for (best,) in pipeline("image-classification", model=str(model))(photos, top_k=1):
        yield best["label"]


def _by_siglip(model: Path, photos: list[str]) -> Iterator[str]:
    """Apply the exported head to SigLIP's image embedding, which no classifier of transformers takes."""
    classes = json.loads((model / "model_info.json").read_bytes())["classes"]
    weights, bias = np.split(np.fromfile(model / "parameters.f32", "<f4"), [-len(classes)])
    weights = weights.reshape(len(classes), -1)
    encoder = SiglipVisionModel.from_pretrained(SIGLIP).requires_grad_(False)
    processor = AutoProcessor.from_pretrained(SIGLIP)
    for photo in photos:
        (embedding,) = encoder(**processor(images=load_image(photo), return_tensors="pt")).pooler_output.numpy()
        yield classes[np.argmax(weights @ embedding + bias)]


def main(model: Path, folder: Path, out: Path) -> None:
    """Write the file and the class of each photo."""
    photos = sorted(folder.iterdir())
    predict = _by_pipeline if (model / "config.json").exists() else _by_siglip
    rows = zip((photo.name for photo in photos), predict(model, list(map(str, photos))), strict=True)
    with out.open("w", newline="", encoding="utf-8") as file:
        csv.writer(file).writerows([("file", "class"), *rows])


if __name__ == "__main__":
    main(*map(Path, sys.argv[1:]))
