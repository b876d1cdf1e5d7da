"""Measure how fast this machine computes, which the gateway takes into account when it distributes tasks."""

from __future__ import annotations

import base64
import time

import numpy as np

SPEED_TEST_MODEL = (
    "CAg6lAEKEQoBeAoBdxIBMSIGTWF0TXVsChEKATEKAXcSATIiBk1hdE11bAoRCgEyCgF3EgEzIgZNYXRNdWwKEQoBMwoBdxIBeSIG"
    "TWF0TXVsEgFnWhUKAXgSEAoOCAESCgoDCIACCgMIgAJaFQoBdxIQCg4IARIKCgMIgAIKAwiAAmIVCgF5EhAKDggBEgoKAwiAAgoD"
    "CIACQgQKABAN"
)
"""ONNX model of ``y = x·w·w·w·w`` in base64, written by tests/vectors/make_vectors.py."""
MATRIX_SIZE = 256
"""Rows and columns of the matrices."""
_FLOP = 4 * 2 * MATRIX_SIZE**3
"""Floating-point operations of one run: four products, with a multiplication and an addition for each term."""
_WINDOW_S = 0.1
"""Seconds to measure. This is enough for several runs, and hardly delays a client that starts."""


def measure_gflops(threads: int) -> float:
    """Return how fast onnxruntime multiplies matrices with this many threads, in GFLOP/s.

    Training mostly consists of such products. The browser client runs the same test, so the speeds are comparable.
    """
    from fedbus.artifacts.engines.sessions import InferenceSession, ort

    options = ort.SessionOptions()
    options.intra_op_num_threads = threads
    options.inter_op_num_threads = 1
    session = InferenceSession(base64.b64decode(SPEED_TEST_MODEL), options)
    feeds = {
        "x": np.ones((MATRIX_SIZE, MATRIX_SIZE), np.float32),
        "w": np.full((MATRIX_SIZE, MATRIX_SIZE), 1 / MATRIX_SIZE, np.float32),
    }
    # The first run is not timed, because it allocates memory.
    session.run(None, feeds)
    began = time.perf_counter()
    runs = 0
    elapsed = 0.0
    while elapsed < _WINDOW_S:
        session.run(None, feeds)
        runs += 1
        elapsed = time.perf_counter() - began
    return runs * _FLOP / elapsed / 1e9
