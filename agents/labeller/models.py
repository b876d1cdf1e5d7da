"""Look up the price of a model, its tokens per image, and the date on which OpenAI shuts it down."""

from __future__ import annotations

import re
import tomllib
from collections.abc import Mapping
from datetime import UTC, date, datetime
from functools import cache
from importlib.resources import files
from pathlib import Path
from typing import TypeVar
from urllib.parse import urlsplit

from pydantic import BaseModel, ConfigDict, Field, ValidationError

from fedbus.agents.core.labels.errors import LabellingError
from fedbus.agents.core.schemas.run_config import DEFAULT_LABEL_MODEL
from fedbus.agents.labeller.settings import LabellerSettings
from fedbus.bus.schemas.problems import describe_error
from fedbus.data.encodings import read_text

_DATED = re.compile(r"-\d{4}-\d{2}-\d{2}$")
_MILLION = 1_000_000
T = TypeVar("T")


class ModelFacts(BaseModel):
    """Entry of one model: prices in US dollars per million tokens, and the tokens of an image."""

    model_config = ConfigDict(frozen=True, extra="forbid")

    input: float | None = Field(default=None, ge=0)
    output: float | None = Field(default=None, ge=0)
    image_base: float = Field(default=0, ge=0, description="tokens of each image, whatever its size")
    image_tile: float = Field(default=0, ge=0, description="tokens of a 512-pixel tile, at high detail only")
    image_patch: float = Field(default=0, ge=0, description="tokens of a 32-pixel patch")
    reasoning_effort: str | None = Field(default=None, description="value of the request parameter with this name")
    as_of: date | None = Field(default=None, description="the day on which the price was read")
    source: str = ""

    def cost(self, prompt_tokens: int, completion_tokens: int) -> float | None:
        """Return the price of these tokens in US dollars, or None if the model's price is unknown."""
        if self.input is None or self.output is None:
            return None
        return (prompt_tokens * self.input + completion_tokens * self.output) / _MILLION

    def completion_tokens(self, dollars: float, prompt_tokens: int) -> int:
        """Return the number of completion tokens that a sum pays for after the prompt. The price must be known."""
        assert self.input is not None
        assert self.output
        return int((dollars * _MILLION - prompt_tokens * self.input) / self.output)


_DEFAULT_IMAGE = {"image_base": 85.0, "image_tile": 170.0}
"""Tokens of an image for an entry without them. The numbers are those of GPT-4o. It needs more tokens for a small image
than GPT-6, so the estimated cost is probably not too low."""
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
        host = urlsplit(base_url).hostname if base_url else "api.openai.com"
        day = _entry({name: day for day, names in self.shutdowns.items() for name in names}, model)
        if day is None or not (f".{host}".endswith(".openai.com") or (is_missing and day <= today)):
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
        own = _table(read_text(path))
    except (OSError, UnicodeError, tomllib.TOMLDecodeError) as error:
        raise _unusable(path, str(error)) from None
    except ValidationError as error:
        raise _unusable(path, describe_error(error)) from None
    return ModelTable(models=shipped.models | own.models, shutdowns=shipped.shutdowns | own.shutdowns)


@cache
def _shipped() -> ModelTable:
    return _table((files("fedbus.agents.labeller") / "models.toml").read_text(encoding="utf-8"))


def _table(text: str) -> ModelTable:
    """Parse a table. An entry without a date or source gets those of the file."""
    table = ModelTable.model_validate(tomllib.loads(text))
    return table.model_copy(update={"models": {name: _complete(facts, table) for name, facts in table.models.items()}})


def _complete(facts: ModelFacts, table: ModelTable) -> ModelFacts:
    tokens = {} if facts.model_fields_set & {"image_base", "image_tile", "image_patch"} else _DEFAULT_IMAGE
    return facts.model_copy(
        update={"as_of": facts.as_of or table.as_of, "source": facts.source or table.source, **tokens}
    )


def _unusable(path: Path, what: str) -> LabellingError:
    return LabellingError(f"the price file {path} cannot be used: {what}", hint="check FEDBUS_LABELLER_PRICES")


def _entry(entries: Mapping[str, T], model: str) -> T | None:
    """Return a model's entry, or that of the same name without a date."""
    return entries.get(model, entries.get(_DATED.sub("", model)))
