"""Describe a model that only the users' own code knows: the names, shapes and first values of its tensors.

There are no graphs, so this manifest takes the place of `ArtifactManifest`. `AnyManifest` is for code that handles
every run.
"""

from __future__ import annotations

from typing import Annotated, Literal

from pydantic import Field

from fedbus.artifacts.fit_manifest import FitManifest, StudyManifest
from fedbus.artifacts.manifest import MAX_NAME_LENGTH, ArtifactFile, ArtifactManifest, TrainableTensor
from fedbus.artifacts.model_specs import ManifestPart
from fedbus.artifacts.task_type_names import OWN_CODE, STUDY


class CodeTensor(TrainableTensor):
    """A tensor with the name of its type in numpy. Runs compute in float32, and exports convert it back."""

    dtype: Annotated[str, Field(pattern=r"^(bool|u?int(8|16|32|64)|float(16|32|64))$")] = "float32"


class CodeManifest(ManifestPart):
    """The manifest of a run with the task type `code`. Its only file has the role `trainable`."""

    version: Literal[1] = 1
    name: Annotated[str, Field(max_length=MAX_NAME_LENGTH)]
    kind: Literal["code"] = "code"
    trainable: tuple[CodeTensor, ...]
    trainable_count: Annotated[int, Field(gt=0)]
    # The file `trainable` holds the first values of all tensors.
    files: dict[str, ArtifactFile]


AnyManifest = ArtifactManifest | CodeManifest | FitManifest | StudyManifest


def parse_manifest(kind: str, content: bytes, fit: str | None = None) -> AnyManifest:
    """Parse the JSON of a run's manifest. Raise ValidationError if it is malformed.

    Args:
        kind: the run's task type, which is `OWN_CODE` if the participants' program defines the model.
        fit: the name of the statistical model, such as "linear", if the run solves one instead of training weights.
    """
    if kind == STUDY:
        return StudyManifest.model_validate_json(content)
    if fit:
        return FitManifest.model_validate_json(content)
    if kind == OWN_CODE:
        return CodeManifest.model_validate_json(content)
    return ArtifactManifest.model_validate_json(content)
