"""Interpret the errors of OpenAI-compatible servers: what went wrong, and what the operator can do about it.

Servers differ in their texts and in their use of status codes. A message is one line without secrets, with a hint that
fits the present command. ``CommandContext`` supplies that command's names of options.
"""

from __future__ import annotations

import base64
import contextlib
import json
import math
import re
import ssl
import time
from collections.abc import Iterable, Iterator, Mapping
from email.utils import parsedate_to_datetime
from typing import Any, Literal
from urllib.parse import unquote, urlsplit

import httpx2
import openai

from fedbus.agents.core.labels.errors import ApiAddressError, ApiRefusedError, ApiUnavailableError
from fedbus.agents.labeller.command_context import CommandContext
from fedbus.agents.labeller.completions import NoReply, is_web_page
from fedbus.agents.labeller.costs import shutdown_notice
from fedbus.agents.labeller.settings import LabellerSettings
from fedbus.bus.process.logs import without_login

Kind = Literal["temporary", "account", "model", "no_images", "size", "content", "request"]
"""Why a request failed.

``temporary``: the same request may succeed later. ``account``: key, permission or payment. ``model``: unknown model or
URL. ``no_images``: the model takes text only. ``size``: too many images or tokens. ``content``: a filter refused
an image. ``request``: anything else, such as a parameter that the server does not know.
"""

_TEMPORARY_STATUS = (408, 409, 429)
_ACCOUNT_STATUS = (401, 402, 403)
_ACCOUNT_CODES = ("insufficient_quota", "billing", "account_deactivated")
_CONTENT_CODES = ("content_filter", "content_policy_violation", "invalid_image", "image_parse_error", "data_inspection")
_SIZE_CODES = ("context_length_exceeded", "exceed_context_size_error", "request_too_large")
_NO_IMAGES = re.compile(
    r"image input is not supported|not support images?\b|not a multimodal model|at most 0 image|support image input"
    r"|missing data required for image input",
    re.IGNORECASE,
)
_SIZE = re.compile(
    r"context (?:length|size|window)|too (?:large|long|many (?:images|tokens))|at most \d+ image|must be reduced"
    r"|reduce the length|max_tokens must be at least 1",
    re.IGNORECASE,
)
_SIZE_AT_LIMIT = re.compile(r"request (?:is )?too large|must be reduced", re.IGNORECASE)
"""Pattern for status 429, where "too many tokens" can also be a rate limit that only asks to wait."""
_DAILY = re.compile(r"\bper day\b|\bdaily\b|\b[RT]PD\b", re.IGNORECASE)
_MOST_IMAGES = re.compile(r"at most (\d+) image", re.IGNORECASE)
_FORMAT_WORDS = ("response_format", "response format", "json_schema", "json_object", "structured output")
MAX_RETRY_AFTER_S = 600.0
"""Longest wait that the API can impose, in seconds.

If the API asks for a longer wait, the labelling of a run sends the request again after this time, because the operator
may have added credit. ``fedbus data labels run`` fails instead, so that its user need not wait for hours."""
THINK_LESS = (
    """turn the model's thinking off: FEDBUS_LABELLER_REQUEST='{"reasoning_effort": "none"}', or for vLLM and """
    """llama.cpp '{"chat_template_kwargs": {"enable_thinking": false}}'"""
)
"""Advice for a model whose reasoning uses up the tokens or the time of a request."""
_SHORTEST_SECRET = 8
"""Minimum length of a key that is masked in messages, in characters. A shorter key is a placeholder for a local server
that accepts any key, and can occur in ordinary text."""
_LONGEST_TEXT = 300
"""Maximum length of a server's text in a message, in characters. The message and its hint must fit into the reason of a
failed run, which has at most 500 characters."""
_HOUR_S = 3_600
_ORGANISATION = re.compile(r"\borg-\w+")


def kind_of(error: openai.APIStatusError) -> Kind:
    """Return why the server refused a request.

    Codes and texts are checked before the status, because 429 can also mean missing credit or an oversized request.
    """
    codes = _codes(error)
    text = words_of(error)
    status = error.status_code
    if any(code.startswith(_ACCOUNT_CODES) for code in codes):
        return "account"
    if _NO_IMAGES.search(text):
        return "no_images"
    size_pattern = _SIZE_AT_LIMIT if status == 429 else _SIZE
    if status == 413 or codes & set(_SIZE_CODES) or size_pattern.search(text):
        return "size"
    if _is_temporary(error):
        return "temporary"
    # A 429 gets here only if the server forbids a retry.
    if status in (*_ACCOUNT_STATUS, 429):
        return "account"
    if status == 404:
        return "model"
    return "content" if any(code.startswith(_CONTENT_CODES) for code in codes) else "request"


