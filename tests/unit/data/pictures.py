"""Images for tests. They stay distinct after scaling."""

from __future__ import annotations

from pathlib import Path

import numpy as np
from PIL import Image

from fedbus.data.dataset import load_dataset


def picture(seed: int, size: tuple[int, int] = (120, 90)) -> Image.Image:
    """Return a smooth random RGB image for a seed."""
    coarse = np.random.default_rng(seed).integers(0, 256, (6, 6, 3), dtype=np.uint8)
    return Image.fromarray(coarse).resize(size, Image.Resampling.BICUBIC)


def save(image: Image.Image, path: Path, **options: object) -> Path:
    path.parent.mkdir(parents=True, exist_ok=True)
    image.save(path, **options)
    return path


def labels_by_picture(folder: Path) -> dict[str, int]:
    """Return the labels of a dataset's images by file, because preparation shuffles the images."""
    dataset = load_dataset(folder)
    return dict(zip((entry.source for entry in dataset.manifest.entries), dataset.labels.tolist(), strict=True))
