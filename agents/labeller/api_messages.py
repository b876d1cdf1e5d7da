"""Word the failures of an OpenAI-compatible server that labels images, with what the operator can do about them.

A message is one line without secrets, with a hint that fits the present command.
"""

from __future__ import annotations

import base64
import math
import re
from collections.abc import Iterator
from urllib.parse import unquote, urlsplit

import openai

from fedbus.agents.core.labels.errors import ApiAddressError, ApiRefusedError, ApiUnavailableError, ContextTooSmallError
from fedbus.agents.labeller.api_errors import MAX_RETRY_AFTER_S, Kind, is_daily, is_unconnected, wanted_wait_s, words_of
from fedbus.agents.labeller.command_context import CommandContext
from fedbus.agents.labeller.completions import NoReply, is_web_page
from fedbus.agents.labeller.context_check import Cut, needed_context
from fedbus.agents.labeller.costs import shutdown_notice
from fedbus.agents.labeller.prompt import Prompt
from fedbus.agents.labeller.settings import LabellerSettings
from fedbus.bus.process.logs import without_login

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


class Messages:
    """Error messages and hints for the labelling with one model.

    Attributes:
        thinks_too_long: whether the model's reasoning has used up a token limit.
    """

    def __init__(self, settings: LabellerSettings, model: str, prompt: Prompt, command: CommandContext) -> None:
        self._settings = settings
        self._model = model
        self._prompt = prompt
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
            "size": "one image alone is too much: use low detail or fewer classes, or raise the server's token limit "
            f"(its context) to {needed_context(self._prompt)} or more",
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

    def cut_request(self, cut: Cut) -> ContextTooSmallError:
        """Return the error for a server that has cut a request."""
        context = needed_context(self._prompt, too_small=cut.sent)
        return ContextTooSmallError(
            f"the label API read only {cut.read} tokens of a request, so the model did not see the image and "
            "all classes; its answer is not used",
            hint=f"give the server a context of {context} tokens or more (OLLAMA_CONTEXT_LENGTH={context} ollama "
            "serve), or use fewer classes",
        )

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
        """Return what the operator can change if a request got no reply, or an empty string."""
        if is_unconnected(error):
            return "start the server, or correct OPENAI_BASE_URL"
        reason = error.reason if isinstance(error, NoReply) else ""
        if reason == "late" or isinstance(error, openai.APITimeoutError):
            if self.thinks_too_long:
                return THINK_LESS
            if not self._settings.server_sees_all:
                return f"raise FEDBUS_LABELLER_REQUEST_TIMEOUT_S, or lower {self._command.concurrency}"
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
