"""Print the median milliseconds for one photo of an ONNX file, or of a SigLIP's image encoder in PyTorch.

This imports nothing of fedbus, so that it also runs in an environment with stock onnxruntime.
"""

from __future__ import annotations

import statistics
import sys
import time
from collections.abc import Callable

import numpy as np

_WARM_UP, _TIMED = 3, 20
_PIXELS = np.random.default_rng(0).standard_normal((1, 3, 224, 224), np.float32)


def _with_onnxruntime(file: str) -> Callable[[], object]:
    import onnxruntime

    session = onnxruntime.InferenceSession(file, providers=["CPUExecutionProvider"])
    return lambda: session.run(None, {"pixel_values": _PIXELS})


def _with_torch(name: str) -> Callable[[], object]:
    import torch
    from transformers import SiglipVisionModel, logging

    # It would list all weights of the text encoder as unused.
    logging.set_verbosity_error()
    encoder = SiglipVisionModel.from_pretrained(name)
    torch.set_grad_enabled(False)
    return lambda: encoder(torch.from_numpy(_PIXELS))


def main(model: str) -> None:
    """Print the time."""
    compute = _with_onnxruntime(model) if model.endswith(".onnx") else _with_torch(model)
    seconds = []
    for _ in range(_WARM_UP + _TIMED):
        began = time.perf_counter()
        compute()
        seconds.append(time.perf_counter() - began)
    print(1000 * statistics.median(seconds[_WARM_UP:]))


if __name__ == "__main__":
    main(sys.argv[1])
