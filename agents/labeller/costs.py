"""Look up the prices of the vision models that label images through an API, and estimate what a labelling will cost."""

from __future__ import annotations

import math
import re
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import UTC, date, datetime
from functools import cache
from importlib.resources import files
from pathlib import Path
from typing import Literal

import numpy as np
from numpy.typing import NDArray
from pydantic import BaseModel, ConfigDict, Field, ValidationError

from fedbus.agents.core.labels.errors import LabellingError
from fedbus.agents.core.schemas.run_config import DEFAULT_LABEL_MODEL
from fedbus.agents.labeller.prompt import Prompt
from fedbus.agents.labeller.settings import LabellerSettings, is_openai
from fedbus.bus.schemas.problems import describe_error
from fedbus.data.toml_text import decode_toml, parse_toml

_DATED = re.compile(r"-\d{4}-\d{2}-\d{2}$")
_MILLION = 1_000_000
_DEFAULT_IMAGE = {"image_base": 85.0, "image_tile": 170.0}
"""Tokens of an image for a model whose entry states none. The numbers are those of GPT-4o, which needs more tokens for
a small image than GPT-6. So the estimated cost is probably not too low."""
CHARACTERS_PER_TOKEN = 3.0
"""Low on purpose, so that a text is not estimated too short. English text has about four."""
_MESSAGE_TOKENS = 12
"""Tokens around each text and image of a request, rounded up."""
_MOST_PATCHES = 2_500
"""Maximum number of patches in an image at high detail, as for GPT-6. A photo of 12 megapixels is shrunk to 57 x 43
patches. These are 2,942 tokens at 1.2 per patch."""
_CACHED_FROM = 1_024
"""Tokens from which OpenAI writes a prompt into its cache, without being asked to."""
_SURELY_CACHED_FROM = 5 * _CACHED_FROM
"""Characters from which a text has that many tokens, even if its words are long."""
_WRITE_FACTOR = 1.25
"""Price of a token that is written into the cache, divided by that of other input. This ratio of GPT-6 applies to each
entry without ``cache_write``."""
Detail = Literal["low", "high"]


class ModelFacts(BaseModel):
    """Entry of one model: prices in US dollars per million tokens, and the tokens of an image."""

    model_config = ConfigDict(frozen=True, extra="forbid")

    input: float | None = Field(default=None, ge=0)
    output: float | None = Field(default=None, ge=0)
    cache_read: float | None = Field(default=None, ge=0, description="input from the provider's cache; else as input")
    cache_write: float | None = Field(default=None, ge=0, description="input that the provider writes into its cache")
    image_base: float = Field(default=0, ge=0, description="tokens of each image, whatever its size")
    image_tile: float = Field(default=0, ge=0, description="tokens of a 512-pixel tile, at high detail only")
    image_patch: float = Field(default=0, ge=0, description="tokens of a 32-pixel patch")
    reasoning_effort: str | None = Field(default=None, description="value of the request parameter with this name")
    as_of: date | None = Field(default=None, description="the day on which the price was read")
    source: str = ""

    def cost(
        self,
        prompt_tokens: int,
        completion_tokens: int,
        *,
        cached: int = 0,
        written: int | None = None,
        per_request: int = 0,
    ) -> float | None:
        """Return the price of these tokens in US dollars, or None if the model's price is unknown.

        Args:
            cached: the prompt tokens that were read from the provider's cache.
            written: those that were written into it. By default, these are all other tokens of a long prompt.
            per_request: the prompt tokens of one request, if the tokens belong to several.
        """
        if self.input is None or self.output is None:
            return None
        write_price = _WRITE_FACTOR * self.input if self.cache_write is None else self.cache_write
        read_price = self.input if self.cache_read is None else self.cache_read
        cached = min(cached, prompt_tokens)
        new = prompt_tokens - cached
        if written is None:
            written = new if (per_request or prompt_tokens) >= _CACHED_FROM else 0
        written = min(written, new)
        prompt_cost = cached * read_price + written * max(write_price, self.input) + (new - written) * self.input
        return (prompt_cost + completion_tokens * self.output) / _MILLION

    def needs_breakpoint(self, base_url: str | None) -> bool:
        """Return whether the model at this address caches as ``prompt_cache.py`` describes.

        The sign is that writes cost extra. Without a price, a model counts as a new one only at OpenAI itself.
        """
        if self.input is None:
            return is_openai(base_url)
        return self.input > 0 and (self.cache_write is None or self.cache_write > self.input)

    def completion_tokens(self, dollars: float, prompt_tokens: int) -> int:
        """Return the number of completion tokens that a sum pays for after the prompt. The price must be known."""
        assert self.output
        return int((dollars - (self.cost(prompt_tokens, 0) or 0.0)) * _MILLION / self.output)


