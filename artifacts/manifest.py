"""Define the manifest of an artifact folder. It describes the files and the training to clients and servers."""

from __future__ import annotations

import math
from pathlib import Path, PurePosixPath
from typing import Annotated, Literal, Self

from pydantic import Field, JsonValue, ValidationError, model_validator

from fedbus.artifacts.errors import ArtifactIntegrityError, ManifestError
from fedbus.artifacts.manifest_migration import upgraded
from fedbus.artifacts.model_specs import OMIT_NONE, ImageSpec, ManifestPart, ModelFacts
from fedbus.artifacts.task_type_names import DEFAULT_TASK_TYPE
from fedbus.bus.formats import StoredFormat
from fedbus.bus.process.digests import sha256_of
from fedbus.bus.schemas.problems import describe_error
from fedbus.bus.schemas.values import Ref, Sha256

MANIFEST_NAME = "manifest.json"
MANIFEST_FORMAT = StoredFormat("the manifest", 1)
WEIGHTS_FILE = "weights.safetensors"
"""The frozen weights of the training step. The ONNX models refer to this file name in their own folder."""
ORT_TRAINING = "ort-training"
"""The engine of onnxruntime's training build, native and in the browser."""
STEP = "step"
"""The engine that runs a training step of standard ONNX operators, without onnxruntime's training build."""
STEP_HALF = "step-half"
"""The engine `step` with files for GPUs that compute in float16. Parameters, loss and update stay float32."""
STEP_VIT = "step-vit"
"""The engine `step` with the frozen layers of a Vision Transformer in a file for the browser's own kernels."""
VIT_PREFIX = "vit_prefix"
"""The role of that file."""
STEP_ENCODER = "step-encoder"
"""The engine `step-vit` for DINOv2 and SigLIP. Their layers differ from those of a plain ViT."""
ENCODER_PREFIX = "encoder_prefix"
"""The role of that file."""
ENCODER_KEY = "encoder"
"""Key of `ArtifactManifest.base` with the sizes and the pooling of the layers in that file."""
HEAD_EPOCHS = 3
"""Default number of local epochs for a model of which only a new head is trained."""
MAX_NAME_LENGTH = 200
"""Longest name of artifacts, in characters."""
FOLDED_PREFIX = "settled_"
"""Prefix of the names of constants that the build computes, such as masks. They depend on no input or parameter."""
LAYERS_KEY = "layers"
"""Key of `ArtifactManifest.base` with a suggested model's layers as torch prints them. Its user has no source."""
SUGGESTED_KEY = "suggested"
"""Key of `ArtifactManifest.base` with a sentence on why fedbus chose this model for a dataset."""
POOLING_KEY = "pooling"
"""Key of `ArtifactManifest.base` with the settings of `MeanPoolingClassifier`, if it is the model."""
SIGLIP_CLASSIFIER = "SiglipEmbeddingClassifier"
"""The `architecture` of a head on SigLIP's image embedding, which `sources/siglip.py` defines."""
FROM_NAMES_KEY = "head_from_names"
"""Key of `ArtifactManifest.base` that tells whether a new head for texts starts from its class names, or at random."""
TRAINABLE = "trainable"
"""The role of the file with the initial trainable parameters, as raw little-endian float32. It is always present."""
TOKENIZER = "tokenizer"
"""The role of a text model's tokenizer. Training does not need it."""
# Limit for the activations of one forward pass, in bytes. They then stay in the processor's cache, which makes large
# models faster. Small ones still get hundreds of examples.
_FORWARD_BYTES = 8 * 1024 * 1024
# Largest number of examples in a forward pass. Larger batches are not faster, and users may have 50,000 examples.
_FORWARD_EXAMPLES = 1_000
_WHOLE_ROLES = ("training_model", "eval_model", "checkpoint")
_SPLIT_ROLES = ("prefix_model", "suffix_training_model", "suffix_eval_model", "suffix_checkpoint")
"""The files of `ort-training` for a whole model, and for one that is split into frozen prefix and trained suffix."""
_Identifier = Annotated[str, Field(pattern=r"^[a-z0-9][a-z0-9_-]{0,63}$")]
OptimizerKind = Literal["sgd", "momentum", "adamw"]
ReducedAs = Literal["float16", "int8"]
"""Storage formats of a frozen backbone that take fewer bytes than float32."""


