"""Run a workload with Flower's deployment: ``python -m benchmarks.peers.flower.deployment TASK OUT``.

TASK is the workload's folder, and OUT the JSON file for the results. The command starts a server (SuperLink) and two
nodes (SuperNodes).
"""

from __future__ import annotations

import sys
from pathlib import Path

from benchmarks.peers.flower.deployed import NODES
from benchmarks.peers.flower.processes import deployed


def main() -> None:
    """Run the workload. Exit with 1 if it failed."""
    task, out = (Path(argument).absolute() for argument in sys.argv[1:])
    with deployed(sys.executable, NODES) as (_, run):
        run(Path(__file__).parent, f'task="{task}" out="{out}"')
    # `flwr run` exits with 0 even if the run failed.
    sys.exit(not out.exists())


if __name__ == "__main__":
    main()