def words_of(error: openai.APIStatusError) -> str:
    """Return the message of an error response, or its whole body if the server sends no such field."""
    body: Any = error.body
    message = body.get("message") if isinstance(body, Mapping) else body
    return message if isinstance(message, str) else json.dumps(body, ensure_ascii=False)


def _is_temporary(error: openai.APIStatusError) -> bool:
    """Return whether the same request may succeed later. Errors of the server itself always count as temporary."""
    if error.status_code >= 500:
        return True
    wanted = error.response.headers.get("x-should-retry")
    return wanted == "true" or (wanted != "false" and error.status_code in _TEMPORARY_STATUS)


def forbids_retry(error: openai.APIStatusError) -> bool:
    """Return whether the server asks not to send the same request again soon."""
    return bool(error.response.headers.get("x-should-retry") == "false")


def _codes(error: openai.APIStatusError) -> set[str]:
    """Return all codes of an error. Depending on the provider, the code is in ``code``, in ``type`` or in both."""
    body = error.body if isinstance(error.body, Mapping) else {}
    inner = body.get("innererror")
    codes = [body.get("code"), body.get("type"), inner.get("code") if isinstance(inner, Mapping) else None]
    return {code.lower() for code in codes if isinstance(code, str)}


def refused_parameter(error: openai.APIStatusError, sent: Iterable[str]) -> str | None:
    """Return the sent parameter that a refusal names in its field ``param`` or in its text, or None."""
    names = set(sent)
    body: Any = error.body
    param = body.get("param") if isinstance(body, Mapping) else None
    if isinstance(param, str):
        root = param.partition(".")[0]
        if root in names:
            return root
    text = words_of(error).lower()
    for name in sorted(names):
        if re.search(rf"\b{re.escape(name)}\b", text):
            return name
    if "response_format" in names and any(word in text for word in _FORMAT_WORDS):
        return "response_format"
    return None


def most_images(error: openai.APIStatusError) -> int | None:
    """Return the number of images that the server allows in a request, or None if the refusal does not contain it."""
    match = _MOST_IMAGES.search(words_of(error))
    return int(match[1]) if match else None


def is_unconnected(error: BaseException | None) -> bool:
    """Return whether the connection to the server failed."""
    return isinstance(error, openai.APIConnectionError) and isinstance(error.__cause__, httpx2.ConnectError)


def has_no_tls(error: BaseException) -> bool:
    """Return whether a connection failed because the server has no TLS or no valid certificate."""
    cause: BaseException | None = error
    while cause is not None and not isinstance(cause, ssl.SSLError):
        cause = cause.__cause__ or cause.__context__
    return isinstance(cause, ssl.SSLCertVerificationError) or (
        isinstance(cause, ssl.SSLError) and cause.reason == "WRONG_VERSION_NUMBER"
    )


def is_daily(error: BaseException | None) -> bool:
    """Return whether an error is a daily limit of requests or tokens."""
    return isinstance(error, openai.RateLimitError) and _DAILY.search(words_of(error)) is not None


def wanted_wait_s(error: BaseException | None) -> float | None:
    """Return the seconds after which the server allows a retry, from ``retry-after-ms`` or ``Retry-After``, or None."""
    if not isinstance(error, openai.APIStatusError):
        return None
    headers = error.response.headers
    with contextlib.suppress(ValueError):
        if (milliseconds := headers.get("retry-after-ms")) is not None:
            return max(0.0, float(milliseconds) / 1000)
    after = headers.get("retry-after")
    if after is None:
        return None
    with contextlib.suppress(ValueError):
        return max(0.0, float(after))
    with contextlib.suppress(ValueError):
        return max(0.0, parsedate_to_datetime(after).timestamp() - time.time())
    return None


