"""Predict a folder of photos with transformers, and write a CSV file: ``pipeline.py MODEL PHOTOS OUT``."""

from __future__ import annotations

import csv
import sys
from pathlib import Path

from transformers import pipeline


def main(model: str, folder: str, out: str) -> None:
    """Write the file and the class of each photo."""
    photos = sorted(Path(folder).iterdir())
    answers = pipeline("image-classification", model=model)(list(map(str, photos)), top_k=1)
    rows = [(photo.name, best["label"]) for photo, (best,) in zip(photos, answers, strict=True)]
    with open(out, "w", newline="", encoding="utf-8") as file:
        csv.writer(file).writerows([("file", "class"), *rows])


if __name__ == "__main__":
    main(*sys.argv[1:])
