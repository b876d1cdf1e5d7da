"""Settings of the labeller from the environment: ``FEDBUS_LABELLER_…``, ``FEDBUS_LABELS_FILE`` and ``OPENAI_…``."""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path
from typing import Annotated, Any
from urllib.parse import urlsplit

from pydantic import BeforeValidator, Field, SecretStr, ValidationError, WrapValidator
from pydantic_settings import BaseSettings, NoDecode, SettingsConfigDict

from fedbus.agents.core.labels.errors import ApiAddressError, ApiKeyMissingError, ApiKeyUnusableError
from fedbus.agents.core.schemas.run_config import CONVNEXT, SIGLIP
from fedbus.agents.labeller.known_models import CONVNEXT_MIN_PROBABILITY, traits_of
from fedbus.agents.runtime.machine import cache_folder
from fedbus.agents.runtime.network import has_valid_host
from fedbus.bus.process.logs import without_login

OTHER_LABELLER = (
    " where you start fedbus up, fedbus demo or fedbus agent labeller, or use a labeller without a key: "
    f"--labeller model:{CONVNEXT}, or model:{SIGLIP} for your own classes"
)
"""End of the hint for a missing API key of a run."""
_RESERVED = ("messages", "model", "n", "stream")
"""Parameters that the operator cannot set: they come from the run, or would change the format of the reply."""


def is_openai(base_url: str | None) -> bool:
    """Return whether an API's address is OpenAI's own, which is the default."""
    return not base_url or f".{urlsplit(base_url).hostname}".endswith(".openai.com")


def _parameters(value: Any) -> Any:
    """Parse the JSON object of an environment variable, and reject reserved parameters."""
    if isinstance(value, str):
        try:
            value = json.loads(value)
        except ValueError:
            value = None
    if not isinstance(value, dict):
        raise ValueError('it is not a JSON object such as {"reasoning_effort": "low"}')
    for name in _RESERVED:
        if name in value:
            raise ValueError(f"{name} cannot be set here")
    return value


def _probability(value: object, validate: Callable[[object], float]) -> float:
    """Validate a probability. The error explains how to write one, because people tend to give it in percent."""
    try:
        return validate(value)
    except ValidationError:
        raise ValueError("it is not a number from 0 to below 1; write 0.4 for 40 %") from None


class LabellerSettings(BaseSettings):
    """Settings of the labeller on this machine.

    The provider of the labels, such as ``openai``, and the model are settings of each run.
    """

    model_config = SettingsConfigDict(env_prefix="FEDBUS_LABELLER_", env_ignore_empty=True, populate_by_name=True)

    cache: Path = Field(
        default_factory=lambda: cache_folder() / "labels.sqlite",
        description="SQLite file with the answers of models. Default: `~/.cache/fedbus/labels.sqlite`",
    )
    labels_file: Path | None = Field(
        default=None,
        validation_alias="FEDBUS_LABELS_FILE",
        description="file of the provider `recorded`, written by `fedbus data labels run`, `review` or `match`",
    )
    prices: Path | None = Field(
        default=None, description="TOML file with the [prices](../browsers/labels.md#costs) of further models"
    )
    request: Annotated[dict[str, Any], NoDecode, BeforeValidator(_parameters)] = Field(
        default_factory=dict,
        description="JSON object with [further parameters](../browsers/labels.md#request-parameters) for each request; "
        "null removes one",
    )
    sees_all_images: bool = Field(
        default=False,
        description="the server at `OPENAI_BASE_URL` never cuts a request silently, so it may get "
        "[several images at once](../browsers/labels.md#other-servers), as OpenAI's does",
    )
    max_cost: float | None = Field(default=None, gt=0, description="US dollars that one run may spend")
    attempts: int = Field(
        default=6, ge=1, le=20, description="attempts for each request; at most 3 until the API has answered one"
    )
    request_timeout_s: float = Field(default=60.0, gt=0, le=3_600, description="seconds for each request")
    max_backoff_s: float = Field(
        default=30.0,
        gt=0,
        le=3_600,
        description="longest wait between attempts in seconds, unless the API asks for more",
    )
    match_threshold: float = Field(
        default=88.0, ge=0, le=100, description="minimum similarity for answers that are spelled differently"
    )
    min_probability: Annotated[float, Field(ge=0, lt=1), WrapValidator(_probability)] = Field(
        default=0.4,
        description="probability that an image classifier must give its best class; other images get no label. "
        "SigLIP compares that class only with the choice of none. "
        f"The default for ConvNeXt-tiny is {CONVNEXT_MIN_PROBABILITY}",
    )
    openai_api_key: SecretStr | None = Field(
        default=None,
        validation_alias="OPENAI_API_KEY",
        description="for the provider [`openai`](../browsers/labels.md#label-through-an-api)",
    )
    openai_base_url: str | None = Field(
        default=None,
        validation_alias="OPENAI_BASE_URL",
        description="address of the API. Requests to this machine never use a proxy",
    )

    @property
    def server_sees_all(self) -> bool:
        """Whether the API is known to refuse a request that exceeds its context. Others may drop images from it."""
        return self.sees_all_images or is_openai(self.base_url())

    def images_per_request(self, wanted: int) -> int:
        """Return the number of images in a request. A model makes up raw labels for images that its server drops."""
        return wanted if self.server_sees_all else 1

    def min_probability_of(self, model: str) -> float:
        """Return the probability below which this image classifier gives no label."""
        own_default = traits_of(model).min_probability
        if own_default is not None and "min_probability" not in self.model_fields_set:
            return own_default
        return self.min_probability

    def base_url(self) -> str | None:
        """Return the address of the API, or None for OpenAI's own.

        Raises:
            ApiAddressError: it is not an HTTP URL.
        """
        url = self.openai_base_url
        if url is None:
            return None
        if not has_valid_host(url) or urlsplit(url).scheme not in ("http", "https"):
            raise ApiAddressError(
                f"OPENAI_BASE_URL is not a complete URL: {without_login(url)}",
                hint="write it as in http://127.0.0.1:11434/v1",
            )
        return url

    def api_key(self, *, other_labeller: str = OTHER_LABELLER) -> str:
        """Return the key for the API. ``other_labeller`` is the end of the hint if the key is missing.

        Raises:
            ApiKeyMissingError: ``OPENAI_API_KEY`` is not set.
            ApiKeyUnusableError: the key has characters that an HTTP header cannot contain.
        """
        key = self.openai_api_key.get_secret_value() if self.openai_api_key is not None else ""
        if not key:
            raise ApiKeyMissingError(
                "the labeller 'openai' needs an API key",
                hint=f"set OPENAI_API_KEY (any text for a local server at OPENAI_BASE_URL){other_labeller}",
            )
        if not all("!" <= character <= "~" for character in key):
            raise ApiKeyUnusableError(
                "OPENAI_API_KEY has spaces, line breaks or characters that are not ASCII",
                hint="copy the key again, without quotes and line breaks",
            )
        return key
