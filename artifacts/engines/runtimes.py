"""Choose and name the *runtime* of a model's frozen layers: the library that computes them, onnxruntime or OpenVINO.

With int8, another last bit can change a rounded activation, and so the features by some percent. So cached features and
recorded scores name their runtime, with its version and the kind of processor.
"""

from __future__ import annotations

import platform
from functools import cache
from importlib import metadata
from pathlib import Path

from fedbus.artifacts.engines import installed_builds
from fedbus.artifacts.manifest import ENCODER_PREFIX, VIT_PREFIX, ArtifactManifest

MIN_PARAMETERS = 20_000_000
"""Smaller models take longer to compile than their passes would gain."""
_CPU_INFO = Path("/proc/cpuinfo")
_INSTRUCTIONS = {"avx512_vnni", "avx512_bf16"}
"""What a processor needs for products of bytes and of bfloat16, as Linux names it."""
_MATRIX_INSTRUCTIONS = "amx_bf16"
_OWN_KERNELS = ("avx512f", "avx2")
"""The instructions for which onnxruntime sums floats in another order, the preferred ones first."""


def fastest_runtime(manifest: ArtifactManifest) -> str | None:
    """Return the runtime for a model on this machine without importing it, or None for onnxruntime."""
    # A build writes these files only after it has checked that the frozen layers are a plain Vision Transformer.
    is_plain_encoder = VIT_PREFIX in manifest.files or ENCODER_PREFIX in manifest.files
    is_large = manifest.model.parameters_total >= MIN_PARAMETERS
    return machine_runtime() if _is_int8(manifest) and is_plain_encoder and is_large else None


def onnx_runtime(manifest: ArtifactManifest) -> str | None:
    """Return a name such as "onnxruntime 1.32.0 with avx2", or None for a model whose rounding hardly matters."""
    if not _is_int8(manifest):
        return None
    version = max((build.version for build in installed_builds()), default="")
    flags = _processor_flags()
    instructions = next((name for name in _OWN_KERNELS if name in flags), platform.machine())
    return f"onnxruntime {version} with {instructions}"


def _is_int8(manifest: ArtifactManifest) -> bool:
    reduced = manifest.step.reduced if manifest.step else None
    return reduced is not None and reduced.stored == "int8"


def _processor_flags() -> list[str]:
    """Return the CPU flags from /proc/cpuinfo, or an empty list if this is not Linux on x86."""
    try:
        with _CPU_INFO.open() as lines:
            return next((line for line in lines if line.startswith("flags")), "").split()
    except OSError:
        return []


@cache
def machine_runtime() -> str | None:
    """Return a name such as "openvino 2026.5.1", with all that decides how it rounds.

    Return None if OpenVINO is not installed, or if the processor lacks its fast instructions.
    """
    try:
        name = f"openvino {metadata.version('openvino')}"
    except metadata.PackageNotFoundError:
        return None
    flags = _processor_flags()
    if not _INSTRUCTIONS.issubset(flags):
        return None
    return f"{name} with AMX" if _MATRIX_INSTRUCTIONS in flags else name