UNKNOWN_MODEL = ModelFacts.model_validate(_DEFAULT_IMAGE)


class ModelTable(BaseModel):
    """Content of a TOML file with models. The shipped one is ``models.toml`` in this folder."""

    model_config = ConfigDict(frozen=True, extra="forbid")

    as_of: date | None = None
    source: str = ""
    models: dict[str, ModelFacts] = Field(default_factory=dict)
    shutdowns: dict[date, tuple[str, ...]] = Field(default_factory=dict)

    def facts(self, model: str) -> ModelFacts:
        """Return the entry of a model, or else ``UNKNOWN_MODEL``.

        A dated name such as ``gpt-4o-2024-08-06`` without an entry gets that of ``gpt-4o``.
        """
        return _entry(self.models, model) or UNKNOWN_MODEL

    def shutdown_notice(self, model: str, base_url: str | None, today: date, *, is_missing: bool = False) -> str:
        """Return a sentence with the date and the successor if OpenAI shuts this model down, else an empty string.

        The dates are not valid for other providers and local servers, but an address may also be a proxy for OpenAI. So
        for other addresses than OpenAI's, the sentence appears only from the date on, and only if the server does not
        know the model (``is_missing``).
        """
        day = _entry({name: day for day, names in self.shutdowns.items() for name in names}, model)
        if day is None:
            return ""
        is_gone = is_missing and day <= today
        if not (is_openai(base_url) or is_gone):
            return ""
        verb = "shuts" if day > today else "shut"
        return f"OpenAI {verb} {model} down on {written(day)}; use {DEFAULT_LABEL_MODEL} instead"


def shutdown_notice(model: str, settings: LabellerSettings, *, is_missing: bool = False) -> str:
    """Return today's notice about this model for the API of these settings, or an empty string."""
    today = datetime.now(UTC).date()
    return read_models(settings.prices).shutdown_notice(model, settings.openai_base_url, today, is_missing=is_missing)


def written(day: date) -> str:
    """Return a date as in ``14 January 2027``."""
    return f"{day.day} {day:%B %Y}"


def read_models(path: Path | None = None) -> ModelTable:
    """Return the shipped table, with the entries of the file at ``path`` added or replaced.

    Raises:
        LabellingError: the file cannot be read, or has another format.
    """
    shipped = _shipped()
    if path is None:
        return shipped
    try:
        added = _table(decode_toml(path.read_bytes()))
    except ValidationError as error:
        raise _unusable(path, describe_error(error)) from None
    except (OSError, ValueError) as error:
        raise _unusable(path, str(error)) from None
    return ModelTable(models=shipped.models | added.models, shutdowns=shipped.shutdowns | added.shutdowns)


@cache
def _shipped() -> ModelTable:
    return _table((files("fedbus.agents.labeller") / "models.toml").read_text(encoding="utf-8"))


def _table(text: str) -> ModelTable:
    """Parse a table. An entry without a date or source gets those of the file."""
    table = ModelTable.model_validate(parse_toml(text))
    return table.model_copy(update={"models": {name: _complete(facts, table) for name, facts in table.models.items()}})


def _complete(facts: ModelFacts, table: ModelTable) -> ModelFacts:
    """Fill in what an entry omits: the file's date and source, and the default tokens of an image."""
    tokens = {} if facts.model_fields_set & {"image_base", "image_tile", "image_patch"} else _DEFAULT_IMAGE
    return facts.model_copy(
        update={"as_of": facts.as_of or table.as_of, "source": facts.source or table.source, **tokens}
    )


def _unusable(path: Path, what: str) -> LabellingError:
    return LabellingError(f"the price file {path} cannot be used: {what}", hint="check FEDBUS_LABELLER_PRICES")


