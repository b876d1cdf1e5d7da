"""Measure the two units in which ``expected_time`` counts: a pass of a model, and a reference product."""

from __future__ import annotations

import time
import timeit
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from statistics import fmean
from typing import NamedTuple

import numpy as np

from fedbus.agents.runtime.engines import open_engine
from fedbus.agents.runtime.machine import available_cores
from fedbus.artifacts.engines.runtimes import machine_runtime
from fedbus.artifacts.manifest import ArtifactManifest, artifact_paths

PRODUCT_SIDE = 512
"""Rows and columns of the two matrices of the reference product."""


class Pace(NamedTuple):
    """The speed of a machine.

    Attributes:
        pass_s: seconds in which a core runs a model's frozen layers on one example, with the native engine.
        product_s: seconds in which a core computes the reference product.
        has_openvino: whether large encoders run in OpenVINO, with instructions that the reference product lacks.
    """

    cores: int
    pass_s: float
    product_s: float
    has_openvino: bool = False


def pace_without_passes() -> Pace:
    """Return the speed of this machine while all its cores compute, with 0 for the time of a pass."""
    cores = available_cores()
    with ThreadPoolExecutor(cores) as pool:
        product_s = fmean(pool.map(_seconds_of, [_product] * cores))
    return Pace(cores, 0.0, product_s, has_openvino=machine_runtime() is not None)


def measure_pace(manifest: ArtifactManifest, folder: Path) -> Pace:
    """Return the speed of this machine while all its cores compute, for the artifacts in a folder."""
    pace = pace_without_passes()
    # Cores may share their arithmetic units or their power. A pass on each would need a copy of the model for each.
    crowding = max(1.0, pace.product_s / _seconds_of(_product))
    engine = open_engine(manifest, artifact_paths(manifest, folder))
    example = np.ones((1, *manifest.model.input_shape), np.float32)
    pass_s = _seconds_of(lambda: engine.features(example))
    return pace._replace(pass_s=pass_s * crowding)


def _product() -> object:
    matrix = np.ones((PRODUCT_SIDE, PRODUCT_SIDE), np.float32)
    # Unlike BLAS, einsum has one thread and 128-bit vectors on every processor, as WebAssembly does.
    return np.einsum("ik,jk", matrix, matrix)


def _seconds_of(work: Callable[[], object]) -> float:
    # Processor time leaves out programs that happen to run beside this one.
    return min(timeit.repeat(work, timer=time.thread_time, number=1, repeat=2))
