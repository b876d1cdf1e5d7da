"""Define the content of report.json, which is also the source of the summaries and tables of a run.

``RunReport``, at the end, is the whole document. Fields with ``images`` in their names count examples of any type.
"""

from __future__ import annotations

from typing import Literal

from pydantic import Field

from fedbus.agents.core.learning.confusion import ConfusionCounts
from fedbus.agents.core.schemas.class_sums import HeadCounts
from fedbus.agents.core.schemas.criterion import DEFAULT_CRITERION, Criterion
from fedbus.agents.core.schemas.fits import FitResult
from fedbus.agents.core.schemas.measures import ACCURACY, AGREEMENT, Measure, ModelFigures
from fedbus.agents.core.schemas.protection import RoundPrivacy
from fedbus.agents.core.schemas.results import Score
from fedbus.agents.core.schemas.run_config import Select
from fedbus.agents.core.schemas.side_by_side import PooledSideBySide
from fedbus.agents.core.views.best import is_outdone, marks_for
from fedbus.agents.core.views.metric import leading_measure, metric_of
from fedbus.agents.core.views.result import RunResult
from fedbus.artifacts.task_type_names import DEFAULT_TASK_TYPE
from fedbus.bus.schemas.values import Frozen, optional
from fedbus.data.labeller_score import LabellerScore
from fedbus.runs.views.agreement import Agreement
from fedbus.runs.views.comparison import Baseline, Comparison
from fedbus.runs.views.privacy import Privacy
from fedbus.runs.views.side_by_side import SideBySideResult
from fedbus.runs.views.user_statistics import UserSummary
from fedbus.runs.views.visitors import Pool
from fedbus.statistics.studies.results import StudyResult


class _Numbered(Frozen):
    """A base class that puts the number of the round before the other fields."""

    round: int


class _Figures(ModelFigures):
    metrics: dict[str, float] = optional({}, "further means that the users' own code reports, by name")


class RealUserReport(Frozen):
    """A user that keeps its examples, such as a site. It measures its scores on its own held-out examples."""

    user: str
    examples: int | None  # The number of its training examples.
    held_out: int | None  # The number of its held-out examples.
    base: Score | None  # The score of the base model, from which the run starts.
    round: int | None = Field(description="the round of the run's result, or another if it has not scored that")
    together: Score | None = Field(description="score of that round's model")
    alone_round: int | None = Field(description="its best local-only round; the newest if there are only named means")
    alone: Score | None = Field(description="score of its local-only baseline after this many rounds")
    problem: str = Field(description="why it does not take part")
    why_no_scores: str = Field(description="why its newest answer has no scores")
    excused: dict[int, str] = Field(description="why a round went on without it, by round")


class VisitorsReport(Frozen):
    """The unverified figures of a run's visitors."""

    count: int = Field(description="browsers that have sent an update")
    new_examples: int | None = Field(description="null with secure aggregation")
    corrections: int | None = Field(description="new examples that the model got wrong; also null in a regression")
    pools: list[Pool] = Field(description="scores on examples that the model had not seen")
    shared_round: int = Field(description="the round whose model pages get; 0 is the base model")
    held_back: int | None = Field(default=None, description="the newest round, if it is too much worse for pages")
    head: HeadCounts | None = Field(default=None, description="with class sums, what the model of the pages rests on")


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


