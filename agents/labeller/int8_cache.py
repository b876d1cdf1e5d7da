"""Keep the int8 versions of labellers' models in the cache folder, because each takes seconds to write."""

from __future__ import annotations

import hashlib
from collections.abc import Callable
from contextlib import suppress

import onnx

from fedbus.agents.runtime.cache_checks import has_digest, report_damage
from fedbus.agents.runtime.machine import cache_folder
from fedbus.bus.process.files import write_atomically


def int8_graph(name: str, convert: Callable[[], onnx.ModelProto]) -> bytes:
    """Return the ONNX model that the cache has under this name. If it has no intact one, ``convert`` writes it."""
    cached = cache_folder() / "models" / f"{name}.onnx"
    digest = cached.with_suffix(".sha256")
    with suppress(FileNotFoundError):
        if has_digest(cached, digest.read_text(errors="replace")):
            return cached.read_bytes()
    found = cached.read_bytes() if cached.exists() else None
    graph: bytes = convert().SerializeToString()
    # An equal file only lacked its digest, which another process may be about to write.
    if found not in (None, graph):
        report_damage(cached)
    cached.parent.mkdir(parents=True, exist_ok=True)
    write_atomically(cached, graph)
    write_atomically(digest, hashlib.sha256(graph).hexdigest().encode())
    return graph
