"""Interpret the errors of OpenAI-compatible servers: what went wrong, and whether and when a retry may help.

Servers differ in their texts and in their use of status codes.
"""

from __future__ import annotations

import contextlib
import json
import re
import ssl
import time
from collections.abc import Iterable, Mapping
from email.utils import parsedate_to_datetime
from typing import Any, Literal

import httpx2
import openai

from fedbus.agents.labeller.prompt_cache import BREAKPOINT, CACHE_OPTIONS

Kind = Literal["temporary", "account", "model", "no_images", "size", "content", "request"]
"""Why a request failed.

``temporary``: the same request may succeed later. ``account``: key, permission or payment. ``model``: unknown model or
URL. ``no_images``: the model takes text only. ``size``: too many images or tokens. ``content``: a filter refused
an image. ``request``: anything else, such as a parameter that the server does not know.
"""

_TEMPORARY_STATUS = (408, 409, 429)
_ACCOUNT_STATUS = (401, 402, 403)
_ACCOUNT_CODE = re.compile(
    r"insufficient_quota|billing|account_deactivated|credit_balance_exhausted|\w+_(?:spend|usage)_limit_exceeded"
)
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
_OUT_OF_TOKENS = re.compile(
    r"\bmax[_ ](?:completion[_ ]|output[_ ])?tokens\b[\w ]{0,30} reached|output limit was reached|higher max_\w*tokens",
    re.IGNORECASE,
)
_DAILY = re.compile(r"\bper day\b|\bdaily\b|\b[RT]PD\b", re.IGNORECASE)
_MOST_IMAGES = re.compile(r"at most (\d+) image", re.IGNORECASE)
_FORMAT_WORDS = ("response_format", "response format", "json_schema", "json_object", "structured output")
MAX_RETRY_AFTER_S = 600.0
"""Longest wait that the API can impose, in seconds.

If the API asks for a longer wait, the labelling of a run sends the request again after this time, because the operator
may have added credit. ``fedbus data labels run`` fails instead, so that its user need not wait for hours."""


def kind_of(error: openai.APIStatusError) -> Kind:
    """Return why the server refused a request.

    Codes and texts are checked before the status, because 429 can also mean missing credit or an oversized request.
    """
    codes = _codes(error)
    text = words_of(error)
    status = error.status_code
    if any(_ACCOUNT_CODE.match(code) for code in codes):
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


def is_out_of_tokens(body: str) -> bool:
    """Return whether the body of an error says that the model used up the request's token limit.

    Most servers report that with a truncated reply. OpenAI and Groq can send an error instead.
    """
    return _OUT_OF_TOKENS.search(body) is not None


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
    # The breakpoint is a part of the messages, but is sent only with this parameter.
    if CACHE_OPTIONS in names and BREAKPOINT in f"{param} {text}":
        return CACHE_OPTIONS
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
