"""All events of federated learning. Each class declares one type of message, with its fields and its publishers.

The classes follow the life of a run. The operator starts it, and the labeller labels each user's examples. In each
round, the dispatcher assigns tasks, the gateway passes them to clients and submits their updates, the aggregator
publishes a model, and the evaluator scores it.
"""

from __future__ import annotations

from typing import Annotated, Any, ClassVar, Literal, Self

from pydantic import AwareDatetime, FailFast, Field, model_validator

from fedbus.agents.core.schemas.attacks import MAX_ATTACKERS
from fedbus.agents.core.schemas.class_sums import FirstHead, HeadCounts, Removal
from fedbus.agents.core.schemas.criterion import DEFAULT_CRITERION
from fedbus.agents.core.schemas.engine_kinds import EngineKind, kind_of
from fedbus.agents.core.schemas.fits import MAX_SUMS, Calibration, FitAnswer, FitProgress, RowsDescription
from fedbus.agents.core.schemas.manifest_files import ManifestFiles
from fedbus.agents.core.schemas.photo_labels import Share, Weights
from fedbus.agents.core.schemas.protection import MAX_BAD_SEALS, RoundPrivacy, RoundProtection, Seals, SignedStatement
from fedbus.agents.core.schemas.real_users import DOUBTS, PROBLEMS, ColumnName, Doubt, Problem, SiteState, UserSums
from fedbus.agents.core.schemas.results import (
    LARGEST_LOSS,
    Count,
    DroppedImage,
    ForkedFrom,
    Halves,
    Loss,
    OpenRun,
    Score,
    Simulated,
    UnseenCounts,
    UpdateMetrics,
    UploadTimings,
    blank_metrics,
)
from fedbus.agents.core.schemas.run_config import MAX_LABEL_MODEL, CriterionText, RunConfig
from fedbus.agents.core.schemas.run_dataset import Findings, PartitionName, RunDataset
from fedbus.agents.core.schemas.site_limits import MAX_SITES
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.bus.schemas.audit import Person
from fedbus.bus.schemas.buckets import UPDATES
from fedbus.bus.schemas.payload import (
    BULK,
    EDGE,
    EVERY_ROLE,
    GATEWAY,
    OPERATOR,
    Document,
    Live,
    Payload,
    Token,
    Upgrades,
    declare_rules,
    new_role,
    roles,
)
from fedbus.bus.schemas.values import (
    MAX_EXAMPLES_PER_USER,
    MAX_SIMULATED_USERS,
    Frozen,
    Name,
    Ref,
    RefWithin,
    RoundNumber,
    Sha256,
    ShortText,
    optional,
)
from fedbus.data.labeller_score import LabellerScore

LABELLER, DISPATCHER, AGGREGATOR, EVALUATOR = map(new_role, ("labeller", "dispatcher", "aggregator", "evaluator"))
# Declared here, so that no process can read these events without their rules.
declare_rules("fedbus.agents.runtime.foreign_events:RunRules")
MAX_OPEN_RUNS = 400
"""Most runs that one ``runs.settled`` can list: 400 long names take 64 KiB. While more runs are open, the
dispatcher does not publish the event."""
FROM_IMAGES = 0
"""Value of ``TaskAssigned.seed`` with which an image has the same augmented copies in every task.

Clients can then cache what the model's frozen layers compute. That makes steps quick, so they also train on the images
that the model already predicts right."""
RunToken = Annotated[Name, Token("name of the run")]
RoundToken = Annotated[RoundNumber, Token("number of the round; 0 is the base model alone")]
UserToken = Annotated[Name, Token("name of the user")]
HelperToken = Annotated[Name, Token("name of the helper")]


class RoundPayload(Payload):
    """A payload about one round."""

    round: RoundToken = Field(description="number of the round, from 1; 0 stands for the base model")

    @property
    def trace(self) -> str:
        """Name of the OpenTelemetry trace. Each round has its own."""
        return f"{self.run}.{self.round}"


class UserPayload(RoundPayload):
    """A payload about one user's task in one round."""

    user: UserToken = Field(description="name of the user whose examples the task trains on")


MAX_BATCH_NORMS = 5_000
"""Most batch norms with trained statistics in a model. A ResNet-152 has 155."""


