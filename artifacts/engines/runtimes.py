"""Choose the *runtime* of a model's frozen layers: a library that computes them in place of onnxruntime.

OpenVINO is the only one. It rounds differently, so cached features and recorded scores name their runtime.
"""

from __future__ import annotations

from functools import cache
from importlib import metadata
from pathlib import Path

from fedbus.artifacts.manifest import ENCODER_PREFIX, VIT_PREFIX, ArtifactManifest

MIN_PARAMETERS = 20_000_000
"""Smaller models take longer to compile than their passes would gain."""
_CPU_INFO = Path("/proc/cpuinfo")
_INSTRUCTIONS = {"avx512_vnni", "avx512_bf16"}
"""What a processor needs for products of bytes and of bfloat16, as Linux names it."""
_MATRIX_INSTRUCTIONS = "amx_bf16"


def fastest_runtime(manifest: ArtifactManifest) -> str | None:
    """Return the runtime for a model on this machine without importing it, or None for onnxruntime."""
    reduced = manifest.step.reduced if manifest.step else None
    is_int8 = reduced is not None and reduced.stored == "int8"
    # A build writes these files only after it has checked that the frozen layers are a plain Vision Transformer.
    is_plain_encoder = VIT_PREFIX in manifest.files or ENCODER_PREFIX in manifest.files
    is_large = manifest.model.parameters_total >= MIN_PARAMETERS
    return machine_runtime() if is_int8 and is_plain_encoder and is_large else None


@cache
def machine_runtime() -> str | None:
    """Return a name such as "openvino 2026.5.1", with all that decides how it rounds.

    Return None if OpenVINO is not installed, or if the processor lacks its fast instructions.
    """
    try:
        with _CPU_INFO.open() as lines:
            flags = next((line for line in lines if line.startswith("flags")), "").split()
        name = f"openvino {metadata.version('openvino')}"
    except OSError, metadata.PackageNotFoundError:
        return None
    if not _INSTRUCTIONS.issubset(flags):
        return None
    return f"{name} with AMX" if _MATRIX_INSTRUCTIONS in flags else name
