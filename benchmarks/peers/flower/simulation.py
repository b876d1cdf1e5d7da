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

from benchmarks.peers.flower.app import client_app, serve, server_app
from benchmarks.peers.task import Task


@server_app.main()
def main(grid: Grid, context: Context) -> None:
    """Run the server app."""
    serve(grid, Path(sys.argv[1]), Path(sys.argv[2]))


def stay_on_this_machine(home: Path) -> None:
    """Give Ray a home folder that describes a local cluster.

    Without one, Ray asks the metadata services of three clouds where it runs, even if its telemetry is turned off.
    """
    home.mkdir(exist_ok=True)
    (home / "ray_bootstrap_config.yaml").write_text("provider: {type: local}\n")
    os.environ["HOME"] = str(home.absolute())


if __name__ == "__main__":
    stay_on_this_machine(Path(sys.argv[2]).with_name("home"))
    # Flower recommends `flwr run`, which first starts a server that then does the same.
    run_simulation(
        server_app,
        client_app,
        num_supernodes=Task(Path(sys.argv[1])).plan.users,
        # One core per client, so two clients train at the same time, each on one thread.
        backend_config={
            "init_args": {"address": sys.argv[3]}
            if sys.argv[3:]
            else {"address": "local", "num_cpus": 2, "_node_ip_address": "127.0.0.1"},
            "client_resources": {"num_cpus": 1, "num_gpus": 0},
        },
    )