class RunStarted(Payload):
    """A run was created. The event holds its settings and refers to its dataset, training artifacts and base model.

    The labeller labels the users' examples now. Training begins with the first ``round.started``.
    """

    TYPE = "run.started"
    PUBLISHERS = (OPERATOR,)
    config: RunConfig = Field(description="settings of the run")
    config_digest: Sha256 = Field(description="SHA-256 of the settings as JSON; runs with equal settings have the same")
    dataset: Annotated[Ref, Document(RunDataset)] = Field(
        description="JSON object (RunDataset): the class names, and references to each user's examples and to the "
        "held-out examples"
    )
    artifacts: Annotated[Ref, Document(ManifestFiles)] = Field(
        description="JSON object: the manifest of the training artifacts"
    )
    base_model: Ref = Field(description="raw little-endian float32: trainable parameters in manifest order")
    users: int = Field(ge=1, le=MAX_SIMULATED_USERS, description="number of users in the dataset")
    partition: PartitionName | None = optional(
        None,
        "how the examples were partitioned across users; a copy from the dataset, which only some readers "
        "of this event may fetch",
    )
    simulated: Simulated | None = optional(None, "set if the run was simulated in one process")
    attackers: Annotated[tuple[Name, ...], Field(max_length=MAX_ATTACKERS)] = optional(
        (), "names of the hostile users, if the run has an attack"
    )
    classes: int | None = optional(
        None, "number of classes; set only for the attack label-flip, whose labels depend on it", ge=2, le=10_000
    )
    forked_from: ForkedFrom | None = optional(None, "set if the run continues another one from one of its rounds")
    batch_norms: Annotated[tuple[Annotated[int, Field(ge=1)], ...], Field(max_length=MAX_BATCH_NORMS)] = optional(
        (),
        "channels of each batch norm whose running statistics are trained; the model ends with the means and then the "
        "variances of each, which are only averaged; runs of earlier versions list none, and treat them as weights",
    )
    findings: Findings = optional((), "sentences on what makes the run's figures doubtful; a copy from the dataset")
    true_classes: bool = optional(False, "only with a labeller: the held-out photos have the classes of their folders")
    labeller_score: LabellerScore | None = optional(None, "how the run's labeller does against these true classes")
    new_head: bool = optional(False, "only with a labeller, and without class sums: the base model's head is random")
    fit: FitProgress | None = optional(None, "only in fits and with class sums: what round 1 needs")
    head: FirstHead | None = optional(None, "only with class sums: what the base model rests on")
    server_state: Ref | None = optional(None, "only with class sums: those of the class names and trusted examples")
    by: Person = optional("", "only in live runs at sites: who started the run; empty if unknown")
    owner: Name | None = optional(None, "the researcher whose tokens open the run, if a researcher started it")

    @property
    def statistics(self) -> int:
        """Number of the model's last values that are running statistics: a mean and a variance for each channel."""
        return 2 * sum(self.batch_norms)


class ImagesLabelled(Payload):
    """The examples of one user were labelled. Examples without a usable label are dropped from training."""

    TYPE = "images.labelled"
    PUBLISHERS = (LABELLER, EDGE)
    user: UserToken = Field(description="name of the user whose examples were labelled")
    shard: Annotated[Ref, BULK] = Field(description="safetensors object with the user's examples")
    labels: Annotated[tuple[int | None, ...], Field(max_length=MAX_EXAMPLES_PER_USER), FailFast()] = Field(
        description="class index of each example, in the order of the object; null for a dropped example"
    )
    dropped: tuple[DroppedImage, ...] = Field(
        default=(), description="the first 1,000 examples without a label, with reasons"
    )
    provider: str = Field(
        max_length=64,
        description="source of the labels: model (an image classifier), openai (a vision model), truth (the dataset), "
        "recorded (a file), or own or any other text (your own labeller)",
    )
    model: str | None = Field(
        default=None, max_length=MAX_LABEL_MODEL, description="name of the model or own labeller that labelled"
    )
    prompt_version: str | None = Field(default=None, max_length=64, description="version of the prompt, for openai")
    prompt_tokens: int = Field(default=0, ge=0, description="tokens sent to the model for this user")
    completion_tokens: int = Field(default=0, ge=0, description="tokens that the model generated for this user")
    notice: ShortText = optional("", "for the operator, if the image classifier knows only some of the classes")
    by_person: Count = optional(0, "number of the labels that a person has given, in place of the labeller's")
    labeller_weight: Share = optional(
        1.0, "how much each of the labeller's labels counts beside one of a person; `weights` include it"
    )
    answers: Annotated[Ref | None, BULK] = optional(
        None, "only for photos: JSON object (Answers) with the labeller's own guesses and probabilities"
    )
    weights: Weights = optional(
        (),
        "only with class sums: for each example, pairs of a class index and of how much it counts in that class, in "
        "8,192ths; empty: each example counts once, in the class of its label",
    )


