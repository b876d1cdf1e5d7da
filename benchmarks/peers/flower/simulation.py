"""Run a workload with Flower's simulation: ``python -m benchmarks.peers.flower.simulation TASK OUT``.

TASK is the workload's folder, and OUT the JSON file for the results. The address of a Ray cluster can follow.
"""

from __future__ import annotations

import os
import sys
from pathlib import Path

from flwr.app import Context
from flwr.serverapp import Grid
from flwr.simulation import run_simulation

from benchmarks.peers.environments import home_for_ray
from benchmarks.peers.flower.app import client_app, serve, server_app
from benchmarks.peers.task import Task


@server_app.main()
def main(grid: Grid, context: Context) -> None:
    """Run the server app."""
    serve(grid, Path(sys.argv[1]), Path(sys.argv[2]))


if __name__ == "__main__":
    os.environ.update(home_for_ray(Path(sys.argv[2]).with_name("home")))
    # Flower recommends `flwr run`, which first starts a server that then does the same.
    run_simulation(
        server_app,
        client_app,
        num_supernodes=Task(Path(sys.argv[1])).recipe.users,
        # One core per client, so two clients train at the same time, each on one thread.
        backend_config={
            "init_args": {"address": sys.argv[3]}
            if sys.argv[3:]
            else {"address": "local", "num_cpus": 2, "_node_ip_address": "127.0.0.1"},
            "client_resources": {"num_cpus": 1, "num_gpus": 0},
        },
    )
