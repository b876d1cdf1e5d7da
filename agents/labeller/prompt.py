"""Define the prompt that asks a vision model for the classes of several images, with the form of its reply."""

from __future__ import annotations

import base64
import hashlib
import io
import json
import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any, Literal

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.labels.matching import LabelMatcher, Matched
from fedbus.agents.labeller.json_replies import json_values, labels_in_json
from fedbus.agents.labeller.prompt_cache import with_breakpoint
from fedbus.agents.labeller.vision_model import as_picture
from fedbus.data.class_names import as_given, synonyms_of

MAX_ENUM = 200
"""Maximum number of classes that the JSON schema lists, because the API may refuse more. The prompt always lists all
classes."""
UNKNOWN = "I don't know"
_INSTRUCTIONS = (
    "You label images for training a classifier. For each image choose the one class that names what it shows, and "
    f"write the class exactly as given. If no class fits, or you cannot tell, write: {UNKNOWN}"
)
_QUESTION = "Which class does this image show?"
"""Stands before a single image. After ``image_1:`` alone, a small model goes on with ``image_2:``."""


class MalformedReply(Exception):
    """The text of a reply lacks raw labels. ``incomplete`` is true if it has JSON, but not all raw labels."""

    def __init__(self, message: str, *, incomplete: bool) -> None:
        super().__init__(message)
        self.incomplete = incomplete


