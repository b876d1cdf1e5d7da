"""Write the prompt about images, and read the model's answers from a chat completion. The code here does no I/O."""

from __future__ import annotations

import base64
import contextlib
import hashlib
import io
import json
import math
import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Annotated, Any, Literal

import numpy as np
from numpy.typing import NDArray
from PIL import Image
from pydantic import BaseModel, BeforeValidator, ValidationError

from fedbus.bus.schemas.problems import describe_error
from fedbus.data.class_names import as_given

MAX_ENUM = 200
"""Maximum number of classes that the JSON schema lists, because the API may refuse more. The prompt always lists all
classes."""
UNKNOWN = "I don't know"
_INSTRUCTIONS = (
    "You label images for training a classifier. For each image choose the one class that names what it shows, and "
    f"write the class exactly as given. If no class fits, or you cannot tell, write: {UNKNOWN}"
)
_VALUE = re.compile(r"[{\[]")
_MAX_VALUES, _MAX_DEPTH = 50, 4
"""Limits for the search in a reply: opening brackets that are tried, and levels of a JSON value. They bound the
time."""
_CLASS_KEYS = frozenset({"class", "class_name", "label", "category", "answer", "prediction"})
_SCHEMA_KEYS = frozenset({"$ref", "type", "enum"})
_MODES = {1: "L", 2: "LA", 3: "RGB", 4: "RGBA"}
_MOST_TOKENS = 100_000_000
"""Larger token counts are errors of the server, because no model accepts a request of that size."""
_SAMPLE = 160
"""Characters of an unreadable reply that the error message quotes, enough to recognise the kind of text."""


class MalformedReply(Exception):
    """The text of a reply lacks requested answers. ``incomplete`` is true if it has JSON, but not all answers."""

    def __init__(self, message: str, *, incomplete: bool) -> None:
        super().__init__(message)
        self.incomplete = incomplete


@dataclass(frozen=True)
class Prompt:
    """The prompt for one set of classes and one level of detail. Any change of its text changes ``version``."""

    classes: tuple[str, ...]
    detail: Literal["low", "high"] = "low"

    @cached_property
    def system(self) -> str:
        """Text of the system message: the instructions and all classes."""
        return f"{_INSTRUCTIONS}\nClasses, one a line:\n" + "\n".join(self.names)

    @cached_property
    def names(self) -> tuple[str, ...]:
        """Class names in the prompt.

        If several classes share a name, fedbus adds their ids, as in ``crane (134)`` and ``crane (517)``. The prompt
        has only ``crane``, once.
        """
        return tuple(dict.fromkeys(as_given(self.classes)))

    @cached_property
    def version(self) -> str:
        """Version of the prompt in events, and part of the keys of the cache."""
        content = json.dumps([self.system, self.schema(1), self.detail])
        return f"1-{self.detail}-{hashlib.sha256(content.encode()).hexdigest()[:16]}"

    @property
    def answer_tokens(self) -> int:
        """Upper estimate of the tokens in the answer about one image."""
        return 12 + math.ceil(max(len(name) for name in (*self.names, UNKNOWN)) / 3)

    def schema(self, images: int) -> dict[str, Any]:
        """Return the JSON schema of the answer: an object with one class for each image."""
        answer: dict[str, Any] = {"type": "string"}
        if len(self.names) <= MAX_ENUM:
            answer["enum"] = list(dict.fromkeys((*self.names, UNKNOWN)))
        names = [_key(index) for index in range(images)]
        return {
            "type": "object",
            "properties": {name: {"$ref": "#/$defs/class"} for name in names},
            "required": names,
            "additionalProperties": False,
            "$defs": {"class": answer},
        }

    def schema_text(self, images: int) -> str:
        """Return the schema as the text that is sent."""
        return json.dumps(self.schema(images))

    def messages(self, images: Sequence[NDArray[np.uint8]], *, explain_json: bool = False) -> list[dict[str, Any]]:
        """Return the messages about these images, uint8 [height, width, channels] each.

        Args:
            images: the pixels.
            explain_json: also describe the format of the answer, for a server that does not enforce the schema.
        """
        content: list[dict[str, Any]] = []
        for index, image in enumerate(images):
            content.append({"type": "text", "text": f"{_key(index)}:"})
            content.append({"type": "image_url", "image_url": {"url": data_url(image), "detail": self.detail}})
        system = self.system
        if explain_json:
            example = ", ".join(f'"{_key(index)}": "CLASS"' for index in range(len(images)))
            system += f"\n\nAnswer with a JSON object and nothing else: {{{example}}}"
        return [{"role": "system", "content": system}, {"role": "user", "content": content}]

    def most_answer_tokens(self, images: int) -> int:
        """Return the token limit of a reply: twice the estimate, to bound the price of a reply that does not end."""
        return 2 * (16 + images * self.answer_tokens)

    def read(self, text: str, images: int) -> list[str]:
        """Return the answer about each image.

        The answers are in the first JSON value that has all of them, or spread over several values, such as one object
        per line. There may be other text around the JSON.

        Raises:
            MalformedReply: the text is truncated, has no JSON, or lacks the answer about an image.
        """
        keys = [_key(index) for index in range(images)]
        values = list(json_values(text))
        if values:
            single_values = [[value] for value in values]
            for candidates in (*single_values, values):
                answers = answers_in(candidates, keys)
                if answers is not None:
                    return answers
        problem = f"its JSON lacks a text for one of {keys[0]} to {keys[-1]}" if values else "it is not JSON"
        raise MalformedReply(problem, incomplete=bool(values))