MAX_JOINS = 1_000
"""Most ``user.joined`` of one user in a run."""


class UserJoined(Payload):
    """A real user, which keeps its examples, takes part in the run, or says why it cannot. Its latest event counts.

    The run fails if all its users have a problem, unless one only waits for its operator.
    """

    TYPE = "user.joined"
    PUBLISHERS = (GATEWAY,)
    user: UserToken = Field(description="name of the user")
    attempt: Annotated[int, Token("1 for the user's first answer")] = Field(
        default=1, ge=1, le=MAX_JOINS, description="number of the user's answer to the run; the gateway sets it"
    )
    examples: Count | None = optional(None, "number of its training examples, if its code tells that beforehand")
    held_out: Count | None = optional(None, "the same for its held-out examples")
    problem: Problem | None = optional(None, "why it does not take part, until its next answer")
    column: ColumnName = optional("", "the column of the run's schema that has the problem")
    doubts: Annotated[tuple[Doubt, ...], Field(max_length=len(DOUBTS))] = optional(
        (), "why its scores may mean little, as codes that tell nothing of its data's content"
    )
    fit: FitAnswer | None = optional(None, "only in a fit without noise: its minimum, and remarks on its rows")

    @property
    def reason(self) -> str:
        """The problem in words, or an empty text."""
        if self.problem is None:
            return ""
        words = PROBLEMS[self.problem]
        return f"{words} ({self.column!r})" if self.column else words

    def public(self) -> Self:
        """Keep only whether the user takes part."""
        return type(self)(run=self.run, user=self.user, attempt=self.attempt, problem=self.problem)


class HelperJoined(Payload):
    """A helper of a protected run has signed its promise. No round is planned before all helpers have joined."""

    TYPE = "helper.joined"
    PUBLISHERS = (GATEWAY,)
    helper: HelperToken = Field(description="name of the helper")
    signed: SignedStatement = Field(description="the helper's key, its statement for this run, and the signature")


class RoundStarted(RoundPayload):
    """A round was requested. The dispatcher can refuse the request, so the round may never take place.

    If the dispatcher accepts, ``round.planned`` follows. If it refuses, the event goes to the dead letter queue with
    the reason. Fields that are left out follow from the run's settings and its newest model.
    """

    TYPE = "round.started"
    PUBLISHERS = (OPERATOR, DISPATCHER)
    base_model: Ref | None = Field(
        default=None, description="model to train from; by default the newest model of the run"
    )
    fraction: float | None = Field(default=None, gt=0, le=1, description="fraction of the run's users to select")
    quorum: Annotated[float, Field(gt=0, le=1)] | None = Field(
        default=None, description="fraction of the selected users whose updates close the round"
    )
    deadline_s: float | None = Field(default=None, gt=0, le=86_400, description="seconds until the round's deadline")
    without: Removal | None = optional(
        None, "only with class sums of visitors: answers to take out; the round before ends, and this one has no places"
    )
    while_labelling: bool = optional(
        False,
        "assign each task as soon as its user is labelled; only in synchronous, unprotected runs that train with up "
        "to 1,000 simulated users and need all updates",
    )


