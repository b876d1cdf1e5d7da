"""The specification that all tasks of a round share: the settings of the run that a client needs, and the model."""

from __future__ import annotations

from typing import Annotated, Any

from pydantic import BaseModel, Field

from fedbus.agents.core.schemas.corrections import Corrections
from fedbus.agents.core.schemas.fits import MAX_SUMS
from fedbus.agents.core.schemas.manifest_files import ManifestFiles
from fedbus.agents.core.schemas.protection import TaskProtection
from fedbus.agents.core.schemas.run_config import AugmentationSpec, LocalMethods, RunConfig, Select, Steps, TrainingSpec
from fedbus.agents.core.schemas.setting import Declaration
from fedbus.bus.schemas.payload import Document
from fedbus.bus.schemas.values import Name, Ref, RoundNumber, optional


def _as_in_run(schema: type[BaseModel], name: str, description: str = "", *, required: bool = False) -> Any:
    """Return a field of ``TaskSpec`` with the limits, the default and the help of a run's setting.

    ``TaskSpec`` does not inherit these fields from a base class that it shares with ``schema``. That would change their
    order in the stored JSON, and with it the digests by which events refer to specs.
    """
    declared = schema.model_fields[name]
    # Each setting of a run carries one ``Declaration``, with its help text, among pydantic's constraints.
    (declaration,) = (mark for mark in declared.metadata if isinstance(mark, Declaration))
    default = ... if required else declared.default
    info = Field(default, description=description or declaration.help, exclude_if=declared.exclude_if)
    info.metadata += declared.metadata
    return info


class TaskSpec(LocalMethods):
    """Settings that all tasks of one round share, as an object that a client fetches once a round."""

    run: Name = Field(description="name of the run")
    round: RoundNumber = Field(description="number of the round, from 1")
    artifacts: Annotated[Ref, Document(ManifestFiles)] = Field(
        description="JSON object: the manifest of the training artifacts"
    )
    base_model: Ref = Field(description="raw little-endian float32: trainable parameters to start from")
    kind: str = _as_in_run(RunConfig, "kind")  # The task type, such as image-classification.
    optimizer: Ref | None = optional(None, "only in runs of older versions: ONNX graph with this round's learning rate")
    learning_rate: float = Field(gt=0, description="learning rate of this round")
    epochs: int = _as_in_run(TrainingSpec, "epochs", required=True)
    augmentations: int = _as_in_run(
        TrainingSpec, "augmentations", "augmented copies of each image, if there is no batch_size", required=True
    )
    select: Select = optional(
        "mismatched", "labelled examples to train on: mismatched (prediction differs from label) or all"
    )
    batch_size: int | None = _as_in_run(
        TrainingSpec, "batch_size", "examples in a training step; null: one image with its augmented copies"
    )
    augmentation: AugmentationSpec = _as_in_run(TrainingSpec, "augmentation")
    encoding: str = _as_in_run(TrainingSpec, "encoding", required=True)
    time_limit_s: float | None = _as_in_run(TrainingSpec, "time_limit_s")
    has_control: bool = optional(
        False,
        "true: clients correct their steps with control variates, as in SCAFFOLD (Karimireddy et al. 2020, "
        "arXiv 1910.06378)",
    )
    control: Ref | None = optional(
        None, "raw little-endian float32: the server's control variate; null with has_control: all zeros"
    )
    protection: TaskProtection | None = optional(None, "only with secure aggregation, where the encoding is masked")
    statistics: int = optional(
        0,
        "only with methods that correct steps: number of the last parameters that are running statistics of batch "
        "norms; they keep the values of the plain step, and their control variates are 0",
        ge=0,
    )
    corrections: Corrections = _as_in_run(TrainingSpec, "corrections")
    skips_unlabelled: bool = optional(False, "true: clients may report -1 as the prediction of an unlabelled example")
    sums: int = optional(
        0, "only in fits and with class sums: number of 64-bit integers in an update", ge=0, le=MAX_SUMS
    )

    @property
    def values(self) -> int:
        """Number of values in an update: its sums if it has any, or else the float32 parameters of the model."""
        return self.sums or self.base_model.size // 4

    @property
    def steps(self) -> Steps:
        """Return how clients form training steps."""
        return Steps(self.select, self.batch_size, self.augmentations)

    @property
    def keeps_user_state(self) -> bool:
        """Whether an upload also contains the user's state, which is a control variate or a personal model."""
        return self.has_control or self.has_personal_models