class OptimizerFacts(ManifestPart):
    """The optimizer and its settings.

    A stateless optimizer keeps nothing between steps, so an engine can use one session for the tasks of many users. The
    engine `ort-training` reads the learning rate from the optimizer model's float32 initializer
    `learning_rate_initializer`, which a task can replace.
    """

    kind: OptimizerKind
    stateless: bool
    learning_rate: Annotated[float, Field(gt=0)]
    learning_rate_initializer: str
    weight_decay: Annotated[float, Field(ge=0)]
    clip_norm: Annotated[float, Field(gt=0)] | None
    proximal: Annotated[float, Field(ge=0, exclude_if=lambda mu: not mu, description="FedProx's mu")] = 0.0


class TrainableTensor(ManifestPart):
    """A trainable tensor. `offset` is its position in the contiguous parameter buffer, in float32 elements."""

    name: str
    shape: tuple[int, ...]
    offset: Annotated[int, Field(ge=0)]

    @property
    def count(self) -> int:
        """Number of elements."""
        return math.prod(self.shape)

    @property
    def span(self) -> slice:
        """Positions of the elements in the parameter buffer."""
        return slice(self.offset, self.offset + self.count)


class ArtifactFile(ManifestPart):
    """A file of the folder: its path relative to the manifest, size in bytes and SHA-256 in hex."""

    path: str
    size: Annotated[int, Field(ge=0)]
    sha256: Sha256
    media_type: Annotated[str, Field(max_length=100)]

    @model_validator(mode="after")
    def _path_stays_inside(self) -> Self:
        path = PurePosixPath(self.path)
        if path.is_absolute() or ".." in path.parts or not path.parts:
            raise ValueError(f"{self.path!r} leaves the artifact folder")
        return self

    @property
    def ref(self) -> Ref:
        """Reference to the file in the object store. It is valid after the file has been uploaded."""
        return Ref(name=f"sha256-{self.sha256}", size=self.size, sha256=self.sha256, media_type=self.media_type)


class BackboneSpec(ManifestPart):
    """The frozen backbone for the engine `ort-training`: the layers before the first trained one.

    `shape` is that of its activations for one example, float32. `input` and `output` are the names of its input and
    output in the ONNX model.
    """

    input: str
    output: str
    shape: Annotated[tuple[Annotated[int, Field(gt=0)], ...], Field(min_length=1, max_length=2)]