class RoundPlanned(RoundPayload):
    """The dispatcher accepted a requested round and decided how it is trained.

    One ``task.assigned`` or ``task.dropped`` follows for each selected user.
    """

    TYPE = "round.planned"
    PUBLISHERS = (DISPATCHER,)
    base_model: Ref = Field(description="model that the clients train from")
    spec: Annotated[Ref, Document(TaskSpec)] = Field(
        description="JSON object: the TaskSpec that every task of the round shares"
    )
    users: int = Field(
        ge=0,
        le=MAX_SIMULATED_USERS,
        description="number of selected users, each with one task; 0 only if an asynchronous run has no free "
        "user with a privacy budget, or if the round takes answers out",
    )
    carried: int = optional(
        0,
        "only in asynchronous runs: open tasks of earlier rounds, whose updates can count in this one",
        ge=0,
        le=MAX_SIMULATED_USERS,
    )
    quorum: int = Field(ge=1, le=MAX_SIMULATED_USERS, description="accepted updates that close the round")
    learning_rate: float = Field(gt=0, description="learning rate of the clients in this round")
    deadline: AwareDatetime = Field(
        description="time at which the round closes if it has a quorum; else it is extended or fails"
    )
    deadline_s: float = Field(gt=0, description="seconds from the plan to the first deadline")
    server_state: Ref | None = Field(
        default=None, description="vectors that the strategy kept from the previous round, such as momenta"
    )
    largest_value: Annotated[float, Field(gt=0)] | None = optional(
        None, "largest magnitude that a value of an update may have; with it, the sum of all updates cannot overflow"
    )
    protection: RoundProtection | None = optional(None, "only in protected runs")
    sums: int = optional(
        0, "only in fits and with class sums: number of 64-bit integers in an update", ge=0, le=MAX_SUMS
    )
    without: Removal | None = optional(None, "only with class sums: earlier answers that the round takes out")

    @property
    def values(self) -> int:
        """Number of values in an update: the sums of a fit, or else the float32 parameters of the model."""
        return self.sums or self.base_model.size // 4

    @property
    def tasks(self) -> int:
        """Number of tasks whose updates can count in the round."""
        return self.users + self.carried


class TaskAssigned(UserPayload):
    """One user's training task of a round is ready. The gateway gives it to a connected client."""

    TYPE = "task.assigned"
    PUBLISHERS = (DISPATCHER,)
    shard: Annotated[Ref | None, BULK] = Field(
        default=None,
        description="safetensors object with the user's examples; null for a real user, whose task has no labels",
    )
    labels: Annotated[tuple[int | None, ...], Field(max_length=MAX_EXAMPLES_PER_USER)] = Field(
        description="class index of each example, in the order of the object; null for an example to leave out"
    )
    spec: Annotated[Ref, Document(TaskSpec)] = Field(
        description="JSON object: the TaskSpec that every task of the round shares"
    )
    seed: int = Field(
        ge=0,
        lt=2**32,
        description="seed of the task's random augmentations and batch order; 0: the copies of an image are drawn from "
        "the image itself",
    )
    epochs: int | None = optional(
        None, "only for stragglers: passes over the selected examples, in place of those of the spec", ge=1, le=100
    )
    state: Annotated[Ref | RefWithin | None, BULK] = optional(
        None,
        "raw little-endian float32: the user's state after their previous task, if the run keeps one; "
        "null: there is none yet",
    )
    holder: Name | None = optional(
        None,
        "ID of the token whose client has the user's examples, or site-NAME; only it gets the task; null: any client",
    )
    weights: Weights = optional((), "as in images.labelled; a client gets them only if its hello has weights")


class TaskDropped(UserPayload):
    """A round was planned during the labelling, and none of this user's examples got a label.

    The user gets no task, and the round needs one update fewer.
    """

    TYPE = "task.dropped"
    PUBLISHERS = (DISPATCHER,)


class UpdateSubmitted(UserPayload):
    """A client trained a task, and the gateway checked and stored its update.

    The first update of each user counts towards the quorum, unless the aggregator rejects it later.
    """

    TYPE = "update.submitted"
    PUBLISHERS = (GATEWAY, EDGE)
    base_model: Sha256 = Field(description="SHA-256 of the model that the client trained from")
    update: Ref | RefWithin = Field(description="the encoded update, as an object or as a part of one")
    encoding: str = Field(max_length=32, description="encoding of the update's values, such as float32")
    state: Annotated[Ref | RefWithin | None, BULK] = optional(
        None, "raw little-endian float32: the user's new state, if the run keeps one"
    )
    metrics: UpdateMetrics = Field(description="measurements of the client")
    client: Name = Field(description="name of the client that trained the task")
    engine: str = Field(max_length=64, description="training engine of the client, with version and platform")
    norm: float | None = optional(None, "L2 norm of the update, computed by the gateway", ge=0)
    times: UploadTimings | None = optional(None, "milestones of the task, measured by the gateway")
    seals: Seals = optional(
        (), "only in protected live runs: the encrypted seed of each helper's mask, in the order of the run's helpers"
    )

    @property
    def client_kind(self) -> EngineKind:
        """Kind of the client. Recordings without ``metrics.platform`` have it only in the name of the engine."""
        return self.metrics.platform or kind_of(self.engine)

    def public(self) -> Self:
        """Make the update of a site or visitor look like a masked one."""
        if self.update.bucket != UPDATES:
            return self
        return self.model_copy(update={"metrics": blank_metrics(self.metrics.platform), "norm": None, "times": None})


