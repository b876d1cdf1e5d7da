"""Settings of a run, and the specification that all tasks of a round share.

A ``Ref`` refers to an object in the object store or at an edge site. ``Document`` marks a reference to a JSON object,
and gives its schema. ``BULK`` marks references to large data such as examples, which recordings omit by default.
"""

from __future__ import annotations

from typing import Annotated, Any, Literal, NamedTuple

from pydantic import BaseModel, BeforeValidator, Field, ValidationInfo, field_validator, model_validator

from fedbus.agents.core.schemas.attacks import NO_ATTACK, AttackSpec
from fedbus.bus.schemas.payload import BULK, Document
from fedbus.bus.schemas.values import MAX_IMAGES_PER_USER, MAX_SIMULATED_USERS, Frozen, Name, Ref, RoundNumber

MAX_STALENESS = 10
"""Models. An update that is 10 models old still counts for 30 % with the default exponent."""


class AsynchronousSpec(Frozen):
    """When an asynchronous run makes a new model, and how much old updates count.

    Source: Nguyen et al., Federated Learning with Buffered Asynchronous Aggregation (2022, arXiv 2106.06639), known as
    FedBuff. A run with only ``period_s`` is also called semi-synchronous.

    The staleness of an update is the number of models that were published since the one that it was trained from.
    """

    buffer: int | None = Field(
        default=None, ge=1, le=100_000, description="number of updates that make a new model; null: no such number"
    )
    period_s: float | None = Field(
        default=None,
        gt=0,
        le=86_400,
        description="seconds after which a new model is made from the updates so far, or from the next one if there "
        "are none; null: no such time",
    )
    staleness_exponent: float = Field(
        default=0.5,
        ge=0,
        le=10,
        description="the values of an update with staleness t are multiplied by (1 + t) to the power of minus this",
    )
    max_staleness: int = Field(
        default=MAX_STALENESS, ge=0, le=10_000, description="largest staleness of an update; older ones are rejected"
    )


def _is_unset(value: object) -> bool:
    """Return whether a setting has its default. It is then left out of the JSON, so that old digests stay the same."""
    return not value


class LocalMethods(Frozen):
    """Changes to the steps of a client's SGD, which ``agents/core/learning/local_method.py`` computes.

    They need artifacts whose optimizer is SGD, because they are applied to the parameters between two steps.
    """

    momentum: float = Field(default=0.0, ge=0, lt=1, description="momentum of the clients' SGD", exclude_if=_is_unset)
    weight_decay: float = Field(
        default=0.0, ge=0, le=1, description="weight decay (L2 penalty) of the clients' SGD", exclude_if=_is_unset
    )
    proximal: float = Field(
        default=0.0,
        ge=0,
        le=1_000,
        description="strength of FedProx's proximal term, which keeps a client near the model that the round starts "
        "from (Li et al. 2020, arXiv 1812.06127)",
        exclude_if=_is_unset,
    )
    personal: Annotated[tuple[str, ...], Field(max_length=64)] = Field(
        default=(),
        description="trained parameters whose names begin with one of these stay with their user and are not averaged, "
        "as in FedPer (Arivazhagan et al. 2019, arXiv 1912.00818)",
        exclude_if=_is_unset,
    )
    ditto: float = Field(
        default=0.0,
        ge=0,
        le=1_000,
        description="each user also trains a personal model, which this term keeps near the round's model, as in Ditto "
        "(Li et al. 2021, arXiv 2012.04221); 0: no personal model",
        exclude_if=_is_unset,
    )

    @property
    def has_personal_models(self) -> bool:
        """Whether each user has a personal model, or personal layers."""
        return bool(self.personal) or self.ditto > 0


class StragglerSpec(Frozen):
    """Slow clients that finish only a part of their epochs, as in the experiments of FedProx.

    Source: Li et al., Federated Optimization in Heterogeneous Networks (2020, arXiv 1812.06127), section 5.2.
    """

    fraction: float = Field(gt=0, le=1, description="fraction of each round's users that are stragglers, at random")
    drop: bool = Field(
        default=False,
        description="true: stragglers get no task, as if the server dropped their updates; false: each trains a random "
        "number of epochs, at least 1 and fewer than the run's",
    )


DEFAULT_STRATEGY = "fedavg"
DEFAULT_KIND = "image-classification"
"""Task type of a run whose settings name none."""
REGRESSION = "regression"
"""Task type of runs whose models estimate a quantity."""
KindOfTask = Annotated[
    Name,
    Field(
        description="task type: image-classification, or another one of agents/core/learning/task_types",
        exclude_if=lambda kind: kind == DEFAULT_KIND,
    ),
]
"""The default is left out of the JSON, so that the settings of older runs keep their digests."""


