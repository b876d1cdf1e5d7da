"""Keep the int8 versions of labellers' models in the cache folder, because each takes seconds to write."""

from __future__ import annotations

from collections.abc import Callable

import onnx

from fedbus.agents.runtime.machine import cache_folder
from fedbus.bus.process.files import write_atomically


def int8_graph(name: str, convert: Callable[[], onnx.ModelProto]) -> bytes:
    """Return the ONNX model that the cache has under this name. If it has none, ``convert`` writes it."""
    cached = cache_folder() / "models" / f"{name}.onnx"
    if not cached.exists():
        cached.parent.mkdir(parents=True, exist_ok=True)
        write_atomically(cached, convert().SerializeToString())
    return cached.read_bytes()
