"""The settings of the training on a client."""

from __future__ import annotations

from typing import Literal, NamedTuple

from pydantic import Field

from fedbus.agents.core.schemas.corrections import Corrections
from fedbus.agents.core.schemas.setting import setting
from fedbus.bus.schemas.values import MAX_EXAMPLES_PER_USER, Frozen, optional

Select = Literal["mismatched", "all"]
"""Labelled examples to train on: those whose prediction differs from their label, or all."""
DEFAULT_BATCH_SIZE = 10
LEARNING_RATE = 0.05
"""A default that suits image classification."""
LEARNING_RATE_DECAY = 0.85
"""Default factor by which the learning rate shrinks after each round of a short run."""
SHORT_RUN = 10
"""Most rounds of a short run."""
_LAST_RATE = 0.5
"""The learning rate in the last round of a longer run, as a share of the first."""


def default_decay(rounds: int) -> float:
    """Return the factor by which the learning rate shrinks after each round, in a run of this many rounds.

    With that of a short run, nothing would be learned after about 25 rounds.
    """
    if rounds <= SHORT_RUN:
        return LEARNING_RATE_DECAY
    # People read this number among the run's settings.
    return round(float(_LAST_RATE ** (1 / (rounds - 1))), 6)


class AugmentationSpec(Frozen):
    """Ranges of the random changes that create the augmented copies of an image.

    All values are integers, so that every engine computes the same pixels. ``sin``, ``cos`` and ``inverse_scale`` are
    fixed-point numbers with 16 fractional bits.
    """

    flip: bool = Field(
        default=True, description="mirror half of the copies horizontally; runs turn it off for grey or oblong images"
    )
    shift: int = Field(default=2, ge=0, le=1024, description="largest shift in either direction, pixels")
    cos: tuple[int, ...] = Field(min_length=1, max_length=361, description="cosines of the rotations to choose from")
    sin: tuple[int, ...] = Field(min_length=1, max_length=361, description="sines of the same rotations")
    inverse_scale: tuple[int, ...] = Field(
        min_length=1, max_length=361, description="inverses of the zoom factors to choose from"
    )
    brightness: int = Field(default=20, ge=0, le=255, description="largest change of a pixel's value")
    contrast: int = Field(default=38, ge=0, le=255, description="largest change of the gain, in 1/256")
    per_image: bool = optional(
        False, "an image has the same copies in all rounds and runs, so that a frozen backbone runs only once for each"
    )


class Steps(NamedTuple):
    """How a client turns a user's examples into training steps.

    With a ``batch_size``, a step has that many examples, in an order drawn from the task's seed. Without one, a
    step is a single image with ``augmentations`` augmented copies.
    """

    select: Select
    batch_size: int | None
    augmentations: int


class LocalMethods(Frozen):
    """Changes to the steps of a client's SGD, which ``agents/core/learning/local_method.py`` computes.

    They need artifacts whose optimizer is SGD, because they are applied to the parameters between two steps.
    """

    momentum: float = setting(0.0, "Momentum of the clients' SGD.", ge=0, lt=1, group="Methods")
    weight_decay: float = setting(0.0, "Weight decay (L2 penalty) of the clients' SGD.", ge=0, le=1, group="Methods")
    proximal: float = setting(
        0.0,
        "Strength of the term that keeps clients near the round's model in FedProx (arXiv 1812.06127).",
        ge=0,
        le=1_000,
        group="Methods",
    )
    personal: tuple[str, ...] = setting(
        (),
        "Trained parameters whose names begin with one of these stay with their user and are not averaged, as in "
        "FedPer (arXiv 1912.00818).",
        max_length=64,
        metavar="NAME",
        group="Methods",
    )
    ditto: float = setting(
        0.0,
        "Each user also trains a personal model, which a term of this strength keeps near the round's model, as in "
        "Ditto (arXiv 2012.04221). 0: no personal model.",
        ge=0,
        le=1_000,
        group="Methods",
    )

    @property
    def has_personal_models(self) -> bool:
        """Whether each user has a personal model, or personal layers."""
        return bool(self.personal) or self.ditto > 0


class StragglerSpec(Frozen):
    """Slow clients that finish only a part of their epochs, as in the experiments of FedProx.

    Source: Li et al., Federated Optimization in Heterogeneous Networks (2020, arXiv 1812.06127), section 5.2.
    """

    fraction: float = setting(
        ...,
        "Fraction of each round's users who are slow, and train only some of the epochs.",
        gt=0,
        le=1,
        option="--stragglers",
    )
    drop: bool = setting(
        False,
        "With stragglers: slow users get no task, as if the server dropped their updates.",
        option="--drop-stragglers",
        always_stored=True,
    )


class TrainingSpec(LocalMethods):
    """Settings of the training on a client."""

    epochs: int = setting(
        1,
        "Passes of a client over the selected examples in each task.",
        ge=1,
        le=100,
        default_text="3 if only a new head is trained, else 1",
        always_stored=True,
    )
    augmentations: int = setting(
        6,
        "Augmented copies of each misclassified image that is trained on.",
        ge=0,
        le=63,
        default_text="6, or 0 with batches",
        label="Augmented copies",
        always_stored=True,
    )
    select: Select | None = setting(
        None,
        "Examples to train on: misclassified (prediction differs from label) or all.",
        default_text="misclassified for shared image classifiers that already know their classes, else all",
        name="train_on",
        spellings={"misclassified": "mismatched"},
    )
    batch_size: int | None = setting(
        None,
        "Examples in a training step. Training on misclassified images has no batch size: each step takes one "
        "image and its augmented copies.",
        ge=1,
        le=MAX_EXAMPLES_PER_USER,
        default_text=str(DEFAULT_BATCH_SIZE),
    )
    learning_rate: float = setting(
        LEARNING_RATE,
        "Learning rate of the clients in round 1.",
        gt=0,
        le=100,
        default_text="that of the artifacts",
        always_stored=True,
    )
    learning_rate_decay: float = setting(
        LEARNING_RATE_DECAY,
        "Multiply the learning rate by this after every round.",
        gt=0,
        le=1,
        default_text=f"{LEARNING_RATE_DECAY} for up to {SHORT_RUN} rounds; a longer run halves its rate by its last "
        "round; 1 with visitors",
        always_stored=True,
    )
    augmentation: AugmentationSpec = setting(
        ...,
        "Ranges of the random changes to augmented copies.",
        why_no_option="fedbus chooses the ranges for the model's images",
    )
    encoding: str = setting(
        "float32",
        "Encoding of uploaded updates: float32, float16, int8, topk:FRACTION or topk:FRACTION/ROW_LENGTH.",
        max_length=32,
        always_stored=True,
    )
    # Slow clients then contribute less work instead of none, as in FedProx. Each client takes at least one step.
    time_limit_s: float | None = setting(
        None,
        "Seconds after which a client ends its training with the current step, and uploads what it has trained. "
        "A site's own code fails instead.",
        gt=0,
        le=86_400,
        option="--time-limit",
    )
    stragglers: StragglerSpec | None = setting(
        None, "Slow clients that train only some of the epochs.", group="Experiments"
    )
    corrections: Corrections = setting(
        "exact",
        "How a ViT trains on misclassified images: exact, fast or fastest. With fast, an image weighs as much as all "
        "its copies. Clients may then skip half the patches of a copy, and repeat the other images in a single step. "
        "With fastest, they may skip three quarters, and images without a label.",
    )
