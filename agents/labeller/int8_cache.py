"""Keep the int8 versions of labellers' models in the cache folder, because each takes seconds to write."""

from __future__ import annotations

from collections.abc import Callable

from fedbus.agents.runtime.machine import cache_folder
from fedbus.artifacts.quantize import write_quantized
from fedbus.bus.process.files import write_atomically
from fedbus.bus.process.temporary_folders import temporary_folder


def int8_graph(name: str, float32_graph: Callable[[], bytes]) -> bytes:
    """Return an ONNX model with its matrix products in int8. Convert it unless the cache has this name."""
    cached = cache_folder() / "models" / f"{name}.onnx"
    if not cached.exists():
        cached.parent.mkdir(parents=True, exist_ok=True)
        with temporary_folder("labeller") as folder:
            (folder / "float32.onnx").write_bytes(float32_graph())
            write_quantized(folder / "float32.onnx", folder / "int8.onnx", "int8")
            write_atomically(cached, (folder / "int8.onnx").read_bytes())
    return cached.read_bytes()
