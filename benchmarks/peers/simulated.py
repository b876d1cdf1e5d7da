"""Run a workload with ``fedbus.simulate`` and time its rounds: ``python -m benchmarks.peers.simulated TASK OUT``.

TASK is the workload's folder, and OUT the JSON file for the results. The name of an engine can follow.
"""

from __future__ import annotations

import json
import sys
from pathlib import Path

import fedbus
from benchmarks.peers.ours import rounds_of
from benchmarks.peers.task import SETTINGS, Recipe
from fedbus import UserTask
from fedbus.simulation.round_data import Vector


def unchanged(parameters: Vector, task: UserTask) -> Vector:
    """Return the model without training it, as the other frameworks do in the workload ``empty``."""
    return parameters


def main() -> None:
    """Run the workload and write its rounds."""
    folder, out = map(Path, sys.argv[1:3])
    settings = json.loads((folder / SETTINGS).read_text())
    recipe = Recipe.model_validate_json((folder / "recipe.json").read_text())
    train = unchanged if recipe.trains == "nothing" else None
    engine = sys.argv[3] if len(sys.argv) > 3 and train is None else None
    # The other frameworks also predict a user's images only to find the misclassified ones.
    run = fedbus.simulate(settings, together=True, predictions=False, train=train, engine=engine)
    rounds = rounds_of((event.time, event.data) for event in run.events())
    rounds.arithmetic = run.time_shares.arithmetic
    out.write_text(rounds.model_dump_json())


if __name__ == "__main__":
    main()
