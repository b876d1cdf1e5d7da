"""Measure one of Flower's strategies for ``bench_strategies``: ``python -m benchmarks.peers.flower.combine JSON``.

The JSON has the number of updates and parameters, and the strategy's name and settings. Flower passes all results of a
round to the strategy, so they are in memory before it begins.
"""

from __future__ import annotations

import json
import logging
import sys
import time

import numpy as np
from flwr.common import ndarrays_to_parameters

from benchmarks.memory import peak_growth_mb, resident_mb
from benchmarks.peers.flower.strategies import create, next_model, result

if __name__ == "__main__":
    logging.disable(logging.WARNING)
    given = json.loads(sys.argv[1])
    size = given["parameters"]
    before = resident_mb()
    strategy = create(given["flower"], given["with"], np.zeros(size, np.float32))
    results = [
        result(ndarrays_to_parameters([np.random.default_rng(seed).normal(0, 0.01, size).astype(np.float32)]), 20)
        for seed in range(given["updates"])
    ]
    began = time.perf_counter(), time.process_time()
    next_model(strategy, 1, results)
    wall = time.perf_counter() - began[0]
    cpu = time.process_time() - began[1]
    print(json.dumps({"seconds": wall, "cpu_s": cpu, "memory_mb": peak_growth_mb(before)}))
