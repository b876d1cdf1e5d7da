"""Import onnxruntime without torch. Its training build imports torch if it is installed, which takes seconds."""

from __future__ import annotations

import sys

_absent = "torch" not in sys.modules
if _absent:
    # None makes `import torch` fail, and onnxruntime then continues without it. Training sessions do not need torch.
    sys.modules["torch"] = None  # type: ignore[assignment]
try:
    from onnxruntime import InferenceSession
    from onnxruntime.capi import _pybind_state as ort
finally:
    if _absent:
        del sys.modules["torch"]

OPEN_ERRORS = (RuntimeError, ort.Fail, ort.InvalidGraph, ort.InvalidProtobuf, ort.NoSuchFile, ort.NotImplemented)
"""Exceptions that onnxruntime raises for files it cannot open. Training sessions raise RuntimeError. Inference sessions
raise onnxruntime's own classes, which have no common base class except Exception."""

__all__ = ["OPEN_ERRORS", "InferenceSession", "ort"]