def json_values(text: str) -> Iterator[Any]:
    """Yield the JSON objects and lists in a text. Give up after ``_MAX_VALUES`` opening brackets."""
    with contextlib.suppress(ValueError, RecursionError):
        if isinstance(inner := json.loads(text), str):
            # JSON that was encoded twice.
            yield from json_values(inner)
            return
    decoder = json.JSONDecoder()
    position = 0
    for _ in range(_MAX_VALUES):
        begin = _VALUE.search(text, position)
        if begin is None:
            return
        try:
            value, position = decoder.raw_decode(text, begin.start())
        except (ValueError, RecursionError):
            position = begin.end()
        else:
            yield value


def answers_in(values: Sequence[Any], keys: Sequence[str]) -> list[str] | None:
    """Return the answers in JSON values, by key or as a list in the order of the keys. None if one is missing."""
    by_key: dict[str, str] = {}
    level = list(values)
    for _ in range(_MAX_DEPTH):
        for value in level:
            for key, answer in _named(value, keys):
                if (text := _text(answer)) is not None:
                    by_key.setdefault(key, text)
        level = [inner for value in level for inner in _inside(value)]
    if by_key.keys() == set(keys):
        return [by_key[key] for key in keys]
    if by_key or len(values) > 1:
        return None
    return _listed_answers(values[0], len(keys))


def _listed_answers(value: Any, count: int) -> list[str] | None:
    """Return the answers in a list of this length, which may be wrapped as in ``{"labels": [...]}``."""
    while isinstance(value, dict) and len(value) == 1:
        (value,) = value.values()
    if not isinstance(value, list) or len(value) != count:
        return None
    texts = [text for text in map(_text, value) if text is not None]
    return texts if len(texts) == count else None


def _named(value: Any, keys: Sequence[str]) -> Iterator[tuple[str, Any]]:
    """Yield the keys and answers in ``{"image_1": "cat"}`` or ``{"image": "image_1", "label": "cat"}``."""
    if not isinstance(value, dict):
        return
    for name, content in value.items():
        if (key := _as_key(name)) in keys:
            yield key, content
        elif (key := _as_key(content)) in keys:
            rest = {other: answer for other, answer in value.items() if other != name}
            yield key, rest


def _as_key(name: Any) -> str:
    """Return the key that a name stands for: ``Image 1`` and ``image-1`` become ``image_1``."""
    return re.sub(r"^image[ _-]?(?=[0-9]+$)", "image_", name.strip().casefold()) if isinstance(name, str) else ""


def _text(value: Any) -> str | None:
    """Return the class name in an answer, or None.

    The answer is a text, a list with one text, or an object. An object's class name is its only value, or the value
    with a key such as ``label``. An object that repeats the JSON schema has no answer.
    """
    if isinstance(value, dict):
        names = list(value.values())
        if len(names) > 1:
            names = [item for name, item in value.items() if name in _CLASS_KEYS]
        value = names[0] if len(names) == 1 and not value.keys() & _SCHEMA_KEYS else None
    elif isinstance(value, list) and len(value) == 1:
        (value,) = value
    # JSON can contain half of a surrogate pair, which UTF-8 cannot. It becomes a question mark.
    return value.encode("utf-8", "replace").decode() if isinstance(value, str) else None


