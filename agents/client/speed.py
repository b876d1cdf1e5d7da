"""Measure how fast this machine multiplies matrices with onnxruntime, because training mostly consists of that."""

from __future__ import annotations

import base64
import time

import numpy as np

PRODUCTS = (
    "CAg6lAEKEQoBeAoBdxIBMSIGTWF0TXVsChEKATEKAXcSATIiBk1hdE11bAoRCgEyCgF3EgEzIgZNYXRNdWwKEQoBMwoBdxIBeSIG"
    "TWF0TXVsEgFnWhUKAXgSEAoOCAESCgoDCIACCgMIgAJaFQoBdxIQCg4IARIKCgMIgAIKAwiAAmIVCgF5EhAKDggBEgoKAwiAAgoD"
    "CIACQgQKABAN"
)
"""ONNX model of ``y = x·w·w·w·w`` in base64, written by tests/vectors/make_vectors.py."""
SIZE = 256
"""Rows and columns of the matrices."""
_FLOP = 4 * 2 * SIZE**3
"""Floating-point operations of one run: four products, with a multiplication and an addition for each term."""
_WINDOW_S = 0.1
"""Seconds to measure. This is enough for several runs, and hardly delays a client that starts."""


def gflops(threads: int) -> float:
    """Return the speed with this many threads in GFLOP/s. The browser client's training/speed.ts measures the same."""
    from fedbus.artifacts.engines.sessions import InferenceSession, ort

    options = ort.SessionOptions()
    options.intra_op_num_threads = threads
    options.inter_op_num_threads = 1
    session = InferenceSession(base64.b64decode(PRODUCTS), options)
    feeds = {"x": np.ones((SIZE, SIZE), np.float32), "w": np.full((SIZE, SIZE), 1 / SIZE, np.float32)}
    session.run(None, feeds)
    began, runs, elapsed = time.perf_counter(), 0, 0.0
    while elapsed < _WINDOW_S:
        session.run(None, feeds)
        runs += 1
        elapsed = time.perf_counter() - began
    return runs * _FLOP / elapsed / 1e9
