"""Run a workload with pfl-research's simulation: ``python -m benchmarks.peers.pfl.simulation TASK OUT``.

TASK is the workload's folder, and OUT the JSON file for the results. Two processes on two cores divide each round's
users, as pfl-research's guide to distributed simulation recommends. This module itself sets the environment variables
that connect both processes. So torchrun, which would be a further process, is not needed.
"""

from __future__ import annotations

import asyncio
import os
import socket
import subprocess
import sys
from collections.abc import Callable
from itertools import count
from pathlib import Path
from typing import Any

PROCESSES = 2


def start_second_process() -> subprocess.Popen[bytes] | None:
    """Set the variables that connect both processes, and start the second one. Return None in the second process.

    Call this before importing pfl, which reads the variables at import.
    """
    if "RANK" in os.environ:
        return None
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    shared = {"TORCHELASTIC_RUN_ID": "race", "WORLD_SIZE": str(PROCESSES), "LOCAL_WORLD_SIZE": str(PROCESSES)}
    shared |= {"MASTER_ADDR": "127.0.0.1", "MASTER_PORT": str(port), "GLOO_SOCKET_IFNAME": "lo"}
    os.environ |= {**shared, "RANK": "0", "LOCAL_RANK": "0"}
    return subprocess.Popen(
        [sys.executable, "-m", "benchmarks.peers.pfl.simulation", *sys.argv[1:]],
        env={**os.environ, "RANK": "1", "LOCAL_RANK": "1"},
    )


def simulate(task_folder: Path, out: Path) -> None:
    """Run all rounds with this process's part of the users. The first process also evaluates and writes the results."""
    import numpy as np
    import torch
    from pfl.aggregate.simulate import SimulatedBackend
    from pfl.aggregate.weighting import WeightByUser
    from pfl.algorithm.base import NNAlgorithmParams
    from pfl.algorithm.federated_averaging import FederatedAveraging
    from pfl.callback.base import TrainingProcessCallback
    from pfl.data.dataset import Dataset
    from pfl.data.federated_dataset import FederatedDataset
    from pfl.hyperparam.base import NNTrainHyperParams
    from pfl.metrics import Metrics
    from pfl.model.pytorch import PyTorchModel

    from benchmarks.peers.task import Progress, Task

    task = Task(task_folder)
    client = task.client()
    progress = Progress(task, out) if os.environ["RANK"] == "0" else None
    trains = task.recipe.trains != "nothing"

    class Averaging(FederatedAveraging):
        """Federated averaging that trains users in the same way as the other frameworks."""

        def train_one_user(self, initial: Any, model: Any, user: Any, context: Any) -> tuple[Any, Metrics]:
            if trains:
                client.train(client.engine.parameters(), context.current_central_iteration + 1, int(user.user_id))
            return model.get_model_difference(initial), Metrics()

    class Model(PyTorchModel):
        """A model that skips evaluation on the users' data."""

        def evaluate(self, *_: Any, **__: Any) -> Metrics:
            return Metrics()

    class Evaluating(TrainingProcessCallback):
        """Evaluates the model on the server after each round."""

        def after_central_iteration(self, *_: Any, **__: Any) -> tuple[bool, Metrics]:
            if progress:
                progress.evaluated(client.engine.parameters())
            return False, Metrics()

    module: Any = client.engine.module
    # pfl requires both attributes, but does not use them: `client` trains and evaluates.
    module.loss = module.metrics = None
    trained = [parameter for parameter in module.parameters() if parameter.requires_grad]
    model = Model(module, torch.optim.SGD, torch.optim.SGD(trained, lr=1.0))
    cohort = len(task.recipe.cohorts[0])
    data = FederatedDataset(lambda place: Dataset((np.array([place]),), user_id=str(place)), _in_turn(cohort))
    backend = SimulatedBackend(training_data=data, val_data=data, postprocessors=[WeightByUser()])
    if progress:
        progress.evaluated(task.initial)
    # pfl expects asyncio to create a loop, which Python 3.14 no longer does.
    asyncio.set_event_loop(asyncio.new_event_loop())
    Averaging().run(
        NNAlgorithmParams(task.recipe.rounds, evaluation_frequency=1, train_cohort_size=cohort, val_cohort_size=0),
        backend,
        model,
        NNTrainHyperParams(local_num_epochs=1, local_learning_rate=1.0, local_batch_size=None),
        callbacks=[Evaluating()],
        send_metrics_to_platform=False,
    )
    if progress:
        progress.write()
    # A process that exits while the group's threads still run can abort.
    torch.distributed.destroy_process_group()


def _in_turn(places: int) -> Callable[[], int]:
    """Return a sampler that yields each index of a cohort once per round."""
    counter = count()
    return lambda: next(counter) % places


def main() -> None:
    """Run the workload. Exit with 1 if either process fails."""
    other = start_second_process()
    simulate(*map(Path, sys.argv[1:]))
    sys.exit(bool(other and other.wait()))


if __name__ == "__main__":
    main()