def _inside(value: Any) -> Iterable[Any]:
    if isinstance(value, dict):
        return value.values()
    return value if isinstance(value, list) else ()


def data_url(image: NDArray[np.uint8]) -> str:
    """Return an image as the data URL of a PNG.

    Args:
        image: uint8 [height, width, channels]: grey, grey and alpha, RGB or RGBA.
    """
    channels = image.shape[2]
    pixels = image[:, :, 0] if channels == 1 else image
    stream = io.BytesIO()
    Image.frombuffer(
        _MODES[channels], (image.shape[1], image.shape[0]), np.ascontiguousarray(pixels).tobytes(), "raw"
    ).save(stream, "PNG")
    return "data:image/png;base64," + base64.b64encode(stream.getvalue()).decode()


def _key(index: int) -> str:
    return f"image_{index + 1}"


@dataclass(frozen=True)
class Reply:
    """Result of one request: an answer for each image or the reason why the answers are missing, and the tokens used.

    Attributes:
        failure: ``refused``: the provider refuses the images. ``failed``: the reply cannot be read. ``too_many``: a
            request with fewer images may succeed. Empty if there are answers.
        problem: the reason why a reply cannot be read, with the start of its text.
        fewer_may_help: whether a smaller request might get a readable reply.
        not_json: whether the reply is complete and has no JSON.
        is_reasoning: whether reasoning used up the token limit before the answer was complete.
        has_raised_limit: whether ``LabelApi`` has raised the token limit for that reason, so that a retry may help.
        cached_tokens: those of the prompt tokens that the provider read from its cache.
    """

    answers: tuple[str, ...] | None
    failure: Literal["", "refused", "failed", "too_many"]
    prompt_tokens: int = 0
    completion_tokens: int = 0
    problem: str = ""
    fewer_may_help: bool = False
    not_json: bool = False
    is_reasoning: bool = False
    has_raised_limit: bool = False
    cached_tokens: int = 0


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


def _count(value: Any) -> int:
    """Return a number of tokens, or 0 for an invalid value."""
    return value if type(value) is int and 0 <= value <= _MOST_TOKENS else 0


_Tokens = Annotated[int, BeforeValidator(_count)]


class _Details(BaseModel):
    reasoning_tokens: _Tokens = 0
    cached_tokens: _Tokens = 0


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
            raise NoReply(f"an error came back: {text}") from None
        raise NoReply(f"the response is not a chat completion: {describe_error(error)}") from None
    usage = completion.usage
    tokens = (usage.prompt_tokens, usage.completion_tokens)
    cached = usage.prompt_tokens_details.cached_tokens
    choice = completion.choices[0] if completion.choices else _Choice(message=_Message())
    if choice.message.refusal or choice.finish_reason == "content_filter":
        return Reply(None, "refused", *tokens, cached_tokens=cached)
    text = choice.message.content or ""
    try:
        return Reply(tuple(prompt.read(text, images)), "", *tokens, cached_tokens=cached)
    except MalformedReply as error:
        is_cut = choice.finish_reason == "length"
        is_reasoning = is_cut and _is_reasoning(text, usage.completion_tokens_details.reasoning_tokens)
        reason = f"{error}{', cut off at its limit of tokens' if is_cut else ''}"
        return Reply(
            None,
            "failed",
            *tokens,
            cached_tokens=cached,
            problem=f"{reason}: {text[:_SAMPLE]!r}",
            fewer_may_help=is_cut or error.incomplete,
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
    except (ValueError, RecursionError):
        return ""
    error = body.get("error") if isinstance(body, dict) else None
    if isinstance(error, dict):
        error = error.get("message") or json.dumps(error, ensure_ascii=False)
    return error if isinstance(error, str) else ""


def _is_reasoning(text: str, reasoning_tokens: int) -> bool:
    """Return whether a truncated reply ended within its reasoning, which some servers leave in the text."""
    return reasoning_tokens > 0 or not text.strip() or ("<think>" in text and "</think>" not in text)
