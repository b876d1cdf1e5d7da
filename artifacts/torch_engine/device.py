"""Open the CPU or GPU that ``--device`` names, for computing in float32 within its memory."""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import torch

from fedbus.bus.errors import FedbusError

_CPU_BYTES = 1 << 27
"""Memory for one call on a CPU. More does not fit into its caches, and is slower."""
_GPU_SHARE = 0.5
"""Share of a GPU's free memory for one call. The rest is a margin, because the needs of a call are only estimated."""
_OUT_OF_MEMORY = re.compile("out of memory|can't allocate memory|ALLOC_FAILED")


class DeviceError(FedbusError):
    """torch cannot use the device of `--device`, or its memory is too small. The message says what to do."""

    code = "device_unusable"


def open_device(name: str) -> torch.device:
    """Return the device ``cpu``, ``mps``, ``cuda`` or ``cuda:N``.

    Raises:
        DeviceError: this machine or this build of torch does not have it.
    """
    kind, _, number = name.partition(":")
    if kind == "mps" and not torch.backends.mps.is_available():
        raise DeviceError("torch finds no Apple GPU", hint="use --device cpu, or omit --device")
    if kind == "cuda" and not torch.backends.cuda.is_built():
        raise DeviceError(
            f"torch {torch.__version__} was built without CUDA",
            hint="install a build with CUDA, as pytorch.org/get-started describes, or omit --device",
        )
    if kind == "cuda" and int(number or 0) >= torch.cuda.device_count():
        raise DeviceError(
            f"torch finds {torch.cuda.device_count()} GPUs with CUDA, so there is no {name}",
            hint="they are numbered from 0; check nvidia-smi and CUDA_VISIBLE_DEVICES, or omit --device",
        )
    try:
        # Only a computation shows whether the driver and the GPU suit this build of torch.
        torch.ones((), device=name).exp().item()
    except RuntimeError as error:
        problem = str(error).partition("\n")[0]
        raise DeviceError(
            f"torch cannot compute on {name}: {problem}",
            hint="install a build of torch for this GPU and its driver, or omit --device",
        ) from None
    return torch.device(name)


def describe(device: torch.device) -> str:
    """Return the version of torch and the device, with the name of a GPU."""
    product = f" {torch.cuda.get_device_name(device)}" if device.type == "cuda" else ""
    return f"torch/{torch.__version__} native, {device}{product}"


def bytes_per_call(device: torch.device) -> int:
    """Return how much memory the values of one call should take."""
    if device.type == "cuda":
        # torch keeps the memory of deleted tensors for the next ones.
        kept = torch.cuda.memory_reserved(device) - torch.cuda.memory_allocated(device)
        free, _total = torch.cuda.mem_get_info(device)
        return int(_GPU_SHARE * (free + kept))
    if device.type == "mps":
        return int(_GPU_SHARE * (torch.mps.recommended_max_memory() - torch.mps.current_allocated_memory()))
    return _CPU_BYTES


@contextmanager
def computing(device: torch.device) -> Iterator[None]:
    """Compute in full float32. By default, NVIDIA's GPUs round the factors of convolutions to 10 bits (TF32).

    Raises:
        DeviceError: the device's memory has run out.
    """
    backends: Any = torch.backends
    settings = (backends.cuda.matmul, backends.cudnn.conv)
    before = [setting.fp32_precision for setting in settings]
    try:
        for setting in settings:
            setting.fp32_precision = "ieee"
        yield
    except RuntimeError as error:
        if not _OUT_OF_MEMORY.search(str(error)):
            raise
        # The advice is part of the message, because the event that reports a failed training task carries no hint.
        raise DeviceError(
            f"the memory of {device} is too small: use a smaller --batch-size, or train fewer layers"
        ) from None
    finally:
        for setting, precision in zip(settings, before, strict=True):
            setting.fp32_precision = precision
