"""Read the response of an OpenAI-compatible server to a request for labels."""

from __future__ import annotations

import json
import re
from dataclasses import dataclass, replace
from typing import Annotated, Any, Literal

from pydantic import BaseModel, BeforeValidator, ValidationError

from fedbus.agents.labeller.api_errors import is_out_of_tokens
from fedbus.agents.labeller.prompt import MalformedReply, Prompt
from fedbus.bus.schemas.problems import describe_error

_MOST_TOKENS = 100_000_000
"""Larger token counts are errors of the server, because no model accepts a request of that size."""
_SAMPLE = 160
"""Characters of an unreadable reply that the error message quotes, enough to recognise the kind of text."""
_KEY = re.compile(r"^\W*image[ _-]?1[\s\"'*]*[:=]", re.IGNORECASE)
_INTRODUCTION = re.compile(
    r"^(?:i see|the (?:class|label|answer) is|(?:this is |it is )?an? (?:photo|picture|image) of)\b", re.IGNORECASE
)
_UNFINISHED = re.compile(r'\{|\[\s*"')
"""The start of JSON that could not be read."""


@dataclass(frozen=True)
class Reply:
    """Result of one request: the images' raw labels or the reason why they are missing, and the tokens used.

    Attributes:
        failure: ``refused``: the provider refuses the images. ``failed``: the reply cannot be read. ``too_many``: a
            request with fewer images may succeed. Empty if there are raw labels.
        problem: the reason why a reply cannot be read, with the start of its text.
        not_json: whether the reply is plain text. It can still have the raw label of a single image.
        is_reasoning: whether reasoning used up the token limit before the reply was complete.
        has_raised_limit: whether ``LabelApi`` has raised the token limit for that reason, so that a retry may help.
        cached_tokens: those of the prompt tokens that the provider read from its cache.
        written_tokens: those that it wrote into its cache, or None if it does not say.
    """

    raw_labels: tuple[str, ...] | None
    failure: Literal["", "refused", "failed", "too_many"]
    prompt_tokens: int = 0
    completion_tokens: int = 0
    problem: str = ""
    not_json: bool = False
    is_reasoning: bool = False
    has_raised_limit: bool = False
    cached_tokens: int = 0
    written_tokens: int | None = None


def out_of_tokens(error_text: str) -> Reply:
    """Return the reply that stands for a server's error about a used-up token limit."""
    return Reply(None, "failed", problem=error_text, is_reasoning=True)


class NoReply(Exception):
    """The response is not a chat completion, or did not arrive in time.

    Attributes:
        reason: ``late``: the request timed out. ``page``: the response is a web page, for example of a proxy.
    """

    def __init__(self, message: str, reason: Literal["", "late", "page"] = "") -> None:
        super().__init__(message)
        self.reason = reason


class _Message(BaseModel):
    content: str | None = None
    refusal: str | None = None


class _Choice(BaseModel):
    message: _Message
    finish_reason: str | None = None


def _reported(value: Any) -> int | None:
    """Return a number of tokens, or None for an invalid value."""
    return value if type(value) is int and 0 <= value <= _MOST_TOKENS else None


def _count(value: Any) -> int:
    """Return a number of tokens, or 0 for an invalid value."""
    return _reported(value) or 0


_Tokens = Annotated[int, BeforeValidator(_count)]


class _Details(BaseModel):
    reasoning_tokens: _Tokens = 0
    cached_tokens: _Tokens = 0
    cache_write_tokens: Annotated[int | None, BeforeValidator(_reported)] = None


def _object(value: Any) -> Any:
    """Return a JSON object, or an empty one for any other value."""
    return value if isinstance(value, dict) else {}


class _Usage(BaseModel):
    prompt_tokens: _Tokens = 0
    completion_tokens: _Tokens = 0
    prompt_tokens_details: Annotated[_Details, BeforeValidator(_object)] = _Details()
    completion_tokens_details: Annotated[_Details, BeforeValidator(_object)] = _Details()


