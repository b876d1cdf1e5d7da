"""Run Flower's FedAvg as its quickstarts do. Write the times, the losses and the last model into the run's folder."""

from __future__ import annotations

import json
import time
from pathlib import Path
from typing import Any

import numpy as np
from flwr.app import Array, ArrayRecord, Context
from flwr.serverapp import Grid, ServerApp
from flwr.serverapp.strategy import FedAvg

app = ServerApp()


@app.main()
def main(grid: Grid, context: Context) -> None:
    """Let all nodes train and evaluate in each round."""
    folder = Path(context.run_config["folder"])
    sites = context.run_config["sites"]
    times = []

    class Timed(FedAvg):
        def aggregate_train(self, server_round: int, replies: Any) -> Any:
            aggregated = super().aggregate_train(server_round, replies)
            times.append(time.time())
            return aggregated

    with np.load(folder / "initial.npz") as file:
        initial = ArrayRecord({name: Array(file[name]) for name in file})
    strategy = Timed(min_train_nodes=sites, min_evaluate_nodes=sites, min_available_nodes=sites)
    result = strategy.start(grid, initial, num_rounds=context.run_config["rounds"])
    times.append(time.time())
    with (folder / "model.bin").open("wb") as model:
        for name in initial:
            result.arrays[name].numpy().astype("<f4", copy=False).tofile(model)
    losses = [metrics["loss"] for metrics in result.evaluate_metrics_clientapp.values()]
    (folder / "rounds.json").write_text(json.dumps({"times": times, "losses": losses}))
