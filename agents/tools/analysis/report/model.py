"""Schema of report.json."""

from __future__ import annotations

from typing import Annotated, Literal

from pydantic import Field

from fedbus.agents.core.learning.scores import ConfusionCounts
from fedbus.agents.core.schemas.results import Score
from fedbus.agents.core.schemas.run_config import DEFAULT_KIND, Select
from fedbus.agents.core.views.user_summary import UserSummary
from fedbus.bus.schemas.values import Frozen

MeanAbsoluteError = Annotated[
    float | None,
    Field(
        description="only for models of a quantity: mean absolute error in its unit",
        exclude_if=lambda error: error is None,
    ),
]

Backdoor = Annotated[
    float | None,
    Field(
        description="only in runs with a backdoor: fraction of the held-out images with its patch that the model takes "
        "for the target class",
        exclude_if=lambda rate: rate is None,
    ),
]


class ClientCounts(Frozen):
    """Number of clients by kind: those that sent an update, or all that were started if their number is known.

    ``other`` counts clients with an unknown training engine.
    """

    browser: int = 0
    native: int = 0
    other: int = 0

    @property
    def total(self) -> int:
        """Number of all clients."""
        return self.browser + self.native + self.other


class RoundReport(Frozen):
    """One round. Numbers of images are sums over the accepted updates. Times are in seconds.

    ``mismatched_images`` counts examples whose label differs from the prediction of the model that the round starts
    from. ``trained_images`` counts an example once for each epoch and augmented copy. ``accuracy`` and ``loss`` are
    null until the round's model was evaluated.
    """

    round: int
    own_accuracy: float | None = Field(
        default=None,
        description="accuracy of the round's model on the users' own labelled examples; the clients of the next round "
        "measure it, so it is null for the last model",
    )
    accuracy: float | None = None
    loss: float | None = None
    mean_absolute_error: MeanAbsoluteError = None
    backdoor: Backdoor = None
    mismatched_images: int = 0
    trained_images: int = 0
    updates_accepted: int = 0
    updates_missing: int = 0
    updates_rejected: int = 0
    seconds: float | None = Field(default=None, description="from round.started to model.published")
    evaluation_seconds: float | None = Field(default=None, description="from model.published to model.evaluated")
    model_sha256: str | None = None
    failed: str | None = Field(default=None, description="why the round ended without a model")
    code: str | None = Field(
        default=None,
        description="error code of the failure, if it has one (see docs/errors.md)",
        exclude_if=lambda code: code is None,
    )


class FinalModel(Frozen):
    """The newest model of the run, or the base model if no round has a model."""

    accuracy: float | None = None
    loss: float | None = None
    mean_absolute_error: MeanAbsoluteError = None
    backdoor: Backdoor = None
    model_sha256: str


class BestModel(Frozen):
    """The model of the run with the best score on the held-out examples. Round 0 is the base model."""

    round: int
    accuracy: float
    loss: float
    mean_absolute_error: MeanAbsoluteError = None
    backdoor: Backdoor = None
    model_sha256: str
    is_independent: bool = Field(
        default=False,
        description="true: the round was selected on one half of the held-out examples, and measured on the other; "
        "false: both on all of them, so that the scores are usually a little too good",
    )


class LabelsReport(Frozen):
    """How the users' examples were labelled."""

    provider: str
    model: str | None
    error_rate: float = Field(default=0.0, description="share of labels made wrong on purpose, to simulate errors")
    images: int
    dropped: dict[str, int] = Field(description="images without a label, by reason")
    prompt_tokens: int
    completion_tokens: int


class ClassReport(Frozen):
    """One class of the held-out examples. Accuracies are fractions of 1, or null if the class has no examples."""

    name: str
    images: int
    base: float | None
    final: float | None


class Confusion(Frozen):
    """Confusion matrices of the base model and the newest model, as numbers of examples ``[true][predicted]``."""

    base: ConfusionCounts
    final: ConfusionCounts


class TimeReport(Frozen):
    """Durations of the run's steps in seconds.

    The clients measure ``predict`` and ``train``. These are sums over all accepted updates. ``overhead_share`` is the
    share of the clients' wall time that is not spent on either.
    """

    labelling: float | None = Field(description="from run.started to the last user's labels")
    rounds: float = Field(description="from the first round.started to the last model.published")
    predict: float
    train: float
    evaluation: float = Field(description="from model.published to model.evaluated, over all rounds")
    overhead_share: float | None


class Report(Frozen):
    """Report on a finished or open run.

    Accuracies are fractions of 1, losses are mean cross-entropies in nats, and times are in seconds. ``wall_seconds``
    is the time from the run's start to its latest event.

    If ``kind`` is regression, accuracies are R², losses are squared errors in standard deviations of the quantity, and
    results by class are left out.
    """

    run: str
    status: Literal["running", "completed", "failed", "cancelled"]
    reason: str = ""
    seed: int
    users: int
    images_per_user: int
    kind: str = DEFAULT_KIND
    select: Select = "mismatched"
    batch_size: int | None = Field(default=None, description="null: a step is one image with its augmented copies")
    augmentations: int
    held_out_images: int | None = None
    clients: ClientCounts
    base: Score | None
    base_own_accuracy: float | None = Field(
        default=None, description="accuracy of the base model on the users' own labelled examples"
    )
    rounds: tuple[RoundReport, ...]
    final: FinalModel
    best: BestModel | None = Field(default=None, description="null until a model was evaluated")
    wall_seconds: float
    labels: LabelsReport | None = None
    per_class: tuple[ClassReport, ...] = ()
    confusion: Confusion | None = None
    user_results: UserSummary | None = Field(
        default=None, description="accuracy for each user", exclude_if=lambda results: results is None
    )
    time: TimeReport

    @property
    def own_by_round(self) -> dict[int, float]:
        """The accuracy of each model on the users' own examples, by round. The base model counts as round 0."""
        known = [(0, self.base_own_accuracy), *((row.round, row.own_accuracy) for row in self.rounds)]
        return {number: accuracy for number, accuracy in known if accuracy is not None}

    @property
    def held_out_by_round(self) -> dict[int, float]:
        """The accuracy or R² of each model on the held-out examples, by round."""
        known = [(0, self.base.value if self.base else None), *((row.round, row.accuracy) for row in self.rounds)]
        return {number: accuracy for number, accuracy in known if accuracy is not None}

    @property
    def compared(self) -> bool:
        """Whether a round's model was evaluated and can be compared with the base model."""
        return any(round_report.accuracy is not None for round_report in self.rounds)