class _Completion(BaseModel):
    """The fields of a chat completion that are read here. Compatible servers differ in the others."""

    choices: list[_Choice]
    usage: Annotated[_Usage, BeforeValidator(_object)] = _Usage()


def read_reply(content: bytes, images: int, prompt: Prompt) -> Reply:
    """Parse the body of a response about a number of images.

    Raises:
        NoReply: the body is not a chat completion.
    """
    try:
        completion = _Completion.model_validate_json(content)
    except ValidationError as error:
        if is_web_page(content):
            raise NoReply("a web page came back", "page") from None
        if text := _error_text(content):
            if is_out_of_tokens(text):
                return out_of_tokens(text)
            raise NoReply(f"an error came back: {text}") from None
        raise NoReply(f"the response is not a chat completion: {describe_error(error)}") from None
    usage = completion.usage
    choice = completion.choices[0] if completion.choices else _Choice(message=_Message())
    return replace(
        _read_choice(choice, usage.completion_tokens_details.reasoning_tokens, images, prompt),
        prompt_tokens=usage.prompt_tokens,
        completion_tokens=usage.completion_tokens,
        cached_tokens=usage.prompt_tokens_details.cached_tokens,
        written_tokens=usage.prompt_tokens_details.cache_write_tokens,
    )


def _read_choice(choice: _Choice, reasoning_tokens: int, images: int, prompt: Prompt) -> Reply:
    """Return the reply without its tokens."""
    if choice.message.refusal or choice.finish_reason == "content_filter":
        return Reply(None, "refused")
    text = choice.message.content or ""
    answer = _after_reasoning(text)
    try:
        return Reply(tuple(prompt.read(answer, images)), "")
    except MalformedReply as error:
        is_cut = choice.finish_reason == "length"
        is_reasoning = is_cut and _is_reasoning(text, reasoning_tokens)
        raw_label = _label_in_text(answer) if images == 1 and not is_reasoning else ""
        # A text that was cut after "apple" might have gone on with "pie".
        if raw_label and not (is_cut and prompt.is_class(raw_label)):
            return Reply((raw_label,), "", not_json=True)
        reason = f"{error}{', cut off at its limit of tokens' if is_cut else ''}"
        return Reply(
            None,
            "failed",
            problem=f"{reason}: {text[:_SAMPLE]!r}",
            not_json=not (is_cut or error.incomplete),
            is_reasoning=is_reasoning,
        )


def is_web_page(content: bytes) -> bool:
    """Return whether the body of a response is HTML."""
    return content.lstrip().lower().startswith((b"<!doctype html", b"<html"))


def _error_text(content: bytes) -> str:
    """Return the error that some servers send with status 200, or an empty string."""
    try:
        body = json.loads(content)
    except ValueError, RecursionError:
        return ""
    error = body.get("error") if isinstance(body, dict) else None
    if isinstance(error, dict):
        error = error.get("message") or json.dumps(error, ensure_ascii=False)
    return error if isinstance(error, str) else ""


def _is_reasoning(text: str, reasoning_tokens: int) -> bool:
    """Return whether a truncated reply ended within its reasoning, which some servers leave in the text."""
    return reasoning_tokens > 0 or not text.strip() or ("<think>" in text and "</think>" not in text)


def _after_reasoning(text: str) -> str:
    """Return the text after a model's reasoning, which may have drafts of the JSON. Unfinished reasoning has none."""
    _, _, answer = text.rpartition("</think>")
    return "" if "<think>" in answer else answer


def _label_in_text(text: str) -> str:
    """Return the label in a plain reply about one image, such as ``Image_1: Pineapple``, or an empty text.

    Only the words that introduce a label are removed. A class that a longer text mentions may be in the background, or
    the first of a list that the model repeats, so it is not picked out.
    """
    if _UNFINISHED.search(text):
        return ""
    raw_label = _KEY.sub("", text).strip()
    return _INTRODUCTION.sub("", raw_label).strip()
