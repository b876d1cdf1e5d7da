"""The events with which a run begins: its settings, its labels, and the real users and helpers who join it."""

from __future__ import annotations

from typing import Annotated, Self

from pydantic import FailFast, Field

from fedbus.agents.core.schemas.attacks import MAX_ATTACKERS
from fedbus.agents.core.schemas.class_sums import ClassIndices, FirstHead
from fedbus.agents.core.schemas.events.base import LABELLER, HelperToken, UserToken
from fedbus.agents.core.schemas.fits import FitAnswer, FitProgress
from fedbus.agents.core.schemas.manifest_files import ManifestFiles
from fedbus.agents.core.schemas.photo_labels import Share, Weights
from fedbus.agents.core.schemas.protection import SignedStatement
from fedbus.agents.core.schemas.real_users import DOUBTS, PROBLEMS, ColumnName, Doubt, Problem
from fedbus.agents.core.schemas.results import Count, DroppedImage, ForkedFrom, Simulated
from fedbus.agents.core.schemas.run_config import MAX_LABEL_MODEL, RunConfig
from fedbus.agents.core.schemas.run_dataset import Findings, PartitionName, RunDataset
from fedbus.bus.schemas.audit import Person
from fedbus.bus.schemas.payload import BULK, GATEWAY, OPERATOR, Document, Payload, Token
from fedbus.bus.schemas.values import MAX_EXAMPLES_PER_USER, MAX_SIMULATED_USERS, Name, Ref, Sha256, ShortText, optional
from fedbus.data.labeller_score import LabellerScore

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
        "test examples"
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
        (), "names of the Byzantine users, if the run has an attack"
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
    true_classes: bool = optional(False, "only with a labeller: the test photos have the classes of their folders")
    labeller_score: LabellerScore | None = optional(None, "how the run's labeller does against these true classes")
    new_head: bool = optional(False, "only with a labeller, and without class sums: the base model's head is random")
    untrained: bool = optional(False, "the base model has learned no class yet; earlier versions did not record this")
    unlearned: ClassIndices = optional((), "only if the run continues a model: the classes that this has not learned")
    fit: FitProgress | None = optional(None, "only in fits and with class sums: what round 1 needs")
    head: FirstHead | None = optional(None, "only with class sums: what the base model rests on")
    server_state: Ref | None = optional(None, "only with class sums: those of the class names and trusted examples")
    by: Person = optional("", "only in live runs at sites: who started the run; empty if unknown")
    owner: Name | None = optional(None, "the researcher whose tokens open the run, if a researcher started it")

    @property
    def lacks_classes(self) -> bool:
        """Whether the base model has classes that it has not learned."""
        return self.untrained or bool(self.unlearned)

    @property
    def statistics(self) -> int:
        """Number of the model's last values that are running statistics: a mean and a variance for each channel."""
        return 2 * sum(self.batch_norms)


class ImagesLabelled(Payload):
    """The examples of one user were labelled. Examples without a usable label are dropped from training."""

    TYPE = "images.labelled"
    PUBLISHERS = (LABELLER,)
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
    held_out: Count | None = optional(None, "the same for its test examples")
    problem: Problem | None = optional(None, "why it does not take part, until its next answer")
    column: ColumnName = optional("", "the column of the run's schema that has the problem")
    doubts: Annotated[tuple[Doubt, ...], Field(max_length=len(DOUBTS))] = optional(
        (), "why its scores may mean little, as codes that tell nothing of its data's content"
    )
    classes: ClassIndices | None = optional(
        None, "indices of the classes that it trains on; empty: its updates are empty; null: it does not tell"
    )
    fit: FitAnswer | None = optional(
        None, "only in a fit without differential privacy: its minimum, and remarks on its rows"
    )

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
    """A helper of secure aggregation has signed its promise. No round is planned before all helpers have joined."""

    TYPE = "helper.joined"
    PUBLISHERS = (GATEWAY,)
    helper: HelperToken = Field(description="name of the helper")
    signed: SignedStatement = Field(description="the helper's key, its statement for this run, and the signature")
