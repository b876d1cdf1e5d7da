"""Combine updates with the real strategies of Flower, for test vectors and benchmarks.

``python -m benchmarks.peers.flower.strategies CASES.json OUT.json`` adds Flower's models to the cases, which
``benchmarks.peers.strategy_vectors`` describes.
"""

from __future__ import annotations

import importlib
import json
import sys
import typing
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import flwr.common.typing
import numpy as np
from flwr.common import Code, FitRes, Parameters, Status, ndarrays_to_parameters, parameters_to_ndarrays
from flwr.server import strategy as flower
from numpy.typing import NDArray

Vector = NDArray[np.float32]
for _name in ("Dict", "List", "Optional", "Tuple", "Union"):
    # The baselines were written for a version of Flower whose module had these names.
    setattr(flwr.common.typing, _name, getattr(typing, _name))


def create(name: str, settings: Mapping[str, Any], model: Vector) -> flower.FedAvg:
    """Create one of Flower's strategies for a run that starts from ``model``."""
    return getattr(flower, name)(initial_parameters=ndarrays_to_parameters([model]), **settings)


def result(parameters: Parameters, examples: int, metrics: Mapping[str, Any] | None = None) -> FitRes:
    """Return what a client sends to the server."""
    return FitRes(Status(Code.OK, ""), parameters, examples, dict(metrics or {}))


def next_model(strategy: flower.FedAvg, number: int, results: Sequence[FitRes]) -> Vector:
    """Return the model of round ``number``."""
    parameters, _ = strategy.aggregate_fit(number, [(None, one) for one in results], [])
    model: Vector = parameters_to_ndarrays(parameters)[0]
    return model


def baseline(name: str) -> Any:
    """Create a strategy of ``baselines/niid_bench`` in Flower's repository, which must be on the import path."""
    return getattr(importlib.import_module("niid_bench.strategy"), name)()


class Scaffold:
    """The server of SCAFFOLD in Flower's baseline ``niid_bench``.

    The strategy is the baseline's own. Its server needs further packages, so its update of both vectors is repeated
    here.
    """

    def __init__(self, model: Vector, users: int) -> None:
        self.model = model
        self.control = np.zeros_like(model)
        self._users = users
        self._strategy = baseline("ScaffoldStrategy")

    def next(self, number: int, deltas: Sequence[Vector], case: Mapping[str, Any]) -> Vector:
        """Return the model of round ``number``. The control variate is then in ``control``."""
        results = []
        for delta, examples, steps in zip(deltas, case["examples"], case["steps"], strict=True):
            # The client's new control variate minus its old one.
            difference = -self.control - delta / (case["learning_rate"] * steps)
            results.append(result(ndarrays_to_parameters([delta, difference]), examples))
        parameters, _ = self._strategy.aggregate_fit(number, [(None, one) for one in results], [])
        change, control_change = parameters_to_ndarrays(parameters)
        self.model = self.model + change
        self.control = self.control + len(results) / self._users * control_change
        return self.model


def fednova(model: Vector, number: int, deltas: Sequence[Vector], case: Mapping[str, Any]) -> Vector:
    """Return the next model of FedNova in Flower's baseline ``niid_bench``."""
    results = []
    for delta, examples, steps in zip(deltas, case["examples"], case["steps"], strict=True):
        velocity = 0.0
        worth = 0.0
        for _ in range(steps):
            # With a constant gradient of 1, the client has moved by the normaliser a_i.
            velocity = case["momentum"] * velocity + 1
            worth += velocity
        results.append(result(ndarrays_to_parameters([-delta / np.float32(worth)]), examples, {"a_i": worth}))
    parameters, _ = baseline("FedNovaStrategy").aggregate_fit_custom(
        number, [model], [(None, one) for one in results], []
    )
    following: Vector = parameters_to_ndarrays(parameters)[0]
    return following


def main() -> None:
    """Read the cases, and write them with the models and control variates."""
    content = json.loads(Path(sys.argv[1]).read_text())
    start = np.array(content["model"], np.float32)
    rounds = [[np.array(delta, np.float32) for delta in deltas] for deltas in content["rounds"]]
    for case in content["cases"]:
        models: list[Vector] = [start]
        controls: list[Vector] = []
        scaffold = Scaffold(start, content["users"]) if case["flower"] == "scaffold" else None
        strategy = None if case["flower"] in ("scaffold", "fednova") else create(case["flower"], case["with"], start)
        for number, deltas in enumerate(rounds, 1):
            if scaffold is not None:
                models.append(scaffold.next(number, deltas, content))
                controls.append(scaffold.control)
            elif strategy is None:
                models.append(fednova(models[-1], number, deltas, content))
            else:
                trained = [ndarrays_to_parameters([models[-1] + delta]) for delta in deltas]
                results = [result(one, examples) for one, examples in zip(trained, content["examples"], strict=True)]
                models.append(next_model(strategy, number, results))
        case["models"] = [np.float32(model).tolist() for model in models[1:]]
        if controls:
            case["controls"] = [np.float32(control).tolist() for control in controls]
    Path(sys.argv[2]).write_text(json.dumps(content))


if __name__ == "__main__":
    main()
