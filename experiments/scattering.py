"""Write the ScatterNet features of Fashion-MNIST as two datasets: `python experiments/scattering.py SOURCE FOLDER`.

The scattering transform (Bruna and Mallat 2013, arXiv 1203.1513) filters an image with Morlet wavelets of two scales
and eight angles, takes magnitudes, and averages them locally. It gives 81 channels of 7 x 7 values. As in Tramèr and
Boneh 2021 (arXiv 2011.11660), each image's channels are then normalised in 27 groups. Nothing is learned from the data,
so the features cost no privacy.
"""

from __future__ import annotations

import math
import sys
from dataclasses import replace
from pathlib import Path

import numpy as np
import torch
from numpy.typing import NDArray
from torch.nn import functional

from fedbus.data.examples import write_examples
from fedbus.data.fashion_mnist import NOTICE, split_examples

ANGLES = 8
GROUPS = 27
WIDTH, FREQUENCY, SLANT = 0.8, 0.75 * math.pi, 0.5
"""Standard deviation in pixels, radians per pixel, and aspect ratio of the finest wavelet, as in Kymatio."""
AT_ONCE = 50
"""Images that are transformed at a time."""


def _gabor(width: float, frequency: float = 0.0, angle: float = 0.0, slant: float = 1.0) -> torch.Tensor:
    """Return a wave under a Gaussian window, complex [side, side]. It is cut off at 2.5 standard deviations."""
    radius = round(2.5 * width / slant)
    y, x = torch.meshgrid(*[torch.arange(-radius, radius + 1.0)] * 2, indexing="ij")
    along = y * math.cos(angle) + x * math.sin(angle)
    across = x * math.cos(angle) - y * math.sin(angle)
    window = torch.exp(-(along**2 + (slant * across) ** 2) / (2 * width**2))
    return torch.polar(window / window.sum(), frequency * along)


def _wavelets(scale: int) -> torch.Tensor:
    """Return the Morlet wavelets of all angles, complex [angles, side, side]. Each sums to 0."""
    angles = [(ANGLES // 2 - 1 - step) * math.pi / ANGLES for step in range(ANGLES)]
    waves = torch.stack([_gabor(WIDTH * scale, FREQUENCY / scale, angle, SLANT) for angle in angles])
    return waves - waves.sum((1, 2), keepdim=True) * waves.abs()


def _filtered(channels: torch.Tensor, filters: torch.Tensor, stride: int) -> torch.Tensor:
    """Apply each real filter to each channel of [n, channels, side, side]. Edges are reflected."""
    padded = functional.pad(channels, [filters.shape[-1] // 2] * 4, mode="reflect").flatten(0, 1)
    result = functional.conv2d(padded[:, None], filters[:, None], stride=stride)
    return result.reshape(len(channels), -1, *result.shape[2:])


def _magnitudes(channels: torch.Tensor, scale: int) -> torch.Tensor:
    wavelets = _wavelets(scale)
    return torch.hypot(_filtered(channels, wavelets.real, scale), _filtered(channels, wavelets.imag, scale))


def scatter(images: NDArray[np.uint8]) -> torch.Tensor:
    """Return the scattering transform of images [n, 28, 28, 1], float32 [n, 81, 7, 7]."""
    pixels = torch.from_numpy(images / np.float32(255)).permute(0, 3, 1, 2)
    fine = torch.cat([pixels, _magnitudes(pixels, 1)], 1)
    coarse = _magnitudes(fine, 2)
    return torch.cat(
        [_filtered(fine, _gabor(2 * WIDTH).real[None], 4), _filtered(coarse, _gabor(WIDTH).real[None], 2)], 1
    )


def features(images: NDArray[np.uint8]) -> NDArray[np.float32]:
    """Return the normalised features of images [n, 28, 28, 1], float32 [n, 3969]."""
    parts = (scatter(images[start : start + AT_ONCE]) for start in range(0, len(images), AT_ONCE))
    return np.concatenate([functional.group_norm(part, GROUPS).flatten(1).numpy() for part in parts])


def main() -> None:
    """Write the datasets `held_out` and `users` into the folder."""
    source, folder = map(Path, sys.argv[1:])
    for name, split in (("held_out", "test"), ("users", "train")):
        images = split_examples(split, source)
        examples = replace(images, values=features(images.values))
        write_examples(folder / name, examples, name=f"fashion-mnist scattering {split}", licence="MIT", notice=NOTICE)


if __name__ == "__main__":
    main()
