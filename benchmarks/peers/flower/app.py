"""An app for Flower's simulation that executes a workload, the federated run on which frameworks are compared.

Models are sent as one array of their trainable parameters.
"""

from __future__ import annotations

from collections.abc import Iterable
from functools import cache
from pathlib import Path

from flwr.app import ArrayRecord, ConfigRecord, Context, Message, MetricRecord, RecordDict
from flwr.clientapp import ClientApp
from flwr.serverapp import Grid, ServerApp
from flwr.serverapp.strategy import FedAvg

from benchmarks.peers.task import Client, Progress, Task

client_app = ClientApp()
server_app = ServerApp()


@cache
def client(folder: str) -> Client:
    """Return this process's client. The cache keeps model and data in memory between messages."""
    return Task(Path(folder)).client()


@client_app.train()
def train(message: Message, context: Context) -> Message:
    """Train one user."""
    config = message.content["config"]
    (model,) = message.content["arrays"].to_numpy_ndarrays()
    trained = client(config["folder"]).train(model, config["round"], config["place"])
    # FedAvg weighs updates by this metric. All users have the same number of examples.
    content = RecordDict({"arrays": ArrayRecord([trained]), "metrics": MetricRecord({"num-examples": 1})})
    return Message(content=content, reply_to=message)


class GivenUsers(FedAvg):
    """Federated averaging of the users that the workload selects for each round. A node of Flower trains each."""

    def __init__(self, folder: Path, task: Task) -> None:
        # Only the server evaluates, as in the other frameworks.
        super().__init__(fraction_evaluate=0.0)
        self._folder = str(folder)
        self._task = task

    def configure_train(
        self, server_round: int, arrays: ArrayRecord, config: ConfigRecord, grid: Grid
    ) -> Iterable[Message]:
        """Return a message for each user of the round. ``place`` is the user's index in the round."""
        users = range(len(self._task.recipe.cohorts[server_round - 1]))
        return [
            Message(
                content=RecordDict({
                    "arrays": arrays,
                    "config": ConfigRecord({"folder": self._folder, "round": server_round, "place": place}),
                }),
                message_type="train",
                dst_node_id=node,
            )
            for place, node in zip(users, grid.get_node_ids(), strict=False)
        ]  # fmt: skip


def serve(grid: Grid, folder: Path, out: Path) -> None:
    """Run all rounds, and write their durations and accuracies."""
    task = Task(folder)
    progress = Progress(task, out)

    def evaluate(server_round: int, arrays: ArrayRecord) -> MetricRecord:
        (model,) = arrays.to_numpy_ndarrays()
        return MetricRecord({"accuracy": progress.evaluated(model)})

    GivenUsers(folder, task).start(
        grid, ArrayRecord([task.initial]), num_rounds=task.recipe.rounds, evaluate_fn=evaluate
    )
    progress.write()