def noun_for_examples(kind: str) -> str:
    """Return the noun for the examples of a task type, in texts for users."""
    return "images" if kind == DEFAULT_KIND else "examples"


Select = Literal["mismatched", "all"]
"""Labelled examples to train on: those whose prediction differs from their label, or all."""
DEFAULT_BATCH_SIZE = 10
MAX_BATCH_SIZE = MAX_IMAGES_PER_USER
"""Examples. A batch cannot be larger than the examples of one user."""
SCAFFOLD = "scaffold"
"""Name of the strategy that gives clients a control variate."""
FEDNOVA = "fednova"
"""Name of the strategy that depends on how clients take their steps."""
LEARNING_RATE, LEARNING_RATE_DECAY = 0.05, 0.85
"""Defaults that suit image classification. The learning rate is multiplied by the decay after each round."""
DEFAULT_LABEL_MODEL = "gpt-6-luna"
"""Model that labels images by default. Events and exported settings name their model, so a new default changes no old
run."""
EXAMPLE_MODEL = "microsoft/resnet-50"
"""Image classifier that messages suggest. It has 26 million parameters and knows the classes of ImageNet."""
MAX_LABEL_MODEL = 1_000
"""Maximum characters of the name of a model that labels. It can be the path of a folder."""


class LabellingSpec(Frozen):
    """Source of the labels, and settings of the model that labels.

    The provider ``model`` can be written together with its model, as in ``model:microsoft/resnet-50``.
    """

    provider: Literal["model", "openai", "truth", "recorded"] = Field(
        default="truth",
        description="source of the labels: model (an image classifier on the labeller's machine), openai (a vision "
        "model behind the OpenAI API), truth (the dataset's own labels) or recorded (a file)",
    )
    model: str = Field(
        default=DEFAULT_LABEL_MODEL,
        max_length=MAX_LABEL_MODEL,
        validate_default=True,
        description="model: name on the Hugging Face hub, or folder written by save_pretrained; openai: name of the "
        "model",
    )
    error_rate: float = Field(default=0.05, ge=0, le=1, description="truth only: fraction of labels replaced at random")
    images_per_request: int = Field(default=5, ge=1, le=50, description="openai only: images in one request")
    concurrency: int = Field(default=4, ge=1, le=64, description="openai only: requests at the same time")
    detail: Literal["low", "high"] = Field(
        default="low", description="openai only: resolution at which the model sees the images"
    )

    @model_validator(mode="before")
    @classmethod
    def _split_provider(cls, value: Any) -> Any:
        """Convert the provider ``model:NAME`` to the provider ``model`` and its model."""
        provider = value.get("provider") if isinstance(value, dict) else None
        if isinstance(provider, str) and provider.startswith("model:"):
            return {**value, "provider": "model", "model": provider.removeprefix("model:")}
        return value

    @field_validator("model")
    @classmethod
    def _is_classifier(cls, model: str, info: ValidationInfo) -> str:
        """Reject the default of the provider ``openai`` for the provider ``model``, which has none."""
        if info.data.get("provider") == "model" and model in ("", DEFAULT_LABEL_MODEL):
            raise ValueError(f"the labeller 'model' needs the name of an image classifier, such as {EXAMPLE_MODEL}")
        return model


class AugmentationSpec(Frozen):
    """Ranges of the random changes that create the augmented copies of an image.

    All values are integers, so that every engine computes the same pixels. ``sin``, ``cos`` and ``inverse_scale`` are
    fixed-point numbers with 16 fractional bits.
    """

    flip: bool = Field(default=True, description="mirror half of the copies horizontally")
    shift: int = Field(default=2, ge=0, le=1024, description="largest shift in either direction, pixels")
    cos: tuple[int, ...] = Field(min_length=1, max_length=361, description="cosines of the rotations to choose from")
    sin: tuple[int, ...] = Field(min_length=1, max_length=361, description="sines of the same rotations")
    inverse_scale: tuple[int, ...] = Field(
        min_length=1, max_length=361, description="inverses of the zoom factors to choose from"
    )
    brightness: int = Field(default=20, ge=0, le=255, description="largest change of a pixel's value")
    contrast: int = Field(default=38, ge=0, le=255, description="largest change of the gain, in 1/256")
    per_image: bool = Field(
        default=False,
        description="an image has the same copies in all rounds and runs, so that frozen layers run only once for each",
        exclude_if=lambda per_image: not per_image,
    )


class Steps(NamedTuple):
    """How a client turns a user's examples into training steps.

    With a ``batch_size``, a step is a batch of so many examples, in an order drawn from the task's seed. Without one, a
    step is a single image with ``augmentations`` augmented copies.
    """

    select: Select
    batch_size: int | None
    augmentations: int


