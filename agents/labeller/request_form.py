"""Adapt the requests for image labels to an OpenAI-compatible server, by learning from its refusals.

Such servers differ in the parameters, the reply formats and the number of images that they accept. A reasoning model
also needs a *reserve*: tokens for its thinking, in addition to those of the reply.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping
from typing import Any, Literal

import openai

from fedbus.agents.labeller.api_errors import refused_parameter
from fedbus.agents.labeller.prompt import Prompt
from fedbus.agents.labeller.prompt_cache import CACHE_KEY, CACHE_OPTIONS, cache_parameters

FIRST_RESERVE = 2_048
"""Tokens allowed for reasoning, in addition to the raw labels, after the first reply that ran out of tokens."""
MOST_RESERVE = 32_768
"""Maximum tokens allowed for reasoning. A model that needs more counts as unable to answer."""
_RESERVE_GROWTH = 4
"""Factor by which the tokens for reasoning grow after each further reply that ran out of them."""
_STORE = "store"
"""The parameter that asks the provider not to keep a request."""
_OPTIONAL = ({CACHE_OPTIONS, CACHE_KEY}, {_STORE}, {CACHE_OPTIONS, CACHE_KEY, _STORE})
"""Sets of parameters that do not change the replies, in the order in which they are given up."""
_LIMITS = ("max_completion_tokens", "max_tokens")
"""Names of the token limit: OpenAI's present one, and the older one, which other servers get first.
Ollama silently ignores the present one, whereas a proxy for OpenAI refuses the older one with an error."""
Format = Literal["json_schema", "json_object"] | None
_FORMATS: tuple[Format, ...] = ("json_schema", "json_object", None)
"""The formats of a reply, the strictest first. Each refusal moves on to the next one."""
log = logging.getLogger(__name__)


class RequestForm:
    """Parameters that all requests of one labelling share. Refusals change them.

    In its methods, ``sent`` has the parameters of one request. ``reply_tokens`` is the part of its token limit that is
    not for reasoning.

    Args:
        own: the operator's parameters. They override those of this class, and None as a value removes a parameter.
        reasoning_effort: value of the parameter with this name, or None to leave it out.
        is_openai: whether the server is OpenAI's own.
        cache_key: the key for the provider's prompt cache, or None to send no parameters for that cache.
    """

    def __init__(
        self, *, own: Mapping[str, Any], reasoning_effort: str | None, is_openai: bool, cache_key: str | None = None
    ) -> None:
        self._most_images: int | None = None
        self._trial_limit: int | None = None
        """Limit for images in a request, which overrides the confirmed limit ``_most_images``.

        A refusal without a reason can be due to the number of images, or to one bad image. So the caller first sets
        this limit with ``try_fewer_images``, and lifts it again if one image was the cause."""
        self._overrides = own
        # Without ``store``, OpenAI keeps the requests of projects that log by default, with their images.
        self._parameters: dict[str, Any] = {"temperature": 0, _STORE: False}
        removes_cache = CACHE_OPTIONS in own and own[CACHE_OPTIONS] is None
        if cache_key is not None and not removes_cache:
            self._parameters |= cache_parameters(cache_key)
        if reasoning_effort is not None:
            self._parameters["reasoning_effort"] = reasoning_effort
        self._format: Format = "json_schema"
        # Other servers may ignore the schema.
        self._explains = not is_openai
        # If the operator has set or removed the limit, no second one is sent under the other name.
        prefers_present_name = is_openai or _LIMITS[0] in own
        self._limit_names = iter(_LIMITS if prefers_present_name else _LIMITS[::-1])
        self._limit_name = next(self._limit_names, None)
        self._reserve = 0
        """Tokens for reasoning in the next request. They never exceed ``_most_reserve``."""
        self._most_reserve = MOST_RESERVE
        """This ceiling only falls, so that the reserve cannot grow back to a size that the server has refused."""

    def parameters(self, prompt: Prompt, images: int) -> dict[str, Any]:
        """Return all arguments of a chat completion except the model and the messages."""
        parameters = dict(self._parameters)
        if self._format == "json_schema":
            schema = {"name": "labels", "strict": True, "schema": prompt.schema(images)}
            parameters["response_format"] = {"type": "json_schema", "json_schema": schema}
        elif self._format == "json_object":
            parameters["response_format"] = {"type": "json_object"}
        if self._limit_name is not None:
            parameters[self._limit_name] = prompt.most_reply_tokens(images) + self._reserve
        return {name: value for name, value in (parameters | dict(self._overrides)).items() if value is not None}

    def for_counting(self, prompt: Prompt) -> dict[str, Any]:
        """Return the arguments of a request that only serves to count the tokens of its prompt.

        They have no format, because Ollama then lets a model think first, and may count the thoughts as a part of the
        prompt. Nobody reads the reply, so it gets no tokens for reasoning either.
        """
        parameters = self.parameters(prompt, 1)
        parameters.pop("response_format", None)
        return self._with_reserve(parameters, prompt.most_reply_tokens(1), 0)

    def with_most_tokens(self, sent: Mapping[str, Any], reply_tokens: int) -> dict[str, Any]:
        """Return a request's arguments with the highest token limit. A limit of the operator stays."""
        return self._with_reserve(sent, reply_tokens, self._most_reserve)

    def _with_reserve(self, sent: Mapping[str, Any], reply_tokens: int, reserve: int) -> dict[str, Any]:
        limits = (name for name in _LIMITS if name in sent and name not in self._overrides)
        return {**sent, **dict.fromkeys(limits, reply_tokens + reserve)}

    def optional_sets(self, sent: Mapping[str, Any]) -> list[set[str]]:
        """Return the sets of parameters that a request can do without, in the order in which to try that."""
        found: list[set[str]] = []
        for optional in _OPTIONAL:
            names = (optional & sent.keys()) - self._overrides.keys()
            if names and names not in found:
                found.append(names)
        return found

    @property
    def explains_json(self) -> bool:
        """Whether the prompt has to describe the reply's format, because the server does not enforce it."""
        return self._explains or self._format != "json_schema"

    def explain_json(self) -> None:
        """Describe the format in later prompts, because the server accepted the schema and ignored it."""
        self._explains = True

    @property
    def most_images(self) -> int | None:
        """Largest number of images in a request, or None if no limit is known."""
        return self._trial_limit or self._most_images

    def limit_images(self, count: int) -> None:
        """Limit all later requests to ``count`` images."""
        if self.most_images is None or count < self.most_images:
            self._most_images = self._trial_limit = max(1, count)
            log.warning("the label API refused a request; later ones have at most %d image(s)", self._most_images)

    def try_fewer_images(self, count: int) -> None:
        """Limit requests to ``count`` images after an unexplained refusal. ``restore_limit`` undoes this."""
        if self.most_images is None or count < self.most_images:
            self._trial_limit = max(1, count)

    def restore_limit(self) -> None:
        """Undo ``try_fewer_images``, because one of the images caused the refusal."""
        self._trial_limit = None

    def avoid(self, error: openai.APIStatusError, sent: Mapping[str, Any]) -> bool:
        """Change later requests so that they avoid this refusal. Return False if a change cannot help.

        A change cannot help if the refusal names no parameter of the request, or one that the operator set.

        Parallel requests can be refused for the same reason. So the change depends on what was ``sent``, and is made
        once.
        """
        name = refused_parameter(error, sent.keys())
        return name is not None and self.leave_out(name, sent)

    def leave_out(self, name: str, sent: Mapping[str, Any]) -> bool:
        """Remove or replace a parameter that the server refused. Return False if the operator set it."""
        if name in self._overrides:
            return False
        before = (self._format, self._limit_name, len(self._parameters))
        if name == "response_format":
            tried = sent[name]["type"]
            # Take the format after the refused one, unless a parallel request has already moved further.
            self._format = _FORMATS[max(_FORMATS.index(tried) + 1, _FORMATS.index(self._format))]
        elif name in _LIMITS:
            # Try the other name next, and after that send no limit at all.
            if self._limit_name == name:
                self._limit_name = next(self._limit_names, None)
        else:
            self._parameters.pop(name, None)
        if before != (self._format, self._limit_name, len(self._parameters)):
            log.warning("the label API does not accept this %s; later requests leave it out", name)
        return True

    def allow_more_tokens(self, sent: Mapping[str, Any], reply_tokens: int) -> bool:
        """Raise the token limit after reasoning used it up. Return False at the maximum, or if the operator set it."""
        reserve = self._sent_reserve(sent, reply_tokens)
        if reserve is None or reserve >= self._most_reserve:
            return False
        # Grow from what this request had, so that parallel requests that fail alike raise the reserve only once.
        self._reserve = max(self._reserve, min(self._most_reserve, max(FIRST_RESERVE, reserve * _RESERVE_GROWTH)))
        return True

    def allow_fewer_tokens(self, sent: Mapping[str, Any], reply_tokens: int) -> bool:
        """Halve the tokens for reasoning, because the context is too small. Return False if there are none to halve."""
        reserve = self._sent_reserve(sent, reply_tokens)
        if not reserve:
            return False
        self._reserve = self._most_reserve = min(self._most_reserve, reserve // 2)
        return True

    def token_limit(self, sent: Mapping[str, Any]) -> tuple[str | None, int | None]:
        """Return the name and the value of the token limit in a request, or None twice if it has none."""
        name = next((limit for limit in _LIMITS if isinstance(sent.get(limit), int)), None)
        return name, None if name is None else sent[name]

    def may_lower(self, name: str) -> bool:
        """Return whether a token limit can be lowered to save money.

        That is not possible if the operator set the limit, or if the model needs a part of the tokens for reasoning.
        """
        return name not in self._overrides and not self._reserve

    def _sent_reserve(self, sent: Mapping[str, Any], reply_tokens: int) -> int | None:
        """Return the tokens for reasoning in a request's limit, or None if it has no limit or the operator set it."""
        for name in _LIMITS:
            if name in sent and name not in self._overrides:
                limit: int = sent[name]
                return limit - reply_tokens
        return None

    def refused_own(self, error: openai.APIStatusError) -> str | None:
        """Return the operator's parameter that a refusal names, or None."""
        return refused_parameter(error, self._overrides.keys())