class MemoryEstimate(ManifestPart):
    """Estimated memory of an engine in bytes, which limits the batch size and shows how much a model needs.

    `parameters` covers all parameters, and the gradient and AdamW's two moments of the trained ones.
    `forward_per_image` is the peak of a forward pass for one example. `step_per_image` adds the activations that a
    training step keeps for it.
    """

    parameters: Annotated[int, Field(gt=0)]
    forward_per_image: Annotated[int, Field(gt=0)]
    step_per_image: Annotated[int, Field(gt=0)]

    @property
    def forward_batch(self) -> int:
        """Maximum number of examples in one forward pass on a CPU.

        Browsers use larger batches, which suit GPUs: see ``browser_client/src/training/memory.ts``.
        """
        return max(1, min(_FORWARD_EXAMPLES, _FORWARD_BYTES // self.forward_per_image))


class BuildInfo(ManifestPart):
    """How the artifacts were built, and their largest differences from torch.

    `max_gradient_error` is the largest L2 norm of the difference in one tensor's gradient, relative to the norm of the
    whole gradient. It is 0 without files for the engine `ort-training`. `max_logit_error` is relative to the largest
    logit. For the engine `step`, `max_loss_error` is the relative difference in the loss. `max_update_error` is the L2
    norm of the difference in the parameters after three steps, relative to their change. `half_update_error` is the
    same for the engine `step-half`.

    `fixed_norms` is the number of batch norms whose running mean and variance stay fixed during training. `dropouts` is
    the number of dropout layers. They are off, so that a repeated task gives the same update.
    """

    command: str
    seed: int
    versions: dict[str, str]
    max_gradient_error: float
    max_logit_error: float
    max_loss_error: Annotated[float | None, OMIT_NONE] = None
    max_update_error: Annotated[float | None, OMIT_NONE] = None
    half_update_error: Annotated[float | None, OMIT_NONE] = None
    fixed_norms: Annotated[int | None, OMIT_NONE] = None
    dropouts: Annotated[int | None, OMIT_NONE] = None


class ReducedPrefix(ManifestPart):
    """A frozen backbone stored as float16 or int8, and its difference from float32 on random inputs.

    `features_error` is the L2 norm of the difference in the activations, relative to their norm. `same_predictions` is
    the fraction of predictions that are the same with both backbones, for the initial parameters.
    """

    stored: ReducedAs
    features_error: Annotated[float, Field(ge=0)]
    same_predictions: Annotated[float, Field(ge=0, le=1)]


class StepSpec(ManifestPart):
    """A training step as one graph of standard ONNX operators, for the engine `step`.

    `features` is the shape of one example's input to the trained part, float32. `outputs` is the shape of its outputs
    and targets. `state` is the number of rows in the optimizer state, float32 [state, trainable_count]. With
    `anchored`, the step also takes the parameters from the beginning of the task. `reduced` is present only when the
    frozen backbone is not stored as float32.
    """

    features: Annotated[tuple[Annotated[int, Field(gt=0)], ...], Field(min_length=1, max_length=8)]
    outputs: Annotated[tuple[Annotated[int, Field(gt=0)], ...], Field(min_length=1, max_length=2)]
    state: Annotated[int, Field(ge=0, le=2)]
    anchored: bool
    reduced: Annotated[ReducedPrefix | None, OMIT_NONE] = None


class ArtifactManifest(ManifestPart):
    """Description of an artifact folder, for clients, aggregator and evaluator.

    `kind` is the model's task type. `mode` selects the trained parameters. `base` describes where the model is from.
    `files` describes each file by its role, such as `trainable`. `engines` lists the roles of the files that each
    engine opens. Engines without complete files are left out.

    The engine `ort-training` opens a training model, eval model, checkpoint and optimizer model. For a model with a
    frozen backbone, it opens `prefix_model` (the backbone, for inference) and three `suffix_` files instead of the
    first three. The backbone then needs to run only once for each example.
    """

    version: Literal[1]
    name: Annotated[str, Field(max_length=MAX_NAME_LENGTH)]
    kind: _Identifier = DEFAULT_TASK_TYPE
    # The last alternative is a shell pattern for the names of parameters, such as `*.bias`.
    mode: Annotated[str, Field(pattern=r"^(head|head-weight|full|last-[1-9][0-9]*|lora:[1-9][0-9]*|\S*[.*?\[]\S*)$")]
    model: ModelFacts
    inputs: tuple[str, ...]
    outputs: tuple[str, ...]
    label_smoothing: Annotated[float, Field(ge=0, lt=1)]
    optimizer: OptimizerFacts
    trainable: tuple[TrainableTensor, ...]
    trainable_count: Annotated[int, Field(gt=0)]
    files: dict[_Identifier, ArtifactFile]
    engines: dict[_Identifier, tuple[_Identifier, ...]] = Field(default={})
    prefix: BackboneSpec | None = None
    step: Annotated[StepSpec | None, OMIT_NONE] = None
    memory: MemoryEstimate
    base: dict[str, JsonValue]
    build: BuildInfo

    @property
    def images(self) -> ImageSpec:
        """The model's description if it is an image model. Raises ManifestError for other models."""
        if not isinstance(self.model, ImageSpec):
            raise ManifestError(f"{self.name} is a model for {self.kind}, but an image model is needed")
        return self.model

    @property
    def train_on(self) -> Literal["mismatched", "all"] | None:
        """The examples to train on if a run does not choose them; None leaves it to the task type.

        "mismatched" means only the examples whose prediction differs from their label. The build can store a choice in
        `base`. Without one, an image classifier with `new_classes` trains on all images.
        """
        needs_all = self.new_classes and isinstance(self.model, ImageSpec)
        chosen = self.base.get("train_on", "all" if needs_all else None)
        if chosen == "all":
            return "all"
        return "mismatched" if chosen == "mismatched" else None

    @property
    def epochs(self) -> int:
        """Local epochs of a task if a run does not choose them, and trains on all examples.

        If only a new head is trained, the frozen layers run once for each example, so further epochs take little time.
        """
        return HEAD_EPOCHS if self.new_classes and self.mode in ("head", "head-weight") else 1

    @property
    def has_new_head(self) -> bool:
        """Whether the build gave a pretrained model a new head, which has seen no example."""
        # `fresh_head` marks a replaced head. A text encoder has no head of its own, and gets one with `pooling`.
        return bool(self.base.get("fresh_head") or self.base.get("pooling"))

    @property
    def new_classes(self) -> bool:
        """Whether the model has not learned its classes yet, as far as the manifest shows.

        The manifest cannot show this for a model from the user's own code, which has the key "own" in `base`. Such an
        image classifier counts as untrained, because most have random weights or a new last layer.
        """
        return self.has_new_head or ("own" in self.base and isinstance(self.model, ImageSpec))

    def files_of(self, engine: str) -> dict[str, ArtifactFile]:
        """Return the files that an engine opens, by role. The engine must be one of the `engines`."""
        return {role: self.files[role] for role in self.engines[engine]}

    @model_validator(mode="before")
    @classmethod
    def _in_todays_form(cls, fields: object) -> object:
        return upgraded(fields)

    @model_validator(mode="after")
    def _roles_have_files(self) -> Self:
        split = self.files.keys() & set(_SPLIT_ROLES)
        if self.prefix is None and split:
            raise ValueError(f"{', '.join(sorted(split))} without the field 'prefix'")
        required = {TRAINABLE}
        if self.prefix is not None:
            required.update(_SPLIT_ROLES)
        if missing := required.union(*self.engines.values()) - self.files.keys():
            raise ValueError(f"no file for {', '.join(sorted(missing))}")
        return self

    @model_validator(mode="after")
    def _tensors_tile_the_buffer(self) -> Self:
        """Check that the tensors follow each other without gaps, and fill their file with four bytes per value."""
        offset = 0
        for tensor in self.trainable:
            if tensor.offset != offset:
                raise ValueError(f"{tensor.name} starts at {tensor.offset}, expected {offset}")
            offset += tensor.count
        if offset != self.trainable_count or self.files[TRAINABLE].size != 4 * offset:
            raise ValueError(f"trainable tensors have {offset} elements, but trainable_count is {self.trainable_count}")
        return self


def training_roles(*, split: bool) -> tuple[str, ...]:
    """Return the roles of the files that the engine `ort-training` opens, with or without a separate backbone."""
    model_roles = _SPLIT_ROLES if split else _WHOLE_ROLES
    return (*model_roles, "optimizer_model")


def load_manifest(directory: Path, *, verify: bool = True) -> ArtifactManifest:
    """Return the manifest of an artifact folder. With `verify`, first check the size and SHA-256 of each file.

    Raises ManifestError when the manifest is missing or malformed, and ArtifactIntegrityError when a file is missing or
    does not match its manifest entry. Raises LaterFormatError for the artifacts of a later version.
    """
    path = directory / MANIFEST_NAME
    try:
        manifest = ArtifactManifest.model_validate_json(path.read_bytes())
    except FileNotFoundError as error:
        raise ManifestError(
            f"{directory} has no {MANIFEST_NAME}" if directory.exists() else f"{directory} does not exist",
            hint="build one with `fedbus artifacts build`",
        ) from error
    except ValidationError as error:
        MANIFEST_FORMAT.refuse_later_json(path.read_bytes(), path)
        raise ManifestError(f"{path} is not an artifact manifest: {describe_error(error)}") from error
    if verify:
        for file in manifest.files.values():
            _verify(directory, file)
    return manifest


def artifact_paths(manifest: ArtifactManifest, directory: Path) -> dict[str, Path]:
    """Return the path of each file by its role, as engines take them."""
    return {role: directory / file.path for role, file in manifest.files.items()}


def _verify(directory: Path, file: ArtifactFile) -> None:
    path = directory / file.path
    if not path.is_file():
        raise ArtifactIntegrityError(f"{path} is missing")
    if path.stat().st_size != file.size:
        raise ArtifactIntegrityError(f"{path} has {path.stat().st_size} bytes, expected {file.size} as in the manifest")
    digest = sha256_of(path)
    if digest != file.sha256:
        raise ArtifactIntegrityError(f"{path} has SHA-256 {digest}, expected {file.sha256} as in the manifest")
