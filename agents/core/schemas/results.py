"""The records that the events in ``events/`` have as fields, such as the metrics of an update or a model's score.

Most are measurements of a client, the gateway or the evaluator. Every value has bounds, because clients are not
trusted.

Names with ``images`` count examples of any type.
"""

from __future__ import annotations

from typing import Annotated, Literal

from pydantic import FailFast, Field

from fedbus.agents.core.schemas.measures import NAME_PATTERN, ModelFigures
from fedbus.bus.schemas.values import MAX_EXAMPLES_PER_USER, Frozen, Name, Ref, ShortText, optional

LARGEST_LOSS = 1e4
"""Upper limit for the loss of one example in nats, because JSON has no infinity for a model that diverged."""
Platform = Literal["browser", "native"]
MAX_LOSSES = 64
"""Training steps whose loss a client reports. Longer trainings report evenly spread ones, to keep events small."""
LARGEST_COUNT = 10**9
"""Bound for a count that a client reports. The gateway cannot check it, but readers of the events must display it."""
LONGEST_S = 1e7
"""Bound for a duration that a client reports, in seconds."""
LARGEST_FLOAT = 3.5e38
"""Bound for the magnitude of a float that a client reports. It is just above the largest float32."""
Count = Annotated[int, Field(ge=0, le=LARGEST_COUNT)]
Prediction = Annotated[int, Field(ge=-LARGEST_COUNT, le=LARGEST_COUNT)]
Seconds = Annotated[float, Field(ge=0, le=LONGEST_S)]
Loss = Annotated[float, Field(ge=-LARGEST_FLOAT, le=LARGEST_FLOAT)]
MetricName = Annotated[str, Field(pattern=NAME_PATTERN)]
MAX_METRICS = 32
"""Most named means in an evaluation."""
LeftOut = Literal["matrix", "auc", "auc_of_halves", "calibration"]
LEFT_OUT: dict[LeftOut, str] = {
    "matrix": "the confusion matrix, so the run has none, and a classifier no precision, recall or F1",
    "auc": "the outputs for a class, so the run's AUC leaves these out, or is missing",
    "auc_of_halves": "the outputs of each split, so the AUC of a split leaves these out, or is missing",
    "calibration": "calibration groups, so the plot leaves these out",
}
"""What a site can leave out of its scores to hide small cells, with the consequence."""


class UpdateMetrics(Frozen):
    """Measurements of a client about one task."""

    predictions: Annotated[tuple[Prediction, ...], Field(max_length=MAX_EXAMPLES_PER_USER), FailFast()] = Field(
        description="predicted class of every example of the user; -1 for one without a label that was skipped"
    )
    examples: Count = Field(description="number of the user's labelled examples: the weight of the update in the mean")
    mismatched_images: Count = Field(description="examples whose prediction differs from their label")
    trained_images: Count = Field(description="examples trained on; each epoch and augmented copy counts")
    loss_first: Loss | None = Field(default=None, description="mean cross-entropy of the first training step, nats")
    loss_last: Loss | None = Field(default=None, description="mean cross-entropy of the last training step, nats")
    losses: Annotated[tuple[Loss | None, ...], Field(max_length=MAX_LOSSES), FailFast()] = optional(
        (),
        "mean cross-entropy of each training step, nats; of more than 64 steps, 64 evenly spread ones; "
        "null if it is not finite",
    )
    fetch_s: Seconds | None = optional(
        None, "seconds that the client needed to fetch the task's objects and to open an engine"
    )
    predict_s: Seconds = Field(default=0.0, description="seconds in which the client predicted the examples")
    train_s: Seconds = Field(default=0.0, description="seconds in which the client trained")
    own_examples: bool = optional(
        False, "true if the client trained on its own examples instead of the task's; it reports no predictions then"
    )
    platform: Platform | None = optional(None, "kind of the client: a browser tab or a native process")
    # A visitor judges a prediction by confirming or correcting it. Both counts are running totals.
    judged: Count = optional(
        0, "only from a visitor: its examples that a model predicted before their first training, in all its updates"
    )
    corrected: Count = optional(0, "those of them whose prediction was wrong; also a total, so nothing counts twice")


def blank_metrics(platform: Platform | None) -> UpdateMetrics:
    """Return metrics that say nothing about a user's examples, such as those of a masked update."""
    return UpdateMetrics(predictions=(), examples=1, mismatched_images=0, trained_images=0, platform=platform)


