"""Write the models of Flower's strategies to ``tests/vectors/strategies.json``, where tests compare ours with them.

``python -m benchmarks.peers.strategy_vectors FLOWER`` installs Flower from PyPI. FedNova and SCAFFOLD are not in that
package, so FLOWER is a clone of https://github.com/adap/flower, whose ``baselines/niid_bench`` has them.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import numpy as np

from benchmarks.peers.environments import ROOT, environment, python_of

OUT = ROOT / "tests" / "vectors" / "strategies.json"
UPDATES, PARAMETERS, ROUNDS = 11, 8, 3
"""Bulyan withstands two hostile updates among eleven."""
CASES: list[dict[str, Any]] = [
    {"strategy": "fedavg", "settings": {}, "flower": "FedAvg", "with": {}},
    {
        "strategy": "fedavgm",
        "settings": {"server_learning_rate": 0.7, "server_momentum": 0.8},
        "flower": "FedAvgM",
        "with": {"server_learning_rate": 0.7, "server_momentum": 0.8},
    },
    {
        "strategy": "fedadagrad",
        "settings": {"server_learning_rate": 0.1, "tau": 1e-9},
        "flower": "FedAdagrad",
        "with": {"eta": 0.1, "tau": 1e-9},
    },
    {
        "strategy": "fedadam",
        "settings": {"server_learning_rate": 0.1, "beta1": 0.8, "beta2": 0.95, "tau": 1e-9},
        "flower": "FedAdam",
        "with": {"eta": 0.1, "beta_1": 0.8, "beta_2": 0.95, "tau": 1e-9},
    },
    {
        "strategy": "fedyogi",
        "settings": {"server_learning_rate": 0.1, "beta1": 0.8, "beta2": 0.95, "tau": 1e-9},
        "flower": "FedYogi",
        "with": {"eta": 0.1, "beta_1": 0.8, "beta_2": 0.95, "tau": 1e-9},
    },
    {"strategy": "median", "settings": {}, "flower": "FedMedian", "with": {}},
    {"strategy": "trimmed-mean", "settings": {"cut": 0.2}, "flower": "FedTrimmedAvg", "with": {"beta": 0.2}},
    {"strategy": "krum", "settings": {"hostile": 2}, "flower": "Krum", "with": {"num_malicious_clients": 2}},
    {
        "strategy": "multi-krum",
        "settings": {"hostile": 2, "keep": 5, "weighted": True},
        "flower": "Krum",
        "with": {"num_malicious_clients": 2, "num_clients_to_keep": 5},
    },
    {
        "strategy": "bulyan",
        "settings": {"hostile": 2},
        "flower": "Bulyan",
        "with": {"num_malicious_clients": 2, "to_keep": 0},
    },
    {"strategy": "fednova", "settings": {}, "flower": "fednova", "with": {}},
    {"strategy": "scaffold", "settings": {}, "flower": "scaffold", "with": {}},
]
"""Our strategy and its settings, and Flower's with the same ones."""


def inputs() -> dict[str, Any]:
    """Return the start model, the updates of each round and how they were trained."""
    draw = np.random.default_rng(0)
    # Multiples of 2**-12, so that Flower's clients, which send whole models, lose no digits in the first round.
    rounds = np.round(draw.normal(0.1, 0.2, (ROUNDS, UPDATES, PARAMETERS)) * 4096) / 4096
    # The last two users are hostile.
    rounds[:, -2:] *= -8
    return {
        "model": (np.round(draw.normal(0, 1, PARAMETERS) * 4096) / 4096).tolist(),
        "rounds": rounds.tolist(),
        "examples": draw.integers(5, 50, UPDATES).tolist(),
        "steps": draw.integers(1, 30, UPDATES).tolist(),
        "users": 2 * UPDATES,
        "learning_rate": 0.05,
        "momentum": 0.9,
        "cases": CASES,
    }


def main() -> None:
    """Write the file."""
    if len(sys.argv) != 2 or not (baseline := Path(sys.argv[1], "baselines", "niid_bench")).is_dir():
        sys.exit(__doc__)
    paths = os.pathsep.join([str(ROOT), str(baseline.resolve())])
    with tempfile.TemporaryDirectory(prefix="fedbus-vectors-") as folder:
        cases = Path(folder, "cases.json")
        out = Path(folder, "out.json")
        cases.write_text(json.dumps(inputs()))
        command = [python_of("flower"), "-m", "benchmarks.peers.flower.strategies", str(cases), str(out)]
        subprocess.run(command, env=environment() | {"PYTHONPATH": paths}, check=True)
        content = json.loads(out.read_text())
    OUT.write_text(text_of(content))


def text_of(content: Mapping[str, Any]) -> str:
    """Return the content as JSON, with one line for each case and round."""
    lines = [f' "{key}": {json.dumps(value)}' for key, value in content.items() if key not in ("rounds", "cases")]
    for key in ("rounds", "cases"):
        lines.append(f' "{key}": [\n' + ",\n".join(f"  {json.dumps(value)}" for value in content[key]) + "\n ]")
    return "{\n" + ",\n".join(lines) + "\n}\n"


if __name__ == "__main__":
    main()