RejectionCode = Literal[
    "stale",
    "digest",
    "size",
    "shape",
    "nonfinite",
    "magnitude",
    "norm",
    "duplicate",
    "unknown_task",
    "metrics",
    "refused",
    "seal",
]
HARMLESS_REJECTIONS: frozenset[RejectionCode] = frozenset({"stale", "duplicate"})
"""Codes that need no reaction. Usually another client was faster, or the round had ended."""


class UpdateRejected(UserPayload):
    """An update does not count, or no client could do the task.

    The gateway rejects invalid uploads. The aggregator rejects submitted updates that are late, repeated or unreadable.
    """

    TYPE = "update.rejected"
    PUBLISHERS = (AGGREGATOR, GATEWAY, EDGE)
    attempt: Annotated[Name, Token("name of the rejected attempt")] = Field(
        description="name of the rejected attempt, because one task can have several"
    )
    code: RejectionCode = Field(
        description="stale: the round had ended, or the update was trained from another model; "
        "digest: bytes are missing or corrupt; size, shape: it cannot be decoded; nonfinite: it has a NaN or an "
        "infinity; magnitude: a value is above the round's largest_value; norm: its L2 norm is above the limit of "
        "the run or round; duplicate: the user's update was submitted before; unknown_task: the round has no such "
        "task; metrics: the client's numbers contradict the task; refused: no client can do the task; "
        "seal: a seal is missing, or a helper does not accept it"
    )
    reason: ShortText = Field(description="the reason as a sentence")
    client: Name = Field(description="name of the client that sent the update, or had the task last")


MAX_EXTENSIONS = 1_000
"""Maximum number of times that the deadline of one round is extended."""


class RoundExtended(RoundPayload):
    """The deadline passed without a quorum, and the round got a later deadline."""

    TYPE = "round.extended"
    PUBLISHERS = (AGGREGATOR,)
    extension: Annotated[int, Token("1 for the round's first extension")] = Field(
        ge=1, le=MAX_EXTENSIONS, description="number of the extension; 1 is the round's first"
    )
    deadline: AwareDatetime = Field(description="the new deadline")
    progress: bool = optional(
        False, "whether clients made progress since the deadline before; the run does not limit such extensions"
    )


MAX_OUTLIERS = 20_000
"""Most updates that a round leaves out as outliers. Their sequences take up to 260 kB of the event."""


class RoundClosed(RoundPayload):
    """The aggregator stopped accepting updates for the round. ``model.published`` follows, or ``round.failed``.

    The model is made from the accepted updates. Those with a stream sequence above ``through`` came too late. In an
    asynchronous run, they count in the next round.
    """

    TYPE = "round.closed"
    PUBLISHERS = (AGGREGATOR,)
    reason: Literal["quorum", "all", "deadline", "period", "operator"] = Field(
        description="quorum: enough updates, and the time for stragglers is over; all: no task is "
        "left; deadline: the deadline passed with a quorum; period: the period of an asynchronous run is over; "
        "operator: the next round takes answers out"
    )
    accepted: int = Field(ge=0, le=MAX_SIMULATED_USERS, description="users whose update counts")
    missing: int = Field(ge=0, le=MAX_SIMULATED_USERS, description="users without an update")
    rejected: int = Field(
        ge=0, le=MAX_SIMULATED_USERS, description="users whose update was rejected, or whose task no client can do"
    )
    through: int = Field(ge=1, description="stream sequence of the last event that counts")
    outliers: Annotated[tuple[int, ...], Field(max_length=MAX_OUTLIERS)] = optional(
        (), "stream sequences of the updates that are rejected because they are absurdly larger than the others"
    )


class SealsChecked(RoundPayload):
    """A helper has opened its seals of a closed round. The round leaves out every user whom a helper lists."""

    TYPE = "seals.checked"
    PUBLISHERS = (GATEWAY,)
    helper: HelperToken = Field(description="name of the helper")
    bad: Annotated[tuple[Name, ...], Field(max_length=MAX_BAD_SEALS)] = Field(
        default=(), description="users whose seal does not open, or who may not count again"
    )
    refusal: ShortText = optional("", "why the helper does not answer for this round at all, which then fails")


class MasksSummed(RoundPayload):
    """A helper has added up its masks of a round's users, with noise. It does so only once for each round."""

    TYPE = "masks.summed"
    PUBLISHERS = (GATEWAY,)
    helper: HelperToken = Field(description="name of the helper")
    sum: Ref = Field(description="raw little-endian uint64, as many as in an update: the masks plus the noise")
    inputs: Sha256 = Field(description="inputs_digest of the updates whose masks it has added")


