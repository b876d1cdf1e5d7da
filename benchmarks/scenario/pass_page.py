"""Prepare the page in ``tab/``, which passes photos through a model, for ``passes.py`` and ``backbones.py``."""

from __future__ import annotations

import random
import subprocess
from pathlib import Path

import numpy as np
from PIL import Image

from fedbus.artifacts.engines.sessions import Floats
from fedbus.artifacts.model_specs import ImageSpec
from fedbus.artifacts.pixels import pixel_table, to_pixel_values

TAB = Path(__file__).parent / "tab"
BATCH = 6
"""Photos at a time, as many as a photo has copies."""


def install_libraries() -> None:
    """Install the other libraries that the page imports, unless it has them."""
    if not (TAB / "node_modules").exists():
        subprocess.run(["npm", "ci", "--silent", "--ignore-scripts", "--no-audit", "--no-fund"], cwd=TAB, check=True)


def sample_photos(folder: Path, count: int) -> list[Path]:
    """Return at most this many photos from a folder and those below it, and always the same ones."""
    photos = sorted(path for path in folder.rglob("*") if path.suffix.lower() in Image.registered_extensions())
    return random.Random(0).sample(photos, min(count, len(photos)))


def model_inputs(photos: list[Path], spec: ImageSpec) -> Floats:
    """Return whole photos as a model takes them."""
    images = [np.asarray(Image.open(path).convert("RGB").resize((spec.width, spec.height))) for path in photos]
    return to_pixel_values(np.stack(images), pixel_table(spec.mean, spec.std))
