"""The fields of the dashboard's form for a new run."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Literal

from fedbus.agents.core.schemas.asynchronous import MAX_STALENESS
from fedbus.agents.core.schemas.run_config import DEFAULT_LABEL_MODEL, DEFAULT_STRATEGY, EXAMPLE_MODEL
from fedbus.agents.core.strategies.registry import built_in
from fedbus.agents.runtime.run_control.run_models import BEST, RoundChoice

Kind = Literal["number", "choice", "text"]


@dataclass(frozen=True)
class Field:
    """A setting in the form.

    Attributes:
        name: the setting in a run file, such as ``quorum.fraction``.
        option: the equivalent option of ``fedbus run start``.
        value: the default. An empty value leaves the setting out.
        more: whether the form hides this field under further settings.
    """

    name: str
    option: str
    label: str
    help: str
    value: str
    kind: Kind = "number"
    choices: tuple[str, ...] = ()
    more: bool = False


def fields() -> tuple[Field, ...]:
    """Return all fields in the order of the form."""
    return (
        Field("users", "--users", "Users", "Number of simulated users.", "100"),
        Field("images_per_user", "--examples", "Examples", "Examples per user.", "20"),
        Field(
            "rounds", "--rounds", "Rounds", "Number of rounds. Each round aggregates updates into a new model.", "10"
        ),
        Field(
            "strategy",
            "--strategy",
            "Strategy",
            "Aggregation strategy. fedavg averages the updates. anchored also keeps the model near its start.",
            DEFAULT_STRATEGY,
            "choice",
            tuple(built_in()),
        ),
        Field(
            "quorum.fraction",
            "--quorum",
            "Quorum",
            "Fraction of a round's users whose updates close it, up to 1.",
            "1.0",
        ),
        Field(
            "quorum.deadline_s",
            "--deadline",
            "Deadline",
            "Seconds after which a round without its quorum is extended. By default, it fails after three such periods "
            "in a row without any progress of a client.",
            "300.0",
        ),
        Field(
            "fraction",
            "--fraction",
            "Fraction",
            "Fraction of the users that each round selects, up to 1.",
            "1.0",
            more=True,
        ),
        Field(
            "quorum.grace_s",
            "--grace",
            "Grace",
            "Seconds to wait for further updates after the quorum.",
            "0.0",
            more=True,
        ),
        Field(
            "asynchronous.buffer",
            "--buffer",
            "Buffer",
            "Train asynchronously: make a new model from this many updates, without waiting for slow clients.",
            "",
            more=True,
        ),
        Field(
            "asynchronous.period_s",
            "--period",
            "Period",
            "Train asynchronously: make a new model after this many seconds from the updates so far.",
            "",
            more=True,
        ),
        Field(
            "asynchronous.staleness_exponent",
            "--staleness-exponent",
            "Staleness exponent",
            "With a buffer or period: an update that is T models old is multiplied by (1 + T)^-exponent. Default: 0.5.",
            "",
            more=True,
        ),
        Field(
            "asynchronous.max_staleness",
            "--max-staleness",
            "Largest staleness",
            f"With a buffer or period: reject updates that are more models old. Default: {MAX_STALENESS}.",
            "",
            more=True,
        ),
        Field("seed", "--seed", "Seed", "Random seed.", "0", more=True),
        Field(
            "labelling.provider",
            "--labeller",
            "Labeller",
            "truth uses the dataset's labels, model an image classifier, openai a vision model, recorded a file.",
            "truth",
            "choice",
            ("truth", "model", "recorded", "openai"),
            more=True,
        ),
        Field(
            "labelling.model",
            "--label-model",
            "Model that labels",
            f"With the labeller model: a name on the Hugging Face hub, such as {EXAMPLE_MODEL}.",
            DEFAULT_LABEL_MODEL,
            "text",
            more=True,
        ),
        Field(
            "labelling.error_rate",
            "--label-noise",
            "Wrong labels",
            "Fraction of labels replaced by wrong ones, with the labeller truth.",
            "0.05",
            more=True,
        ),
        Field(
            "training.learning_rate",
            "--learning-rate",
            "Learning rate",
            "Learning rate of round 1. Default: that of the model.",
            "",
            more=True,
        ),
        Field(
            "training.learning_rate_decay",
            "--learning-rate-decay",
            "Learning rate decay",
            "Multiply the learning rate by this after every round.",
            "0.85",
            more=True,
        ),
        Field("training.epochs", "--epochs", "Epochs", "Local epochs that a client trains per task.", "1", more=True),
        Field(
            "training.augmentations",
            "--augmentations",
            "Augmented copies",
            "Augmented copies of each misclassified image that is trained on. Default: 6.",
            "",
            more=True,
        ),
        Field(
            "training.encoding",
            "--encoding",
            "Encoding",
            "Encoding of uploaded updates: float32, float16, int8 or topk:FRACTION.",
            "float32",
            "text",
            more=True,
        ),
        Field(
            "clip_to_median",
            "--clip-to-median",
            "Clip to median",
            "Scale down updates whose L2 norm exceeds this multiple of the round's median. Use 1.5 if you do not "
            "trust all clients. Empty: never.",
            "",
            more=True,
        ),
        Field(
            "max_update_norm",
            "--max-update-norm",
            "Largest norm",
            "Reject updates with a larger L2 norm. Empty: accept any.",
            "",
            more=True,
        ),
    )


PARTITION_FIELDS = ("users", "images_per_user")
"""Fields that the form omits if the new run uses the data of another run, because it then has the same partition."""


BEGINS_WITH = "begins_with"
"""Name of the field that selects the model of another run from which a new one starts.

It is not a setting, so ``read_form`` does not accept it. Its caller sets ``base_model`` of the
argument ``like`` to the selected model instead."""
MODELS: Mapping[str, RoundChoice] = {"its base model": 0, "its best model": BEST, "its newest model": None}


def field_of_model() -> Field:
    """Return the field that selects the model of another run from which the new one starts."""
    base, *_ = MODELS
    return Field(
        BEGINS_WITH,
        "--round",
        "Start from",
        "Model of that run from which the new run starts.",
        base,
        "choice",
        tuple(MODELS),
    )
