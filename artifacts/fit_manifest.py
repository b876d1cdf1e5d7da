"""Describe the model of a fit. It has no ONNX graphs, so this manifest takes the place of `ArtifactManifest`."""

from __future__ import annotations

from typing import Annotated, Literal

from pydantic import Field

from fedbus.artifacts.manifest import MAX_NAME_LENGTH, ArtifactFile, TrainableTensor
from fedbus.artifacts.model_specs import ManifestPart, VectorSpec

GROUPS = "groups"
"""Role of the file with the `RowGroups`, which only a simulated linear fit can have."""


class RowGroups(ManifestPart):
    """A number for the site and for the person of each row, one user after the other. `sites` can be empty."""

    sites: list[int]
    persons: list[int]


class FitManifest(ManifestPart):
    """The manifest of a fit. Its file with the role `trainable` is the base model as JSON.

    Attributes:
        kind: the task type that scores the model.
        sums: the number of integers in each update of the first round.
        trainable_count: the fewest coefficients that the schema demands. The rows decide their final number.
    """

    version: Literal[1] = 1
    name: Annotated[str, Field(max_length=MAX_NAME_LENGTH)]
    kind: str
    model: VectorSpec
    sums: Annotated[int, Field(gt=0)]
    # Always empty, because a fit has no tensors. The manifests of other runs have this field too.
    trainable: tuple[TrainableTensor, ...] = ()
    # The data can add coefficients later, such as those for the knots of an additive model's curves.
    trainable_count: Annotated[int, Field(gt=0)]
    files: dict[str, ArtifactFile]


class StudyManifest(ManifestPart):
    """The manifest of a plan. Its only file has the role `trainable`, and is the base model, which contains the plan.

    Attributes:
        analyses: their number.
    """

    version: Literal[1] = 1
    name: Annotated[str, Field(max_length=MAX_NAME_LENGTH)]
    kind: Literal["study"] = "study"
    analyses: Annotated[int, Field(gt=0)]
    trainable: tuple[TrainableTensor, ...] = ()
    # Events demand at least one parameter. Each round names its own number of sums.
    trainable_count: Literal[1] = 1
    files: dict[str, ArtifactFile]
