"""Parse a training mode such as `head` or `lora:8`, which says which parameters of a model are trained."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import Literal

from fedbus.artifacts.errors import TrainModeError

_MODE_PATTERN = re.compile(r"^(?:(head|head-weight|full)|last-([1-9]\d{0,3})|lora:([1-9]\d{0,3}))$")
_NAMES_PATTERN = re.compile(r"^(?=.*[.*?\[])[^\s]{1,200}$")


@dataclass(frozen=True)
class TrainMode:
    """A parsed training mode.

    `size` is the number of blocks for "last" and the rank for "lora". `names` is a shell pattern for parameter names.
    """

    kind: Literal["head", "head-weight", "last", "lora", "full", "names"]
    size: int = 0
    names: str = ""

    def __str__(self) -> str:
        match self.kind:
            case "last":
                return f"last-{self.size}"
            case "lora":
                return f"lora:{self.size}"
            case "names":
                return self.names
        return self.kind


def parse_mode(text: str) -> TrainMode:
    """Parse "head", "head-weight", "last-K", "lora:R", "full" or a shell pattern for parameter names, such as `*.bias`.

    "head" trains the last layer that the outputs use, or everything outside the base model of a Hugging Face model.
    "head-weight" trains only the last weight of this head. "last-K" trains the last K blocks, such as transformer
    layers, and everything after them. "lora:R" trains LoRA matrices of rank R, and also the head unless it shares its
    weights with another module. "full" trains all parameters. No mode trains parameters that the model freezes.

    A pattern has at most 200 characters, no spaces, and a dot or one of `*?[`. Raises TrainModeError for other text.
    """
    match = _MODE_PATTERN.match(text)
    if match is None:
        if _NAMES_PATTERN.match(text):
            return TrainMode("names", names=text)
        raise TrainModeError(
            f"unknown training mode {text!r}",
            hint="use head, head-weight, last-K, lora:R or full, such as last-1 or lora:8, or a pattern for parameter "
            "names, such as '*.bias'",
        )
    name, last, rank = match.groups()
    if last:
        return TrainMode("last", int(last))
    if rank:
        return TrainMode("lora", int(rank))
    return TrainMode(name)  # type: ignore[arg-type]