class RoundReport(_Figures, _Numbered):
    """One round. Numbers of examples are sums over the accepted updates. Times are in seconds.

    ``mismatched_images`` counts examples whose label differs from the prediction of the model that the round starts
    from. ``trained_images`` counts an example once for each epoch and augmented copy. ``accuracy`` and ``loss`` are
    null until the round's model was evaluated. In a protected run, the numbers of examples and ``own_accuracy`` are
    null. So are ``mismatched_images`` and ``own_accuracy`` in a simulation without predictions.
    """

    own_accuracy: float | None = Field(
        default=None,
        description="accuracy of the round's model on the users' own labelled examples; the clients of the next round "
        "measure it, so it is null for the last model",
    )
    mismatched_images: int | None = 0
    trained_images: int | None = 0
    updates_accepted: int = 0
    updates_missing: int = 0
    updates_rejected: int = 0
    left_out: tuple[str, ...] = optional((), "user, client and reason of the first ten rejected updates")
    seconds: float | None = Field(default=None, description="from round.started to model.published")
    evaluation_seconds: float | None = Field(default=None, description="from model.published to model.evaluated")
    megabytes_up: float | None = Field(default=None, description="sent by all users; null until there is a model")
    megabytes_down: float | None = Field(default=None, description="received by all users")
    model_sha256: str | None = None
    failed: str | None = Field(default=None, description="why the round ended without a model")
    code: str | None = optional(None, "error code of the failure, if it has one (see docs/reference/errors.md)")
    privacy: RoundPrivacy | None = optional(None, "only with secure aggregation, once the round has its model")
    scored_by: tuple[str, ...] = optional((), "the real users whose scores are pooled")
    side_by_side: tuple[PooledSideBySide, ...] = optional(
        (), "only if a teacher labels the sites' photos: the scores, on the labels of this round"
    )
    sites_in_model: int | None = optional(None, "only then: sites with sums in the model, also from earlier rounds")
    photos_in_model: int | None = optional(None, "only then: the photos in those sums")
    new_examples: int | None = optional(None, "examples that visitors report for the first time")
    corrections: int | None = optional(None, "those of them that the model got wrong")
    went_back_to: int | None = optional(None, "round of the starting model, if the operator went back")


class FinalModel(_Figures):
    """The newest model of the run, or the base model if no round has a model. With visitors, the one that they get."""

    model_sha256: str
    is_independent: bool = optional(
        False, "true in a run with a stop rule: measured on the test split, which took no part in it"
    )


class BestModel(_Figures, _Numbered):
    """The model of the run that is the best by the criterion ``best_by``. Round 0 is the base model."""

    model_sha256: str
    is_independent: bool = Field(
        default=False,
        description="true: the round was selected on the validation split, and measured on the test split; "
        "false: both on all test examples, so that the scores are usually a little too good",
    )


class LabelsReport(Frozen):
    """How the users' examples were labelled."""

    provider: str
    model: str | None
    error_rate: float = Field(default=0.0, description="share of labels made wrong on purpose, to simulate errors")
    images: int
    dropped: dict[str, int] = Field(description="images without a label, by reason")
    by_class: dict[str, int] = optional({}, "only with a labeller: number of labels of each class")
    by_person: int = optional(0, "number of the labels that a person has given")
    labeller_weight: float = optional(1.0, "how much each of the labeller's labels counts beside one of a person")
    prompt_tokens: int
    completion_tokens: int


class ClassReport(Frozen):
    """One class of the held-out examples. Values are fractions of 1, or null if the class has no examples.

    ``base`` and ``final`` are the accuracies of the base model and the newest model. The four measures are those of the
    newest model on all held-out examples.
    """

    name: str
    images: int
    base: float | None
    final: float | None
    precision: float | None = None
    recall: float | None = None
    f1: float | None = None
    auc: float | None = None
    is_rare: bool = optional(False, "true if it has at most a quarter of the examples of the average class")


class Confusion(Frozen):
    """Confusion matrices of the base model and the newest model, as numbers of examples ``[true][predicted]``."""

    base: ConfusionCounts
    final: ConfusionCounts


class TimeReport(Frozen):
    """Durations of the run's steps in seconds.

    The clients measure ``predict`` and ``train``. These are sums over all accepted updates. ``overhead_share`` is the
    share of the clients' wall time that is not spent on either. In a protected run, these three are null.
    """

    labelling: float | None = Field(description="from run.started to the last user's labels")
    rounds: float = Field(description="from the first round.started to the last model.published")
    predict: float | None
    train: float | None
    evaluation: float = Field(description="from model.published to model.evaluated, over all rounds")
    overhead_share: float | None


