"""Write the test images of Fashion-MNIST with half their contrast: `python experiments/half_contrast.py SOURCE FOLDER`.

Flower's baseline `flanders` trains on pixels scaled to -1..1, but evaluates with pixels scaled to 0..1. A model that
scales pixels to -1..1 sees these images as the baseline's evaluation does: grey level g becomes 127.5 + g / 2, rounded.
"""

from __future__ import annotations

import gzip
import shutil
import sys
from pathlib import Path

import numpy as np

IMAGES = "t10k-images-idx3-ubyte.gz"
LABELS = "t10k-labels-idx1-ubyte.gz"
HEADER = 16
"""Bytes before the pixels of an IDX file of images."""


def main() -> None:
    """Write both files into the folder."""
    source, folder = map(Path, sys.argv[1:])
    folder.mkdir(parents=True, exist_ok=True)
    content = gzip.decompress((source / IMAGES).read_bytes())
    pixels = np.frombuffer(content, np.uint8, offset=HEADER)
    brighter = np.rint(127.5 + pixels / 2).astype(np.uint8)
    (folder / IMAGES).write_bytes(gzip.compress(content[:HEADER] + brighter.tobytes(), mtime=0))
    shutil.copyfile(source / LABELS, folder / LABELS)


if __name__ == "__main__":
    main()
