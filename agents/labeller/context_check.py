"""Find out whether a server silently cuts requests that exceed its context, as Ollama does.

The model then answers without the image, or without some of the classes. The only trace is the number of tokens that
the server reports. If nothing is cut, an image adds as many tokens to the real prompt as to a prompt of a few words.
That holds for any tokenizer and any way of cutting.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Awaitable, Callable, Sequence

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.labeller.costs import CHARACTERS_PER_TOKEN
from fedbus.agents.labeller.prompt import Prompt

CountTokens = Callable[[Prompt, Sequence[NDArray[np.uint8]]], Awaitable[int]]
"""Sends a request, and returns the prompt tokens that the server reports, or 0."""

CHECKED_FROM = 1_000
"""Reported tokens from which a request is checked. Contexts have 2,048 or more, and a cut leaves at least half."""
_TOLERANCE = 8
"""Tokens by which two counts of an image may differ, because the text around it can be split in another way."""
_IMAGE_TOKENS = 1_500
"""Room for an image. Most local models need 64 to 1,200 tokens."""


class ContextCheck:
    """Checks one prompt, with three further requests for each size of images."""

    def __init__(self, prompt: Prompt, count_tokens: CountTokens) -> None:
        self._prompt = prompt
        self._count_tokens = count_tokens
        self._is_cut_by_shape: dict[tuple[int, ...], bool] = {}
        self._checking = asyncio.Lock()

    async def was_cut(self, image: NDArray[np.uint8], reported_tokens: int) -> bool:
        """Return whether the request about this image was cut. A server that reports no tokens passes."""
        if reported_tokens < CHECKED_FROM:
            return False
        async with self._checking:
            if image.shape not in self._is_cut_by_shape:
                self._is_cut_by_shape[image.shape] = await self._lacks_tokens(image, reported_tokens)
            return self._is_cut_by_shape[image.shape]

    async def _lacks_tokens(self, image: NDArray[np.uint8], reported_tokens: int) -> bool:
        short_prompt = Prompt(("object",), self._prompt.detail)
        text = await self._count_tokens(self._prompt, [])
        short_text = await self._count_tokens(short_prompt, [])
        short_text_and_image = await self._count_tokens(short_prompt, [image])
        if not (text and short_text and short_text_and_image):
            return False
        image_tokens = short_text_and_image - short_text
        return reported_tokens < text + image_tokens - _TOLERANCE


def needed_context(prompt: Prompt, *, too_small: int = 0) -> int:
    """Return a context in tokens for the prompt, an image and the reply: a power of two above ``too_small``."""
    tokens = math.ceil(len(prompt.system) / CHARACTERS_PER_TOKEN) + _IMAGE_TOKENS + prompt.most_reply_tokens(1)
    return 1 << max(tokens, too_small).bit_length()
