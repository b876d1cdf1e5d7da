"""Move each parameter towards a random target. That is cheap, so a round shows the framework's own cost."""

from __future__ import annotations

import numpy as np
from flwr.app import Array, ArrayRecord, Context, Message, MetricRecord, RecordDict
from flwr.clientapp import ClientApp

app = ClientApp()


@app.train()
def train(message: Message, context: Context) -> Message:
    """Take one step. The targets differ between sites and rounds, so no two updates can share their storage."""
    site = int(context.node_config["partition-id"])
    random = np.random.default_rng([site, message.content["config"]["server-round"]])
    trained = ArrayRecord()
    for name, array in sorted(message.content["arrays"].items()):
        values = array.numpy()
        trained[name] = Array(values + 0.1 * (random.random(values.shape, np.float32) - values))
    metrics = MetricRecord({"num-examples": 100 * (site + 1)})
    return Message(RecordDict({"arrays": trained, "metrics": metrics}), reply_to=message)


@app.evaluate()
def evaluate(message: Message, context: Context) -> Message:
    """Return the mean squared distance from the middle of the targets."""
    loss = np.mean([np.square(array.numpy() - 0.5).mean() for array in message.content["arrays"].values()])
    return Message(RecordDict({"metrics": MetricRecord({"loss": float(loss), "num-examples": 100})}), reply_to=message)