FailureCode = Literal[
    "strategy_failed",
    "strategy_result",
    "object_missing",
    "object_corrupt",
    "too_few",
    "helper_missing",
    "helper_refused",
    "unusable_sum",
    "went_back",
    "fit_failed",
]


class RoundFailed(RoundPayload):
    """The round ended without a model. The dispatcher ends the run, but a run with visitors survives some codes."""

    TYPE = "round.failed"
    PUBLISHERS = (DISPATCHER, AGGREGATOR)
    reason: ShortText = Field(description="the reason as a sentence")
    code: FailureCode | None = optional(
        None,
        "set if the strategy failed, an object that the model is made from is missing or corrupt, or the masks of a "
        "protected round cannot be removed; went_back: the operator has chosen an earlier model for visitors, "
        "or takes answers out before the round can close; "
        "fit_failed: the sums of a fit determine no model; "
        "a round that was closed can fail only with a code",
    )


class ModelPublished(RoundPayload):
    """The aggregator combined the updates of a round into the new global model."""

    TYPE = "model.published"
    PUBLISHERS = (AGGREGATOR,)
    model: Ref = Field(description="raw little-endian float32: trainable parameters of the new model; in a fit: JSON")
    parent: Ref = Field(description="model that the round trained from")
    inputs_digest: Sha256 = Field(description="SHA-256 of the sorted list of (user, update digest, weight)")
    strategy: str = Field(max_length=128, description="the run's aggregation strategy: a name, or module:Class")
    updates: int = Field(ge=0, le=MAX_SIMULATED_USERS, description="number of aggregated updates")
    examples: int = Field(
        ge=0, description="labelled examples of the users with an aggregated update; 1 for a masked one"
    )
    server_state: Ref | None = Field(
        default=None,
        description="raw little-endian float32: the vectors that the strategy keeps for the next round, one after the "
        "other",
    )
    clip_norm: float | None = optional(
        None, "L2 norm to which larger updates were scaled down, if the run clips to the median norm", gt=0
    )
    privacy: RoundPrivacy | None = optional(None, "only in protected runs")
    negative_variances: int = optional(
        0, "running variances of batch norms that the updates made negative; they keep their earlier values", ge=0
    )
    fit: FitProgress | None = optional(None, "only in fits, whose models are JSON objects: what comes next")
    head: HeadCounts | None = optional(None, "only with class sums: what the model rests on")


class UserEvaluated(UserPayload):
    """A real user has measured a round's model on its own held-out examples, or there is a reason why it has not.

    The gateway answers for an absent user. When all users have an answer, the evaluator pools them.
    """

    TYPE = "user.evaluated"
    PUBLISHERS = (GATEWAY,)
    model: Sha256 = Field(description="SHA-256 of the evaluated model")
    examples: Count = optional(0, "number of the user's held-out examples")
    score: Score | None = optional(None, "score of the model on them")
    alone: Score | None = optional(None, "score of a model that the user has trained alone for as many rounds")
    sums: Annotated[Ref | None, Document(UserSums)] = optional(None, "JSON object (UserSums): what the evaluator pools")
    problem: Problem | None = optional(None, "why there are no scores")
    description: RowsDescription | None = optional(None, "only for the last model of a fit without masks: its rows")

    def public(self) -> Self:
        """Keep only that the user has answered, and the reference that garbage collection needs."""
        public = {name: getattr(self, name) for name in ("run", "round", "user", "model", "sums", "problem")}
        return type(self)(**public)


class SiteEvaluation(Frozen):
    """The body of ``POST /site/evaluations``. The gateway stores the sums, and adds their reference to the event."""

    event: UserEvaluated
    sums: UserSums | None = None

    @model_validator(mode="after")
    def _has_sums_or_problem(self) -> Self:
        event = self.event
        if self.sums:
            examples = sum(part.examples for part in self.sums.parts)
            is_consistent = event.score is not None and event.problem is None and event.examples == examples
        else:
            is_consistent = event.score is None and event.problem is not None and event.examples == 0
        # Only the gateway may set the reference.
        if event.sums or not is_consistent:
            raise ValueError("an evaluation has a problem, or a score with the sums of as many examples")
        return self