TimeLimit = Annotated[
    float | None,
    Field(
        gt=0,
        le=86_400,
        description="seconds after which a client ends its training with the current step, and uploads what it has "
        "trained; by default, it trains to the end",
        exclude_if=lambda limit: limit is None,
    ),
]
"""Time for a task. Slow clients then contribute less work instead of none, as in FedProx (Li et al. 2020, arXiv
1812.06127). Each client takes at least one step."""


class TrainingSpec(LocalMethods):
    """Settings of the training on a client."""

    epochs: int = Field(default=1, ge=1, le=100, description="passes over the selected examples in each task")
    augmentations: int = Field(
        default=6, ge=0, le=63, description="augmented copies of each image; only with select = mismatched"
    )
    select: Select | None = Field(
        default=None,
        description="labelled examples to train on: mismatched (prediction differs from label) or all; default: "
        "mismatched for images, all for other data",
        exclude_if=lambda select: select is None,
    )
    batch_size: int | None = Field(
        default=None,
        ge=1,
        le=MAX_BATCH_SIZE,
        description=f"examples in a training step (default: {DEFAULT_BATCH_SIZE}); not for mismatched images, where a "
        "step is one image with its augmented copies",
        exclude_if=lambda size: size is None,
    )
    learning_rate: float = Field(
        default=LEARNING_RATE, gt=0, le=100, description="learning rate of the clients in round 1"
    )
    learning_rate_decay: float = Field(
        default=LEARNING_RATE_DECAY, gt=0, le=1, description="factor that multiplies the learning rate after each round"
    )
    augmentation: AugmentationSpec = Field(description="ranges of the random changes to augmented copies")
    encoding: str = Field(default="float32", max_length=32, description="encoding of the updates' values")
    time_limit_s: TimeLimit = None
    stragglers: StragglerSpec | None = Field(
        default=None,
        description="slow clients that train only some of the epochs; null: there are none",
        exclude_if=lambda spec: spec is None,
    )


class QuorumSpec(Frozen):
    """Conditions under which a round closes."""

    fraction: float = Field(default=1.0, gt=0, le=1, description="fraction of the round's users whose updates close it")
    grace_s: float = Field(
        default=0.0, ge=0, le=3_600, description="seconds that the round stays open for stragglers after the quorum"
    )
    deadline_s: float = Field(default=300.0, gt=0, le=86_400, description="seconds until the round's deadline")
    extensions: int = Field(
        default=2,
        ge=0,
        le=100,
        description="number of times in a row that the deadline is extended although no client made progress",
    )


class RunConfig(Frozen):
    """All settings of a run. Runs with the same settings, data and artifacts can give the same model, bit for bit.

    For this, every round has to wait for all updates. With a smaller quorum, the model depends on which updates come
    first. All clients also need the same engine, one thread and the same kind of CPU.
    """

    seed: int = Field(default=0, ge=0, lt=2**32, description="random seed of the run")
    rounds: int = Field(default=10, ge=1, le=10_000, description="number of rounds")
    users: int = Field(
        default=100,
        ge=1,
        le=MAX_SIMULATED_USERS,
        description="number of users, each with their own examples; at most 100,000 in a live run",
    )
    images_per_user: int = Field(
        default=20,
        ge=1,
        le=MAX_IMAGES_PER_USER,
        description="examples per user; with unequal sizes the average, with the partition by-user the maximum",
    )
    fraction: float = Field(default=1.0, gt=0, le=1, description="fraction of the users that each round selects")
    quorum: QuorumSpec = Field(default=QuorumSpec(), description="conditions under which a round closes")
    labelling: LabellingSpec = Field(default=LabellingSpec(), description="source of the labels")
    training: TrainingSpec = Field(description="settings of the training on a client")
    kind: KindOfTask = DEFAULT_KIND
    strategy: str = Field(
        default=DEFAULT_STRATEGY,
        max_length=128,
        description="aggregation strategy, which combines updates into a model: a name, or module:Class",
    )
    strategy_settings: dict[str, bool | int | float | str] = Field(
        default_factory=dict,
        max_length=64,
        exclude_if=lambda value: not value,
        description="settings of the strategy by name; the others keep their defaults",
    )
    max_update_norm: Annotated[float, Field(gt=0)] | None = Field(
        default=None, description="limit for the L2 norm of an update; by default there is none"
    )
    over_norm: Literal["refuse", "clip"] = Field(
        default="refuse",
        description="what happens to an update above max_update_norm: it is rejected (refuse) or scaled down (clip)",
    )
    clip_to_median: Annotated[float, Field(gt=0)] | None = Field(
        default=None,
        description="scale updates down to this multiple of the median L2 norm of the round's updates",
        exclude_if=lambda value: value is None,
    )
    asynchronous: AsynchronousSpec | None = Field(
        default=None,
        description="settings of an asynchronous run; null: each round waits for the updates of its own tasks",
        exclude_if=lambda spec: spec is None,
    )
    held_back: float = Field(
        default=0.0,
        ge=0,
        lt=1,
        description="fraction of each user's examples that is not trained on, to measure the accuracy for each user",
        exclude_if=lambda fraction: not fraction,
    )
    attack: AttackSpec | None = Field(
        default=None,
        description="an attack by some of the users, for experiments with defences; null: all users are honest",
        exclude_if=lambda spec: spec is None,
    )

    @field_validator("attack", mode="before")
    @classmethod
    def _none_by_name(cls, attack: object) -> object:
        """Accept the text ``none`` for no attack, so that a sweep can list it beside attacks."""
        return None if attack == NO_ATTACK else attack

    @property
    def keeps_user_state(self) -> bool:
        """Whether each user has a vector that the bus keeps between rounds. It is as long as the model's parameters.

        With the strategy ``scaffold`` it is the user's control variate, with ``personal`` or ``ditto`` the personal
        model.
        """
        return self.strategy == SCAFFOLD or self.training.has_personal_models

    @property
    def steps(self) -> Steps:
        """Return how clients form training steps. The task type decides what the settings leave open."""
        training, has_images = self.training, self.kind == DEFAULT_KIND
        select = training.select or ("mismatched" if has_images else "all")
        if has_images and select == "mismatched":
            return Steps(select, None, training.augmentations)
        return Steps(select, training.batch_size or DEFAULT_BATCH_SIZE, 0)

    @property
    def clip_norm(self) -> float | None:
        """L2 norm to which larger updates are scaled down; None if the run has no such fixed limit."""
        return self.max_update_norm if self.over_norm == "clip" else None