class UploadTimings(Frozen):
    """Milestones of a task at the gateway, in seconds since the gateway gave the task to the client.

    Two events that differ only in these times count as equal, so that a repeated event is no conflict.
    """

    upload_s: float = Field(ge=0, description="seconds until the upload began")
    complete_s: float = Field(ge=0, description="seconds until the gateway had the whole update")
    submitted_s: float = Field(ge=0, description="seconds until the update was checked and stored")

    def __eq__(self, other: object) -> bool:
        # The field is optional in its event, so timings must also equal None, and have the same hash.
        return other is None or isinstance(other, UploadTimings)

    def __hash__(self) -> int:
        return hash(None)


class Score(ModelFigures):
    """Quality of a model on the test examples. Only the users' own code can leave out accuracy and loss."""

    accuracy: float | None = Field(
        default=None,
        ge=0,
        le=1,
        description="fraction of correct predictions; R² if the label is a number, 0 if R² is negative",
    )
    loss: float | None = Field(
        default=None,
        ge=0,
        description="mean cross-entropy, nats; in a regression, the mean squared error in standard deviations of the "
        "target",
    )
    negative_r2: float | None = optional(
        None, "only if R² is negative: its value. Earlier versions did not record it", lt=0
    )
    metrics: dict[MetricName, Loss] = optional(
        {}, "further means that the users' own code reports, by name", max_length=MAX_METRICS
    )
    left_out: tuple[LeftOut, ...] = optional(
        (), "only in a site's own score: the tables that it withholds because of small cells", max_length=len(LEFT_OUT)
    )

    @property
    def value(self) -> float | None:
        """The accuracy, or R² with its sign. Tables and texts show this one."""
        # ``accuracy`` cannot be below 0, so a negative R² is stored in a field of its own.
        return self.negative_r2 or self.accuracy

    @property
    def value_and_loss(self) -> tuple[float, float]:
        """``value`` and the loss of a model that fedbus has evaluated itself, which always has both."""
        assert self.value is not None
        assert self.loss is not None
        return self.value, self.loss


class UnseenCounts(Frozen):
    """How two models do on the test photos of things that no user has."""

    images: int = Field(ge=1, le=LARGEST_COUNT, description="number of these photos")
    base: Count = Field(description="those whose label the base model predicts")
    updated: Count = Field(description="those whose label the evaluated model predicts")


class Halves(Frozen):
    """Quality of a model on the validation split and the test split: halves of the test set, the same in all rounds."""

    selection: Score = Field(description="score on the validation split, which selects the best round")
    report: Score = Field(description="score on the test split, which took no part in the selection")


class Simulated(Frozen):
    """How a run was simulated, instead of being trained by clients."""

    devices: ShortText = Field(
        default="",
        description="the users' devices, which decide in virtual time which updates are late or lost; empty: none is",
    )
    has_reports: bool = optional(
        True, "false if a function trains with secure aggregation: it reports no accuracy or loss"
    )
    has_predictions: bool = optional(
        True, "false if the users' examples are not predicted before the training: the updates have no predictions"
    )
    incomplete_rows: Count = optional(
        0, "only for a linear model and its rivals: test rows with a missing value, which the scores leave out"
    )


class ForkedFrom(Frozen):
    """The run and round whose model a forked run continues.

    Round 1 of the forked run has the seeds, the selected users and the learning rate of the round after ``round``.
    Without other settings, it therefore repeats the rest of the original run.
    """

    run: Name = Field(description="name of the original run")
    round: int = Field(ge=0, le=10_000, description="round of the original run whose model is the base model")
    earlier_rounds: int = optional(
        0, "if the original run was forked too: the rounds before its first one", ge=0, le=1_000_000
    )
    server_state: Ref | None = Field(
        default=None, description="vectors that the strategy kept from that round, such as momenta"
    )


class DroppedImage(Frozen):
    """An example that got no label, and the reason."""

    index: int = Field(ge=0, lt=MAX_EXAMPLES_PER_USER, description="position among the user's examples, from 0")
    reason: Literal["unknown", "not_a_class", "ambiguous", "refused", "failed"] = Field(
        description="unknown: the model could not tell; not_a_class: its answer matches no class; ambiguous: its "
        "answer matches several; refused: it declined to answer; failed: there is no usable answer"
    )
    answer: ShortText = Field(default="", description="the model's answer, possibly shortened")


class OpenRun(Frozen):
    """A run that has not ended."""

    run: Name = Field(description="name of the run")
    sequence: int = Field(ge=1, description="stream sequence of its run.started")