def _finite_losses(data: dict[str, Any]) -> dict[str, Any]:
    """Upgrade format 1 to 2. Format 1 has null for a loss that is not finite, format 2 has ``LARGEST_LOSS``."""
    upgraded = dict(data)
    for name in ("base", "updated"):
        score = data.get(name)
        if isinstance(score, dict) and score.get("loss", 0.0) is None:
            upgraded[name] = score | {"loss": LARGEST_LOSS}
    return upgraded


class ModelEvaluated(RoundPayload):
    """The evaluator measured a model on the held-out examples, and compared it with the run's base model.

    The event of round 0 evaluates the base model itself.
    """

    TYPE = "model.evaluated"
    PUBLISHERS = (EVALUATOR,)
    UPGRADES: ClassVar[Upgrades] = {1: _finite_losses}
    model: Sha256 = Field(description="SHA-256 of the evaluated model")
    images: int = Field(ge=1, description="number of held-out examples")
    base: Score = Field(description="score of the run's base model")
    updated: Score = Field(description="score of the evaluated model")
    base_halves: Halves | None = optional(
        None, "scores of the base model on each half of the held-out examples; null if there are too few"
    )
    updated_halves: Halves | None = optional(None, "the same for the evaluated model")
    unseen: UnseenCounts | None = optional(None, "only if some of the held-out photos show things that no user has")
    details: Ref | None = Field(
        default=None,
        description="JSON object: accuracy and AUC by class, and confusion matrix, of both models; null if the users' "
        "own code evaluates",
    )
    best_by: CriterionText = optional(DEFAULT_CRITERION, "criterion of the best round; a copy from the run's settings")
    users: Annotated[tuple[Name, ...], Field(max_length=MAX_SITES)] = optional(
        (), "the real users whose scores are pooled; only evaluations with the same ones are comparable"
    )
    by_code: bool = optional(False, "true if the own code of a simulation has computed the scores")
    evaluator: Name | None = optional(
        None, "name of an evaluator that replaces the built-in one; it may use other examples than the held-out ones"
    )
    calibration: Calibration | None = optional(
        None,
        "only in fits, whose newest model counts as the best: groups of held-out rows; empty before the last model",
    )

    @model_validator(mode="after")
    def _is_complete(self) -> Self:
        needed = (self.details, self.base.accuracy, self.base.loss, self.updated.accuracy, self.updated.loss)
        if not (self.users or self.by_code) and None in needed:
            raise ValueError("only own code can leave out details, accuracy or loss: add them, or set by_code")
        if self.unseen and self.unseen.images >= self.images:
            raise ValueError("unseen must count only some of the held-out examples")
        return self


class EvaluationFailed(RoundPayload):
    """The evaluator could not evaluate a model. An operator can retry it from the dead letter queue."""

    TYPE = "evaluation.failed"
    PUBLISHERS = (EVALUATOR,)
    model: Sha256 = Field(description="SHA-256 of the model without a score")
    reason: ShortText = Field(description="the reason as a sentence")


class RunFinished(Payload):
    """The run ended. Later events of the run have no effect."""

    TYPE = "run.finished"
    PUBLISHERS = (OPERATOR, LABELLER, DISPATCHER, EDGE)
    status: Literal["completed", "failed", "cancelled"] = Field(
        description="completed: all rounds have a model; failed: the run cannot go on; cancelled: an operator ended it"
    )
    reason: ShortText = Field(default="", description="the reason as a sentence, if there is one")
    rounds: int = Field(ge=0, description="number of rounds that have a model")
    final_model: Ref | None = Field(default=None, description="newest model of the run, if it is known")
    by: Person = optional("", "only in live runs at sites: who cancelled the run; empty if unknown")


class SiteWithdrawn(Payload):
    """The operator erases what a site has sent to this finished run. Models and pooled scores stay.

    If the site had sent an update, the updates of all sites are erased.
    """

    TYPE = "site.withdrawn"
    PUBLISHERS = (OPERATOR,)
    user: UserToken = Field(description="name of the site")
    first_round: RoundNumber = optional(0, "first round with an update of the site; 0 if there is none")


MAX_HEIRS = 1_500
"""Most runs, and most sites, that a ``run.deleted`` lists."""
Heirs = Annotated[tuple[Name, ...], Field(max_length=MAX_HEIRS)]


