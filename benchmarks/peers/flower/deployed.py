"""An app for Flower's deployment that executes a workload, the federated run on which frameworks are compared.

A node (SuperNode) starts a process for each message, which takes seconds to import torch. So a node gets one message
per round with all its users, and returns their parameters in one array. The app polls for replies every 0.1 s, because
``Grid.send_and_receive`` polls only every 3 s.
"""

from __future__ import annotations

import time
from pathlib import Path

import numpy as np
from flwr.app import ArrayRecord, ConfigRecord, Context, Message, RecordDict
from flwr.clientapp import ClientApp
from flwr.serverapp import Grid, ServerApp

from benchmarks.peers.task import Progress, Task, Vector

NODES = 2
POLL_S = 0.1

client_app = ClientApp()
server_app = ServerApp()


@client_app.train()
def train(message: Message, context: Context) -> Message:
    """Train this node's users of the round."""
    client = Task(Path(str(context.run_config["task"]))).client()
    config = message.content["config"]
    (model,) = message.content["arrays"].to_numpy_ndarrays()
    trained = np.stack([client.train(model, config["round"], place) for place in config["places"]])
    return Message(content=RecordDict({"arrays": ArrayRecord([trained])}), reply_to=message)


@server_app.main()
def main(grid: Grid, context: Context) -> None:
    """Wait for the nodes, then run all rounds."""
    task = Task(Path(str(context.run_config["task"])))
    progress = Progress(task, Path(str(context.run_config["out"])))
    while len(nodes := list(grid.get_node_ids())) < NODES:
        time.sleep(POLL_S)
    model = task.initial
    progress.evaluated(model)
    # A cohort lists the users of a round. `places` are the indices of a node's users in it.
    for number, cohort in enumerate(task.recipe.cohorts, 1):
        messages = [
            Message(
                content=RecordDict({
                    "arrays": ArrayRecord([model]),
                    "config": ConfigRecord({"round": number, "places": list(range(len(cohort)))[first::NODES]}),
                }),
                message_type="train",
                dst_node_id=node,
            )
            for first, node in enumerate(nodes[:NODES])
        ]  # fmt: skip
        trained = np.concatenate(_replies(grid, messages))
        model = trained.mean(axis=0, dtype=np.float64).astype(np.float32)
        progress.evaluated(model)
    progress.write()


def _replies(grid: Grid, messages: list[Message]) -> list[Vector]:
    """Send the messages and return the parameters [users, n] from every node."""
    pending = set(grid.push_messages(messages))
    arrays = []
    while pending:
        for reply in grid.pull_messages(pending):
            pending.discard(reply.metadata.reply_to_message_id)
            if reply.has_error():
                raise RuntimeError(reply.error.reason)
            arrays += reply.content["arrays"].to_numpy_ndarrays()
        time.sleep(POLL_S)
    return arrays