def _entry[T](entries: Mapping[str, T], model: str) -> T | None:
    """Return a model's entry, or that of the same name without a date."""
    return entries.get(model, entries.get(_DATED.sub("", model)))


@dataclass(frozen=True)
class Estimate:
    """Expected tokens and costs of a labelling. Costs are in US dollars, or None if the model's price is unknown.

    Attributes:
        cost: the cost if the provider reads nothing from its prompt cache.
        cost_with_cache: the cost if that cache works as requested.
    """

    images: int
    requests: int
    prompt_tokens: int
    completion_tokens: int
    cost: float | None
    cost_with_cache: float | None

    def __add__(self, other: Estimate) -> Estimate:
        return Estimate(
            self.images + other.images,
            self.requests + other.requests,
            self.prompt_tokens + other.prompt_tokens,
            self.completion_tokens + other.completion_tokens,
            _sum(self.cost, other.cost),
            _sum(self.cost_with_cache, other.cost_with_cache),
        )


def _sum(cost: float | None, other: float | None) -> float | None:
    return None if cost is None or other is None else cost + other


NO_COST = Estimate(0, 0, 0, 0, 0.0, 0.0)


def dollars(amount: float) -> str:
    """Return a sum of US dollars with at least two significant digits, as in ``$0.0021`` and ``$1.50``."""
    digits = 2 if amount <= 0 else max(2, 1 - math.floor(math.log10(amount)))
    return f"${amount:.{digits}f}"


def image_tokens(height: int, width: int, detail: Detail, facts: ModelFacts) -> int:
    """Return the prompt tokens of one image with this size in pixels.

    Models count either tiles of 512 pixels or patches of 32 pixels. For tiles, an image at high detail is shrunk to fit
    2048 x 2048, then until its shorter side is at most 768. For patches, an image at low detail is shrunk to fit
    512 x 512, and one at high detail has at most ``_MOST_PATCHES``.
    """
    tokens = facts.image_base
    if detail == "high" and facts.image_tile:
        scale = min(1.0, 2048 / max(height, width))
        scale *= min(1.0, 768 / (min(height, width) * scale))
        tokens += facts.image_tile * _squares(height * scale, width * scale, 512)
    if facts.image_patch:
        scale = min(1.0, 512 / max(height, width)) if detail == "low" else 1.0
        tokens += facts.image_patch * min(_MOST_PATCHES, _squares(height * scale, width * scale, 32))
    return math.ceil(tokens)


def _squares(height: float, width: float, side: int) -> int:
    """Return how many squares with this side cover an image."""
    return math.ceil(height / side) * math.ceil(width / side)


def estimate(
    images: int,
    like: NDArray[np.uint8],
    prompt: Prompt,
    facts: ModelFacts,
    images_per_request: int,
    *,
    cache_writes: int | None = None,
) -> Estimate:
    """Return the expected tokens and cost for a number of images that have the size of the image ``like``.

    Tokens for reasoning are not included, because only the replies show how many a model uses.

    ``cache_writes`` is the number of requests that write the classes into the provider's cache, from which the others
    read them. It is None if the requests have no breakpoint.
    """
    requests = math.ceil(images / images_per_request)
    text = prompt.system + prompt.schema_text(min(images, images_per_request)) if images else ""
    per_image = image_tokens(like.shape[0], like.shape[1], prompt.detail, facts) + _MESSAGE_TOKENS
    # A request has two messages: the system's with the instructions, and the user's with the images.
    text_tokens = math.ceil(len(text) / CHARACTERS_PER_TOKEN) + 2 * _MESSAGE_TOKENS
    prompt_tokens = requests * text_tokens + images * per_image
    largest_prompt = text_tokens + min(images, images_per_request) * per_image
    completion_tokens = images * prompt.reply_tokens + requests * _MESSAGE_TOKENS
    cost = facts.cost(prompt_tokens, completion_tokens, per_request=largest_prompt)
    cost_with_cache = cost
    if cache_writes is not None and len(text) >= _SURELY_CACHED_FROM:
        writes = min(cache_writes, requests)
        cached, written = (requests - writes) * text_tokens, writes * text_tokens
        cost_with_cache = facts.cost(prompt_tokens, completion_tokens, cached=cached, written=written)
    return Estimate(images, requests, prompt_tokens, completion_tokens, cost, cost_with_cache)
