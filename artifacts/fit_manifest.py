"""Describe the model of a fit, which is a run that solves a statistical model from sums over the sites' rows.

Linear and additive models are fitted in this way, without gradient steps. fedbus's own code computes with them, so
they have no ONNX graphs, and this manifest takes the place of `ArtifactManifest`. A role is the key of a file in it.
"""

from __future__ import annotations

from typing import Annotated, Literal

from pydantic import Field

from fedbus.artifacts.manifest import MAX_NAME_LENGTH, ArtifactFile, TrainableTensor
from fedbus.artifacts.model_specs import ManifestPart, VectorSpec


class FitManifest(ManifestPart):
    """The manifest of a fit. Its only file has the role `trainable`, and is the base model as JSON.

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
    trainable: tuple[TrainableTensor, ...] = ()
    trainable_count: Annotated[int, Field(gt=0)]
    files: dict[str, ArtifactFile]
