"""Give small public photos the size, the grain and the metadata of those from a phone."""

from __future__ import annotations

from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import numpy as np
from PIL import Image, ImageChops

from fedbus.agents.runtime.machine import available_cores

WIDTH, HEIGHT = 4_032, 3_024
_GRAIN = 4.0
"""The deviation in levels of 255. With `_QUALITY`, a file has 3 to 4 MB, as those of phones do."""
_QUALITY = 92
_ORIENTATION, _TURN_RIGHT = 0x0112, 6


def write_phone_photos(originals: Sequence[Path], count: int, folder: Path) -> list[Path]:
    """Write JPEG files of 12 megapixels. If the originals are too few, they are used again with other crops."""
    folder.mkdir()
    noise = np.random.default_rng(0).normal(128, _GRAIN, (HEIGHT, WIDTH)).astype(np.uint8)
    grain = Image.fromarray(noise).convert("RGB")

    def write(number: int) -> Path:
        repeats, index = divmod(number, len(originals))
        photo = Image.open(originals[index]).convert("RGB")
        exif = Image.Exif()
        if photo.height > photo.width:
            # A phone stores an upright photo on its side.
            photo = photo.transpose(Image.Transpose.ROTATE_90)
            exif[_ORIENTATION] = _TURN_RIGHT
        kept = 0.95**repeats
        box = (0, 0, kept * photo.width, kept * photo.height)
        large = ImageChops.add(photo.resize((WIDTH, HEIGHT), Image.Resampling.BICUBIC, box), grain, offset=-128)
        large.save(path := folder / f"IMG_{number:05}.jpg", quality=_QUALITY, exif=exif)
        return path

    with ThreadPoolExecutor(available_cores()) as threads:
        return [*threads.map(write, range(count))]