def _ref_of_file(file: object) -> object:
    """Convert a manifest's entry for a file, which has a path in the folder, to the reference of its object."""
    if not isinstance(file, dict):
        return file
    described = {key: file[key] for key in ("size", "sha256", "media_type") if key in file}
    return {"name": f"sha256-{file.get('sha256')}", **described}


class ManifestFiles(BaseModel):
    """The files that a manifest of training artifacts lists. Null stands for a file that the model does not have."""

    files: Annotated[dict[str, Annotated[Ref, BeforeValidator(_ref_of_file)] | None], BULK] = {}


class TaskSpec(LocalMethods):
    """Settings that all tasks of one round share, as an object that a client fetches once a round."""

    run: Name = Field(description="name of the run")
    round: RoundNumber = Field(description="number of the round, from 1")
    artifacts: Annotated[Ref, Document(ManifestFiles)] = Field(
        description="JSON object: the manifest of the training artifacts"
    )
    base_model: Ref = Field(description="raw little-endian float32: trainable parameters to start from")
    kind: KindOfTask = DEFAULT_KIND
    optimizer: Ref | None = Field(
        default=None,
        description="only in runs of older versions: ONNX graph with this round's learning rate",
        exclude_if=lambda ref: ref is None,
    )
    learning_rate: float = Field(gt=0, description="learning rate of this round")
    epochs: int = Field(ge=1, le=100, description="passes over the selected examples")
    augmentations: int = Field(ge=0, le=63, description="augmented copies of each image, if there is no batch_size")
    select: Select = Field(
        default="mismatched",
        description="labelled examples to train on: mismatched (prediction differs from label) or all",
        exclude_if=lambda select: select == "mismatched",
    )
    batch_size: int | None = Field(
        default=None,
        ge=1,
        le=MAX_BATCH_SIZE,
        description="examples in a training step; null: one image with its augmented copies",
        exclude_if=lambda size: size is None,
    )
    augmentation: AugmentationSpec = Field(description="ranges of the random changes to augmented copies")
    encoding: str = Field(max_length=32, description="encoding of the update's values, such as float32")
    time_limit_s: TimeLimit = None
    has_control: bool = Field(
        default=False,
        description="true: clients correct their steps with control variates, as in SCAFFOLD (Karimireddy et al. 2020, "
        "arXiv 1910.06378)",
        exclude_if=lambda has_control: not has_control,
    )
    control: Ref | None = Field(
        default=None,
        description="raw little-endian float32: the server's control variate; null with has_control: all zeros",
        exclude_if=lambda ref: ref is None,
    )

    @property
    def steps(self) -> Steps:
        """Return how clients form training steps."""
        return Steps(self.select, self.batch_size, self.augmentations)

    @property
    def keeps_user_state(self) -> bool:
        """Whether an upload also has the user's state, see ``RunConfig.keeps_user_state``."""
        return self.has_control or bool(self.personal) or self.ditto > 0