@dataclass(frozen=True)
class Prompt:
    """The prompt for one set of classes and one level of detail. Any change of its text changes ``version``."""

    classes: tuple[str, ...]
    detail: Literal["low", "high"] = "low"
    descriptions: Mapping[str, str] = field(default_factory=dict)

    @cached_property
    def system(self) -> str:
        """Text of the system message: the instructions and all classes."""
        if self._is_long and not any(";" in name for name in self._shown_names.values()):
            # A word after a blank takes fewer tokens than at the start of a line.
            classes = "Classes, separated by semicolons:\n" + "; ".join(self._shown_names.values())
        else:
            classes = "Classes, one a line:\n" + "\n".join(self._shown_names.values())
        parts = [_INSTRUCTIONS, classes]
        if self.described:
            # Descriptions have their own list, so that a model does not take them for a part of the names.
            parts.append("\nWhat the classes mean:")
            parts += [f"{self._shown_names[name]}: {text}" for name, text in self.described.items()]
        return "\n".join(parts)

    @cached_property
    def described(self) -> dict[str, str]:
        """The descriptions of those ``names`` that have one."""
        return {name: self.descriptions[name] for name in self.names if self.descriptions.get(name)}

    @property
    def _is_long(self) -> bool:
        return len(self.names) > MAX_ENUM

    @cached_property
    def _shown_names(self) -> dict[str, str]:
        """The text for each of the ``names``. A long list omits synonyms, which are half of ImageNet's tokens."""
        return {name: self._shortened(name) if self._is_long else name for name in self.names}

    def _shortened(self, name: str) -> str:
        """Return the first synonym of a class, or its whole name if that synonym would not find the class."""
        first = synonyms_of(name)[0]
        found = self._matcher.match(first)
        finds_class = isinstance(found, Matched) and self.classes[found.index] == name
        return first if finds_class else name

    @cached_property
    def _matcher(self) -> LabelMatcher:
        return LabelMatcher(self.classes)

    def is_class(self, raw_label: str) -> bool:
        """Return whether a raw label names exactly one class."""
        return isinstance(self._matcher.match(raw_label), Matched)

    @cached_property
    def names(self) -> tuple[str, ...]:
        """Class names with their synonyms.

        If several classes share a name, fedbus adds their ids, as in ``crane (134)`` and ``crane (517)``. The prompt
        has only ``crane``, once.
        """
        return tuple(dict.fromkeys(as_given(self.classes)))

    @cached_property
    def version(self) -> str:
        """Version of the prompt in events."""
        content = json.dumps([self.system, _QUESTION, self.schema(1), self.detail])
        return f"2-{self.detail}-{hashlib.sha256(content.encode()).hexdigest()[:16]}"

    @property
    def reply_tokens(self) -> int:
        """Upper estimate of the tokens in the reply about one image."""
        # Allow 12 tokens for the key and the punctuation, and one for every 3 characters of the longest raw label.
        return 12 + math.ceil(max(len(name) for name in (*self.names, UNKNOWN)) / 3)

    def schema(self, images: int) -> dict[str, Any]:
        """Return the JSON schema of the reply: an object with one class for each image."""
        raw_label: dict[str, Any] = {"type": "string"}
        if not self._is_long:
            raw_label["enum"] = list(dict.fromkeys((*self.names, UNKNOWN)))
        names = [_key(index) for index in range(images)]
        return {
            "type": "object",
            "properties": {name: {"$ref": "#/$defs/class"} for name in names},
            "required": names,
            "additionalProperties": False,
            "$defs": {"class": raw_label},
        }

    def schema_text(self, images: int) -> str:
        """Return the schema as the text that is sent."""
        return json.dumps(self.schema(images))

    def messages(
        self, images: Sequence[NDArray[np.uint8]], *, explain_json: bool = False, has_breakpoint: bool = False
    ) -> list[dict[str, Any]]:
        """Return the messages about these images, uint8 [height, width, channels] each.

        Args:
            images: the pixels.
            explain_json: also describe the format of the reply, for a server that does not enforce the schema.
            has_breakpoint: mark the system message as the part that the provider should cache.
        """
        content: list[dict[str, Any]] = []
        are_numbered = len(images) > 1
        if not are_numbered:
            content.append({"type": "text", "text": _QUESTION})
        # No text may follow the last image. Ollama makes a message of each part, and is only sure to keep the last.
        for index, image in enumerate(images):
            if are_numbered:
                content.append({"type": "text", "text": f"{_key(index)}:"})
            content.append({"type": "image_url", "image_url": {"url": data_url(image), "detail": self.detail}})
        system = self.system
        if explain_json:
            example = ", ".join(f'"{_key(index)}": "CLASS"' for index in range(len(images)))
            system += f"\n\nAnswer with a JSON object and nothing else: {{{example}}}"
        system_content = with_breakpoint(system) if has_breakpoint else system
        return [{"role": "system", "content": system_content}, {"role": "user", "content": content}]

    def most_reply_tokens(self, images: int) -> int:
        """Return the token limit of a reply: twice the estimate, to bound the price of a reply that does not end."""
        # The 16 tokens are for what surrounds the raw labels, such as the braces.
        return 2 * (16 + images * self.reply_tokens)

    def read(self, text: str, images: int) -> list[str]:
        """Return the raw label of each image.

        The raw labels are in the first JSON value that has all of them, or spread over several values, such as one
        object per line. There may be other text around the JSON.

        Raises:
            MalformedReply: the text is truncated, has no JSON, or lacks the raw label of an image.
        """
        keys = [_key(index) for index in range(images)]
        values = list(json_values(text))
        if values:
            single_values = [[value] for value in values]
            for candidates in (*single_values, values):
                raw_labels = labels_in_json(candidates, keys)
                if raw_labels is not None:
                    return raw_labels
        problem = f"its JSON lacks a text for one of {keys[0]} to {keys[-1]}" if values else "it is not JSON"
        raise MalformedReply(problem, incomplete=bool(values))


def data_url(image: NDArray[np.uint8]) -> str:
    """Return an image as the data URL of a PNG.

    Args:
        image: uint8 [height, width, channels]: grey, grey and alpha, RGB or RGBA.
    """
    stream = io.BytesIO()
    as_picture(image).save(stream, "PNG")
    return "data:image/png;base64," + base64.b64encode(stream.getvalue()).decode()


def _key(index: int) -> str:
    return f"image_{index + 1}"
