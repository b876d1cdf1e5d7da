"""Options that several commands share, and their conversion to a run config."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated, get_args

import typer

from fedbus.agents.core.schemas.attacks import AttackKind
from fedbus.agents.core.schemas.run_config import DEFAULT_BATCH_SIZE, DEFAULT_LABEL_MODEL, MAX_BATCH_SIZE, MAX_STALENESS
from fedbus.agents.core.strategies.registry import built_in
from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS, DEFAULT_USERS_DATA
from fedbus.artifacts.manifest import HEAD_EPOCHS
from fedbus.bus.schemas.values import MAX_IMAGES_PER_USER

PARTITION = (
    "How to partition the dataset across users: in-order, iid, dirichlet:ALPHA, by-user or another scheme of "
    "fedbus data partition --help."
)
EXAMPLES = "Examples per user. With unequal sizes it is the average, with by-user the maximum."
SEED = "Random seed. The same seed gives the same result."


Users = Annotated[int, typer.Option("--users", min=1, max=100_000, help="Number of simulated users.")]
Examples = Annotated[int, typer.Option("--examples", min=1, max=MAX_IMAGES_PER_USER, help=EXAMPLES)]
Rounds = Annotated[int, typer.Option("--rounds", min=1, max=10_000, help="Number of rounds.")]
Seed = Annotated[
    int,
    typer.Option(
        "--seed",
        min=0,
        max=2**32 - 1,
        help="Random seed. The same seed gives the same model, unless --quorum closes rounds early.",
    ),
]
Quorum = Annotated[
    float,
    typer.Option(
        "--quorum",
        min=0.0001,
        help="Updates that close a round: a fraction up to 1, or a count. With fewer than all users, the first "
        "updates count, so the result depends on timing.",
    ),
]
Fraction = Annotated[
    float, typer.Option("--fraction", min=0.0001, max=1, help="Fraction of the users that each round selects.")
]
Labeller = Annotated[
    str,
    typer.Option(
        "--labeller",
        help="Source of the labels: truth (the dataset's labels), model:NAME (an image classifier of the Hugging Face "
        "hub, or a folder written by save_pretrained), recorded (a file) or openai (a vision model behind an API).",
    ),
]
LabelModel = Annotated[str, typer.Option("--label-model", help="Vision model that labels with --labeller openai.")]
LabelNoise = Annotated[
    float | None,
    typer.Option(
        "--label-noise",
        min=0,
        max=1,
        help="Fraction of labels replaced by wrong ones with --labeller truth. Default: 0.05 for the bundled sample, "
        "0 for other data.",
    ),
]
Artifacts = Annotated[
    Path,
    typer.Option(
        "--artifacts",
        help="Folder of the training artifacts. Default: those of the demo, or a small model that is built for --data.",
    ),
]
Data = Annotated[Path, typer.Option("--data", help="Dataset folder with the users' examples.")]
HeldOut = Annotated[
    Path | None,
    typer.Option(
        "--held-out", help="Dataset folder for evaluation. Default: the folder held_out next to that of --data."
    ),
]
Partition = Annotated[str, typer.Option("--partition", help=PARTITION)]
LearningRate = Annotated[
    float | None,
    typer.Option(
        "--learning-rate", min=1e-9, max=100, help="Learning rate of round 1. Default: that of the artifacts."
    ),
]
LearningRateDecay = Annotated[
    float,
    typer.Option(
        "--learning-rate-decay", min=0.0001, max=1, help="Multiply the learning rate by this after every round."
    ),
]
Epochs = Annotated[
    int | None,
    typer.Option(
        "--epochs",
        min=1,
        max=100,
        help="Local epochs that a client trains per task. Default: "
        f"{HEAD_EPOCHS} if only a new head is trained, else 1.",
    ),
]
Augmentations = Annotated[
    int | None,
    typer.Option(
        "--augmentations",
        min=0,
        max=63,
        help="Augmented copies of each misclassified image that is trained on. Default: 6.",
    ),
]
TrainOn = Annotated[
    str | None,
    typer.Option(
        "--train-on",
        help="Examples to train on: misclassified (prediction differs from label) or all. Default: misclassified for "
        "image classifiers that already know their classes, else all.",
    ),
]
BatchSize = Annotated[
    int | None,
    typer.Option(
        "--batch-size",
        min=1,
        max=MAX_BATCH_SIZE,
        help=f"Batch size. Default: {DEFAULT_BATCH_SIZE}. Training on misclassified images has none: each step takes "
        "one image and its augmented copies.",
    ),
]
TimeLimit = Annotated[
    float | None,
    typer.Option(
        "--time-limit",
        min=0.001,
        max=86_400,
        help="Seconds after which a client ends its training and uploads what it has trained. Default: none.",
    ),
]
Momentum = Annotated[
    float, typer.Option("--momentum", min=0, max=0.9999, help="Momentum of the clients' SGD.", show_default=False)
]
WeightDecay = Annotated[
    float, typer.Option("--weight-decay", min=0, max=1, help="Weight decay of the clients' SGD.", show_default=False)
]
Proximal = Annotated[
    float,
    typer.Option(
        "--proximal",
        min=0,
        max=1_000,
        help="Strength of FedProx's proximal term, which keeps clients near the round's model.",
        show_default=False,
    ),
]
Personal = Annotated[
    list[str] | None,
    typer.Option(
        "--personal",
        metavar="NAME",
        help="Do not average trained parameters whose names begin with this: each user keeps their own (FedPer). "
        "Repeat it for several.",
    ),
]
Ditto = Annotated[
    float,
    typer.Option(
        "--ditto",
        min=0,
        max=1_000,
        help="Train a personal model for each user too, and keep it near the round's model with this strength (Ditto).",
        show_default=False,
    ),
]
Stragglers = Annotated[
    float | None,
    typer.Option(
        "--stragglers",
        min=0.0001,
        max=1,
        help="Fraction of each round's users who train only some of the epochs, as in the experiments of FedProx.",
    ),
]
DropStragglers = Annotated[
    bool, typer.Option("--drop-stragglers", help="With --stragglers: leave these users out of the round.")
]
HeldBack = Annotated[
    float,
    typer.Option(
        "--held-back",
        min=0,
        max=0.9,
        help="Fraction of each user's examples to measure their accuracy on, instead of training on them.",
        show_default=False,
    ),
]
Attack = Annotated[
    str | None,
    typer.Option(
        "--attack",
        metavar="KIND,SETTING=VALUE…",
        help=f"Let some users attack the run, to test defences: {', '.join(get_args(AttackKind))}. Settings: users "
        "(their fraction, default 0.2), strength, target, seed.",
    ),
]
Encoding = Annotated[
    str, typer.Option("--encoding", help="Encoding of uploaded updates: float32, float16, int8 or topk:FRACTION.")
]
Deadline = Annotated[
    float,
    typer.Option(
        "--deadline",
        min=1,
        max=86_400,
        help="Seconds after which a round without its quorum is extended. By default, it fails after three such "
        "periods in a row without any progress of a client.",
    ),
]
Grace = Annotated[
    float, typer.Option("--grace", min=0, max=3_600, help="Seconds to wait for further updates after the quorum.")
]
Buffer = Annotated[
    int | None,
    typer.Option(
        "--buffer",
        min=1,
        max=100_000,
        help="Train asynchronously: make a new model from this many updates, without waiting for slow clients.",
    ),
]
Period = Annotated[
    float | None,
    typer.Option(
        "--period",
        min=0.1,
        max=86_400,
        help="Train asynchronously: make a new model after this many seconds from the updates so far.",
    ),
]
StalenessExponent = Annotated[
    float | None,
    typer.Option(
        "--staleness-exponent",
        min=0,
        max=10,
        help="With --buffer or --period: multiply an update that is T models old by (1 + T)^-EXPONENT. Default: 0.5.",
    ),
]
MaxStaleness = Annotated[
    int | None,
    typer.Option(
        "--max-staleness",
        min=0,
        max=10_000,
        help=f"With --buffer or --period: reject updates that are more models old. Default: {MAX_STALENESS}.",
    ),
]
MaxNorm = Annotated[
    float | None, typer.Option("--max-update-norm", min=0, help="Largest allowed L2 norm of an update. Default: any.")
]
NormAction = Annotated[
    str,
    typer.Option(
        "--norm-action", help="Treatment of updates above --max-update-norm: reject, or clip (scale down to that norm)."
    ),
]
ClipToMedian = Annotated[
    float,
    typer.Option(
        "--clip-to-median",
        min=0,
        help="Scale down updates whose L2 norm exceeds this multiple of the round's median. Use 1.5 if you do not "
        "trust all clients. 0: never.",
    ),
]
StrategyName = Annotated[
    str | None,
    typer.Option(
        "--strategy",
        help=f"Aggregation strategy: {', '.join(built_in())}, or module:Class. Default: fedavg. Only fedbus demo "
        "chooses one that forgets less, for its sample and for the head of a model that knows ImageNet.",
    ),
]
StrategySet = Annotated[
    list[str] | None,
    typer.Option("--strategy-set", metavar="NAME=VALUE", help="Set an option of the strategy. Repeat it for several."),
]

ModelRound = Annotated[
    str | None,
    typer.Option(
        "--round",
        metavar="ROUND",
        help="Round whose model to use: its number, 0 for the base model, or best. Default: the newest.",
    ),
]

ARTIFACTS, DATA = DEFAULT_ARTIFACTS, DEFAULT_USERS_DATA
LABEL_MODEL = DEFAULT_LABEL_MODEL
