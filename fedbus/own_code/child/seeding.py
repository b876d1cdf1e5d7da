"""Seed the global generators of Python, numpy and torch before each call of the user's code.

A simulation passes a seed of 32 bits. A live site also passes ``entropy``, a much longer secret number that replaces
the seed. Its code may draw privacy noise, and the server's operator could otherwise try all 2**32 seeds in a few hours,
and subtract that noise.
"""

from __future__ import annotations

import random
import sys
from typing import Any

import numpy as np

_TORCH_STATE_BYTES = 5056
"""The size of the CPU generator's state in the layout that ``_TORCH_WORDS`` assumes. Any other state is left alone."""
_TORCH_WORDS = slice(3, 3 + 624)
"""The position of the Mersenne Twister's words in the state of torch's CPU generator, if that is read as uint64."""


class Seeder:
    """Remembers the latest seed, because the code may import torch only during a call."""

    def __init__(self) -> None:
        self._seed = 0
        self._entropy: int | None = None

    def seed(self, seed: int, entropy: int | None) -> None:
        """Seed all generators, with ``entropy`` if there is any."""
        self._seed = seed % 2**32
        self._entropy = entropy
        if entropy is None:
            random.seed(self._seed)
            np.random.seed(self._seed)
        else:
            random.seed(self._words("random", 8).tobytes())
            np.random.seed(self._words("numpy", 8))
        if "torch" in sys.modules:
            self.seed_torch(sys.modules["torch"])

    def seed_torch(self, torch: Any) -> None:
        """Seed the generators of torch on all devices. Call this too when the user's code first imports torch."""
        if self._entropy is None:
            torch.manual_seed(self._seed)
            return
        torch.manual_seed(int(self._words("torch", 2).view(np.uint64)[0]))
        # A GPU's generator uses all 64 bits of that seed. The CPU's uses only 32, so its whole state is overwritten.
        state = torch.get_rng_state()
        if len(state) == _TORCH_STATE_BYTES:
            content = np.array(state.tolist(), np.uint8)
            content.view(np.uint64)[_TORCH_WORDS] = self._words("torch state", 624)
            torch.set_rng_state(torch.tensor(content.tolist(), dtype=torch.uint8, device="cpu"))

    def _words(self, generator: str, count: int) -> Any:
        """Derive ``count`` uint32 values from the entropy. Each name of a generator gives independent ones."""
        assert self._entropy is not None
        return np.random.SeedSequence([self._entropy, *generator.encode()]).generate_state(count)