class Messages:
    """Error messages and hints for the labelling with one model.

    Attributes:
        thinks_too_long: whether the model's reasoning has used up a token limit.
    """

    def __init__(self, settings: LabellerSettings, model: str, command: CommandContext) -> None:
        self._settings = settings
        self._model = model
        self._command = command
        self.thinks_too_long = False

    def delay(self, error: BaseException | None, wait_s: float) -> str:
        """Return a sentence with the time and the reason of a wait after this error."""
        asked = wanted_wait_s(error)
        wait = f"is asked again in {_duration(wait_s)}" if asked is None else f"asks to wait {_duration(asked)}"
        return f"the label API {wait}: {self._reason(error)}"

    def unavailable(self, error: openai.APIError | NoReply) -> ApiUnavailableError:
        """Return the error for an API that may serve the same request later."""
        hint = self._advice(error)
        if not hint and not self._command.waits_for_hours:
            hint = "run the command again later: all answers so far are kept"
        asked = wanted_wait_s(error)
        if asked is not None and asked > MAX_RETRY_AFTER_S:
            what = f"asks to wait {_duration(asked)}: {self._reason(error)}"
        elif isinstance(error, openai.APIStatusError):
            what = f"still refuses: {self.text(error)}"
        else:
            what = f"does not answer: {self.text(error)}"
        return ApiUnavailableError(f"the label API {what}", hint=hint)

    def no_tls(self, error: openai.APIConnectionError) -> ApiAddressError:
        """Return the error for a server without TLS or without a valid certificate."""
        return ApiAddressError(
            f"no encrypted connection to {self._address()}: {self.line(str(error.__cause__))}",
            hint="write http:// in OPENAI_BASE_URL if the server has no TLS; else check its certificate",
        )

    def refusal(self, error: openai.APIStatusError, kind: Kind, *, parameter: str | None) -> ApiRefusedError:
        """Return the error for a refusal that a repeated request cannot avoid, with a hint for the operator.

        ``parameter`` is the operator's own parameter that the refusal names, if it names one.
        """
        model = self._command.model
        hints = {
            "account": "check OPENAI_API_KEY, and the billing page of its account",
            "model": f"check the model's name ({model}) and OPENAI_BASE_URL",
            "no_images": f"use a model that takes images ({model})",
            "size": "one image alone is too much: use low detail or fewer classes, or raise the server's token limit",
        }
        hint = hints.get(kind, f"change parameters with FEDBUS_LABELLER_REQUEST, or use another model ({model})")
        if kind == "request" and parameter is not None:
            hint = f"change {parameter} in FEDBUS_LABELLER_REQUEST"
        if kind == "model":
            if notice := shutdown_notice(self._model, self._settings, is_missing=True):
                hint = f"{notice} ({model})"
            elif urlsplit(self._address()).path in ("", "/"):
                hint = f"add the path to OPENAI_BASE_URL, on most servers /v1, or check the model's name ({model})"
        return ApiRefusedError(f"the label API refuses: {self.text(error)}", hint=hint)

    def text(self, error: BaseException | None) -> str:
        """Return an error of the HTTP client as one line."""
        if isinstance(error, openai.APIStatusError):
            text = words_of(error)
            text = "a web page came back" if is_web_page(text.encode("utf-8", "replace")) else self.line(text)
            return f"{text} (status {error.status_code})"
        # The client's own text is "Connection error."; that of its cause is precise, but may be empty.
        text = self.line(str(getattr(error, "__cause__", None) or "") or str(error))
        return f"no connection to {self._address()}: {text}" if is_unconnected(error) else text

    def line(self, text: str) -> str:
        """Return text from a server as one line without secrets. Some servers repeat the key that they refuse."""
        text = _ORGANISATION.sub("org-***", without_login(" ".join(text.split())))
        for secret in _secrets(self._settings):
            text = text.replace(secret, "***")
        return text[:_LONGEST_TEXT]

    def _reason(self, error: BaseException | None) -> str:
        """Return the reason for a wait as a short phrase."""
        if is_daily(error):
            return "daily limit reached"
        if isinstance(error, openai.RateLimitError):
            return "rate limit reached"
        advice = self._advice(error)
        return self.text(error) + (f" ({advice})" if advice else "")

    def _advice(self, error: BaseException | None) -> str:
        """Return what the operator can change if a request got no answer, or an empty string."""
        if is_unconnected(error):
            return "start the server, or correct OPENAI_BASE_URL"
        # ``NoReply.reason`` is "late" after a timeout, and "page" if a web page came back in place of a completion.
        reason = error.reason if isinstance(error, NoReply) else ""
        if reason == "late" or isinstance(error, openai.APITimeoutError):
            if self.thinks_too_long:
                return THINK_LESS
            return f"raise FEDBUS_LABELLER_REQUEST_TIMEOUT_S, or {self._command.reduce_load}"
        if reason == "page":
            return f"check OPENAI_BASE_URL, which is {self._address()}: most end in /v1"
        return ""

    def _address(self) -> str:
        """Return the address of the API without its login."""
        return without_login(self._settings.openai_base_url or "https://api.openai.com/v1")


def _secrets(settings: LabellerSettings) -> Iterator[str]:
    """Yield the credentials in each form in which the server could repeat them."""
    key = settings.openai_api_key
    url = urlsplit(settings.openai_base_url or "")
    if key is not None and len(key.get_secret_value()) >= _SHORTEST_SECRET:
        yield key.get_secret_value()
    if url.password:
        login = f"{unquote(url.username or '')}:{unquote(url.password)}"
        yield from (base64.b64encode(login.encode()).decode(), unquote(url.password), url.password)


def _duration(seconds: float) -> str:
    """Return a time in seconds, minutes or hours, whichever suits its length."""
    if seconds <= MAX_RETRY_AFTER_S:
        return f"{math.ceil(seconds)} s"
    return f"{seconds / 60:.0f} min" if seconds < 2 * _HOUR_S else f"{seconds / _HOUR_S:.0f} h"
