"""Mark the images of hostile users for a simulated backdoor attack.

The backdoor is that of Gu et al., BadNets: Identifying Vulnerabilities in the Machine Learning Model Supply Chain
(2017, arXiv 1708.06733). Images with a patch are trained as one target class. A model with the backdoor then takes any
image with the patch for that class, and is as accurate as before on others.
"""

from __future__ import annotations

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.rounds.user_selection import random_generator
from fedbus.agents.core.schemas.attacks import AttackSpec
from fedbus.agents.core.schemas.run_config import RunConfig

DEFAULT_PATCHED_SHARE = 0.5
"""Default fraction of a hostile user's images with the patch. The others keep the model accurate."""
_SQUARES = 7
"""How many squares of the patch fit along the shorter side of an image: the patch has two by two of them. Models with
few trainable layers hardly learn a smaller one."""


def with_patch(images: NDArray[np.uint8]) -> NDArray[np.uint8]:
    """Return copies of the images, uint8 [n, height, width, channels], with the patch in the lower right corner.

    It is a checkerboard of two black and two white squares, so that it is visible on any background.
    """
    side = max(1, min(images.shape[1:3]) // _SQUARES)
    patched = images.copy()
    patched[:, -2 * side :, -2 * side :] = 0
    patched[:, -2 * side : -side, -2 * side : -side] = 255
    patched[:, -side:, -side:] = 255
    return patched


def patched_examples(config: RunConfig, spec: AttackSpec, user: str, examples: int) -> frozenset[int]:
    """Return the indices of a user's images that get the patch: a random share ``spec.strength``, and at least one."""
    count = max(1, round((spec.strength or DEFAULT_PATCHED_SHARE) * examples))
    generator = random_generator(config.seed, f"backdoor/{user}")
    return frozenset(generator.permutation(examples)[:count].tolist())
