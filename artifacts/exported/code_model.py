"""Export the model of a run with own code."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import numpy as np
from numpy.typing import NDArray
from safetensors.numpy import save

from fedbus.artifacts.code_manifest import CodeManifest, CodeTensor
from fedbus.artifacts.exported.pretrained import WEIGHTS
from fedbus.bus.process.files import write_atomically
from fedbus.data.dataset import SCHEMA_NAME

USAGE = f"""## Use

`{WEIGHTS}` has the trained tensors, with the names, shapes and types of the first model. The run computed in
float32, and integers are rounded. Only the code that trained the model can predict with it.

```python
from safetensors.numpy import load_file  # For a state_dict: safetensors.torch

tensors = load_file("{WEIGHTS}")
```"""
"""The README's section on the file."""
ENCODED = f"""The model does not take raw rows. fedbus has encoded each row as `{SCHEMA_NAME}` describes. Its `scaling`
lists the values in their order, and the code got (value - mean) / deviation."""
"""The README's note if fedbus has read the table for the code."""


def write_tensors(folder: Path, manifest: CodeManifest, trained: NDArray[np.float32]) -> Path:
    """Cut the flat vector `trained` into the manifest's tensors, write them as safetensors, and return the path."""
    tensors = {tensor.name: _typed(trained[tensor.span], tensor).reshape(tensor.shape) for tensor in manifest.trainable}
    write_atomically(folder / WEIGHTS, save(tensors, {"format": "pt"}))
    return folder / WEIGHTS


def _typed(values: NDArray[np.float32], tensor: CodeTensor) -> NDArray[Any]:
    """Convert values to the tensor's original type. Integers and truth values are rounded, and limited to its range."""
    if tensor.dtype.startswith("float"):
        return values.astype(tensor.dtype, copy=False)
    if tensor.dtype == "bool":
        low = 0
        high = 1
    else:
        limits = np.iinfo(tensor.dtype)
        low = limits.min
        high = limits.max
    # The largest 64-bit integer rounds up as a float, and would overflow in the cast. So clip to the next smaller
    # float. For smaller types, `rint` rounds that up to `high` again.
    below_high = np.nextafter(float(high), 0)
    return np.asarray(np.rint(values.astype(np.float64).clip(low, below_high)), tensor.dtype)
