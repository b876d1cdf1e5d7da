"""Derive the kind of a client from the name of its training engine.

Clients send this name in their first message to the gateway, and the event ``update.submitted`` contains it. The name
starts with a library and maybe its version, as in ``onnxruntime-training/1.19.2 native, 1 thread``. If one of its words
is ``browser``, ``native`` or ``other``, that is the kind. Otherwise the library decides.
"""

from __future__ import annotations

import re
from typing import Literal

EngineKind = Literal["browser", "native", "other"]
KINDS: tuple[EngineKind, ...] = ("browser", "native", "other")
LIBRARIES: dict[str, EngineKind] = {"onnxruntime-web": "browser", "onnxruntime-training": "native"}
"""Kind of client by library, for engine names that do not contain a kind."""
_SEPARATORS = re.compile(r"[\s/,]+")


def kind_of(engine: str) -> EngineKind:
    """Return the kind of client that trains with the engine of this name; ``other`` if it is unknown."""
    library, *words = _SEPARATORS.split(engine)
    named = next((kind for kind in KINDS if kind in (library, *words)), None)
    return named or LIBRARIES.get(library, "other")
