"""Make a photo of a drawing on a white page, at a random position, size and angle."""

from __future__ import annotations

import numpy as np
from PIL import Image

SIDE = 256
"""Height and width of the photos, in pixels. Models for 224 pixels scale them down."""
TILT = 10
"""The most degrees by which a drawing is turned."""
SPAN = (0.7, 1.0)
"""The least and the most of a photo's side that its drawing spans."""


def photo(drawing: Image.Image, random: np.random.Generator) -> Image.Image:
    """Return a photo of a drawing that has a transparent background."""
    # Turning would blur a small drawing, so it is enlarged first.
    shown = _spanning(drawing, SIDE)
    shown = shown.rotate(random.uniform(-TILT, TILT), Image.Resampling.BICUBIC, expand=True)
    shown = _spanning(shown, SIDE * random.uniform(*SPAN))
    left, top = (int(random.integers(SIDE - extent + 1)) for extent in shown.size)
    page = Image.new("RGB", (SIDE, SIDE), "white")
    page.paste(shown, (left, top), shown)
    return page


def _spanning(drawing: Image.Image, pixels: float) -> Image.Image:
    """Return a drawing without its transparent margin, and with a longer side of this many pixels."""
    cropped = drawing.crop(drawing.getbbox())
    factor = pixels / max(cropped.size)
    width, height = (max(1, round(extent * factor)) for extent in cropped.size)
    return cropped.resize((width, height))