class CostReport(Frozen):
    """What the rounds with a model cost in all. ``fedbus/runs/views/cost.py`` defines what counts."""

    megabytes_up: float = 0.0
    megabytes_down: float = 0.0
    seconds: float = Field(default=0.0, description="from round.planned to model.published, over all rounds")
    is_virtual: bool = Field(default=False, description="true if the seconds are those of simulated devices")


class RunReport(Frozen):
    """Report on a finished or open run.

    Accuracies are fractions of 1, losses are mean cross-entropies in nats, and times are in seconds. ``wall_seconds``
    is the time from the run's start to its latest event.

    For a regression, accuracies are R², losses are squared errors in the target's standard deviations, and results by
    class are left out. If an earlier version evaluated the run, there is no AUC, and a round has the other means over
    the classes only if its details were read.
    """

    run: str
    status: Literal["running", "waiting", "completed", "failed", "cancelled"]
    reason: str = ""
    warnings: tuple[str, ...] = optional((), "what limits the model, such as its labeller, and findings of the data")
    agreement: Agreement | None = optional(None, "only in completed runs with a labeller and no stop rule: the result")
    true_classes: bool = optional(False, "only with a labeller: figures on test photos are true accuracies")
    labeller_score: LabellerScore | None = optional(None, "only with true classes: the labeller on the same photos")
    untrained_base: bool = optional(False, "only with a labeller: the base model has a new head, and only guesses")
    baseline: Baseline | None = optional(None, "only with a labeller: the base model among the labels' classes")
    comparison: Comparison | None = optional(None, "only in ended runs with a labeller: what training has added")
    seed: int
    users: int
    images_per_user: int | None = Field(description="null for real users")
    kind: str = DEFAULT_TASK_TYPE  # The task type, such as image-classification.
    select: Select | None = "mismatched"  # Whether users train on all examples, or only on wrongly predicted ones.
    batch_size: int | None = Field(default=None, description="null: a step is one image with its augmented copies")
    augmentations: int | None = Field(description="null if own code trains, like select and batch_size")
    held_out_images: int | None = None
    clients: ClientCounts
    base: Score | None
    base_own_accuracy: float | None = Field(
        default=None, description="accuracy of the base model on the users' own labelled examples"
    )
    rounds: tuple[RoundReport, ...]
    result: RunResult | None = optional(None, "the model that pages and summaries are about, once it has a score")
    evaluator: str = optional("", "only if an evaluator of your own has scored the models: its name")
    final: FinalModel
    best_by: str = Field(default=DEFAULT_CRITERION, description="criterion of the best round")
    best: BestModel | None = Field(default=None, description="null until a model was evaluated")
    wall_seconds: float
    labels: LabelsReport | None = None
    per_class: tuple[ClassReport, ...] = ()
    confusion: Confusion | None = None
    user_results: UserSummary | None = optional(None, "accuracy for each user")
    time: TimeReport
    cost: CostReport = CostReport()
    privacy: Privacy | None = optional(None, "only with secure aggregation")
    real_users: tuple[RealUserReport, ...] = optional((), "the users who keep their examples, such as sites")
    side_by_side: SideBySideResult | None = optional(
        None, "only if a teacher labels the sites' photos, in place of all other scores: those of the newest model"
    )
    base_scored_by: tuple[str, ...] = optional((), "those whose scores of the base model are pooled")
    visitors: VisitorsReport | None = optional(
        None, "only in runs with visitors, whose users are the places of a round"
    )
    fit: FitResult | None = optional(None, "only for a linear or additive model: its estimates and notes")
    study: StudyResult | None = optional(None, "only for an analysis plan: the result or the refusal of each analysis")
    is_rehearsal: bool = optional(False, "only for an analysis plan: true if it has run on local files")

    @property
    def metric(self) -> Measure:
        """The main measure: accuracy or R². With sites, it is that of ``best_by`` if their scores contain it."""
        # Take the first score with any measure. The base model has none if own code could not evaluate it.
        scores = (self.base, *(user.together for user in self.real_users))
        score = next((score for score in filter(None, scores) if score.measures()), None)
        if score is None or not self.real_users:
            return metric_of(self.kind)
        return leading_measure(Criterion.parse(self.best_by), score)

    @property
    def accuracy_name(self) -> str:
        """What texts call the accuracy on the held-out examples."""
        return ACCURACY.name if self.true_classes else self.own_accuracy_name

    @property
    def users_accuracy_name(self) -> str:
        """What texts call the accuracy in ``user_results``."""
        is_on_held_out = self.user_results is None or self.user_results.measured_on == "classes"
        return self.accuracy_name if is_on_held_out else self.own_accuracy_name

    @property
    def own_accuracy_name(self) -> str:
        """What texts call the accuracy on the users' own examples."""
        has_labeller = self.labels is not None and self.labels.provider != "truth"
        return AGREEMENT.name if has_labeller else ACCURACY.name

    @property
    def has_user_figures(self) -> bool:
        """Whether the updates reported their counts and times."""
        return self.time.train is not None

    @property
    def own_by_round(self) -> dict[int, float]:
        """The accuracy of each model on the users' own examples, by round. The base model counts as round 0.

        A head that can only guess is left out.
        """
        of_base = None if self.untrained_base else self.base_own_accuracy
        accuracies = [(0, of_base), *((row.round, row.own_accuracy) for row in self.rounds)]
        return {number: accuracy for number, accuracy in accuracies if accuracy is not None}

    @property
    def held_out_by_round(self) -> dict[int, float]:
        """The accuracy or R² of each model on the held-out examples, by round."""
        return self.values_by_round(Criterion())

    def values_by_round(self, criterion: Criterion) -> dict[int, float]:
        """Return the value of a criterion for each comparable model on all held-out examples, by round."""
        # Each site scores on its own examples, so only models that the same sites have scored are comparable. Keep
        # those with the sites of the newest one. Without sites, ``scored_by`` is always empty, and all are kept.
        users = next((row.scored_by for row in reversed(self.rounds) if row.scored_by), self.base_scored_by)
        values = {}
        if self.base and self.base_scored_by == users:
            values[0] = criterion.value(self.base)
        values |= {row.round: criterion.value(row) for row in self.rounds if row.scored_by == users}
        return {number: value for number, value in values.items() if value is not None}

    @property
    def compared(self) -> bool:
        """Whether a round's model was evaluated and can be compared with the base model."""
        return any(row.measures() for row in self.rounds)

    @property
    def has_choice(self) -> bool:
        """Whether several models compete for the best one. A head that can only guess does not."""
        trained = sum(bool(row.measures()) for row in self.rounds)
        return trained > (1 if self.untrained_base else 0)

    @property
    def merits(self) -> dict[int, float]:
        """The criterion's value by round, with the sign that makes more better."""
        criterion = Criterion.parse(self.best_by)
        sign = 1 if criterion.is_more_better else -1
        return {number: sign * value for number, value in self.values_by_round(criterion).items()}

    @property
    def is_best_outdone(self) -> bool:
        """Whether another round beats the best one on all held-out examples, of which only half have chosen it."""
        return self.best is not None and is_outdone(self.best.round, self.merits)

    @property
    def marks(self) -> dict[int, str]:
        """The word before a model's score in the table of rounds, by round."""
        if not self.has_choice or self.best is None or self.result is None:
            return {}
        is_decided = self.status != "running" or self.visitors is not None
        return marks_for(self.result.round if is_decided else self.best.round, self.merits)