class RunDeleted(Payload):
    """The operator erases this finished run. Its ``run.finished`` stays, and its name cannot be used again."""

    TYPE = "run.deleted"
    PUBLISHERS = (OPERATOR,)
    continued_by: Heirs = optional((), "the runs at sites that began with one of its models")
    sites: Heirs = optional((), "the sites that those models contain")
    withdrawn: Heirs = optional((), "those of them that were withdrawn")


class OpenRunsCheckpoint(Payload):
    """The dispatcher lists all open runs, once for every 50 runs that ended.

    Agents that start read the stream from the oldest open run, and not from its beginning. The event stays true for
    ever: each run that began at or before ``sequence`` and is not listed has ended. ``run`` is the run that ended last.
    """

    TYPE = "runs.settled"
    PUBLISHERS = (DISPATCHER,)
    sequence: int = Field(ge=1, description="stream sequence of the run.finished after which the list was made")
    open: Annotated[tuple[OpenRun, ...], Field(max_length=MAX_OPEN_RUNS)] = Field(
        default=(), description="all runs that have not ended"
    )


class Progress(Live):
    """A client reports how far it is with a task. The gateway publishes this several times a task."""

    TYPE = "progress"
    PUBLISHERS = (GATEWAY, EDGE)
    run: RunToken = Field(description="name of the run")
    round: RoundToken = Field(description="number of the round, from 1")
    user: UserToken = Field(description="name of the user whose examples the task trains on")
    client: Name = Field(description="name of the client that trains the task")
    phase: Literal["predict", "train", "upload"] = Field(
        description="predict: it compares predictions with labels; train: it trains; upload: it sends the update"
    )
    images_seen: Count = Field(description="examples predicted so far")
    mismatched_images: Count = Field(default=0, description="examples whose prediction differs from their label")
    trained_images: Count = Field(
        default=0, description="examples trained on so far; each epoch and augmented copy counts"
    )
    loss: Loss | None = Field(default=None, description="cross-entropy of the newest training step, nats")


class PartialSumReady(Live):
    """One of several aggregators that split a round has added up a part of the updates.

    Another aggregator that misses this message adds those updates itself.
    """

    TYPE = "share"
    PUBLISHERS = (AGGREGATOR,)
    run: RunToken = Field(description="name of the run")
    round: RoundToken = Field(description="number of the round, from 1")
    aggregator: Annotated[Name, Token("process of the aggregator, as in its heartbeat")] = Field(
        description="id of the aggregator, the same as in its heartbeats"
    )
    share: int = Field(
        ge=0, description="part of this aggregator: the updates whose stream sequence modulo `of` is this"
    )
    of: int = Field(ge=1, description="number of aggregators that split the round")
    through: int = Field(ge=0, description="stream sequence up to which the part's updates are added")
    sum: Ref | None = Field(
        default=None,
        description="raw little-endian int64, one a parameter: the sum of the part's updates; set once the round is "
        "closed",
    )


SITES_EVERY_S = 0.5
"""Seconds between two ``SitesSeen`` of a gateway."""


MAX_PROCESS_ID = 32
"""Most characters of the random ID with which a site's process names itself."""


class TakenSeat(Frozen):
    """The process that is connected with the token of a site."""

    token: Name = Field(description="ID of the token")
    process: str = Field(max_length=MAX_PROCESS_ID, description="random ID of the process; empty for earlier versions")
    silent_s: float = Field(description="seconds since its last message")


class SitesSeen(Live):
    """A gateway lists the invited sites, and says which are connected to it. It does so twice a second."""

    TYPE = "sites"
    PUBLISHERS = (GATEWAY,)
    SUBSCRIBERS = (GATEWAY,)
    sites: Annotated[tuple[SiteState, ...], Field(max_length=MAX_SITES)] = Field(description="sites with a valid token")
    seats: tuple[TakenSeat, ...] = optional((), "the processes of sites that are connected to this gateway")


class Heartbeat(Live):
    """An agent is running. Each agent publishes this every two seconds."""

    TYPE = "hb"
    PUBLISHERS = EVERY_ROLE
    role: Annotated[Name, Token("role of the agent", is_publisher=True)] = Field(description="role of the agent")
    id: Annotated[Name, Token("process of the agent")] = Field(description="id of the agent's process")
    time: AwareDatetime = Field(description="time at the agent's clock")
    uptime_s: float = Field(ge=0, description="seconds since the agent first connected to the broker")
    state: dict[str, int | float | str] = Field(
        default_factory=dict, description="status values of the agent by name, such as its number of published events"
    )


ROLES = roles()
"""All roles that can log in to the broker."""
