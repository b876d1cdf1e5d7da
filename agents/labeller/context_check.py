"""Find out whether a server silently cuts requests that exceed its context, as Ollama does.

The model then answers without the image, or without some of the classes. The only trace is the number of tokens that
the server reports. If nothing is cut, an image adds as many tokens to the real prompt as to a prompt of a few words.
That holds for any tokenizer and any way of cutting.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Awaitable, Callable, Sequence
from typing import NamedTuple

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
_DEFAULT_CONTEXT = 4_096
"""The smallest of Ollama's defaults. Advising less would make things worse."""


class Cut(NamedTuple):
    """The tokens that a server has read of a request, and the least that the whole request has."""

    read: int
    sent: int


class ContextCheck:
    """Checks one prompt, with four further requests for each size of images."""

    def __init__(self, prompt: Prompt, count_tokens: CountTokens) -> None:
        self._prompt = prompt
        self._count_tokens = count_tokens
        self._cut_by_shape: dict[tuple[int, ...], Cut | None] = {}
        self._checking = asyncio.Lock()

    async def cut_of(self, image: NDArray[np.uint8], reported_tokens: int) -> Cut | None:
        """Return how the request about this image was cut, or None. A server that reports no tokens passes."""
        if reported_tokens < CHECKED_FROM:
            return None
        async with self._checking:
            if image.shape not in self._cut_by_shape:
                self._cut_by_shape[image.shape] = await self._measure(image)
            return self._cut_by_shape[image.shape]

    async def _measure(self, image: NDArray[np.uint8]) -> Cut | None:
        short_prompt = Prompt(("object",), self._prompt.detail)
        # The count in the real reply may include the model's thoughts, so that request is counted again.
        text_and_image = await self._count_tokens(self._prompt, [image])
        text = await self._count_tokens(self._prompt, [])
        short_text = await self._count_tokens(short_prompt, [])
        short_text_and_image = await self._count_tokens(short_prompt, [image])
        if not (text_and_image and text and short_text and short_text_and_image):
            return None
        image_tokens = short_text_and_image - short_text
        whole = text + image_tokens
        return Cut(read=text_and_image, sent=whole) if text_and_image < whole - _TOLERANCE else None


def needed_context(prompt: Prompt, *, too_small: int = 0) -> int:
    """Return a context in tokens for the prompt, an image and the reply: a power of two above ``too_small``."""
    tokens = math.ceil(len(prompt.system) / CHARACTERS_PER_TOKEN) + _IMAGE_TOKENS + prompt.most_reply_tokens(1)
    return max(_DEFAULT_CONTEXT, 1 << max(tokens, too_small).bit_length())
