"""Describe the classes and the preprocessing of an exported model in a JSON file, which is the same for all formats."""

from __future__ import annotations

import json
from collections.abc import Sequence

from fedbus.artifacts.manifest import LAYERS_KEY, ArtifactManifest
from fedbus.artifacts.model_input import GREY_RANGE_KEY, RESIZING_KEY, describe_resizing, input_of
from fedbus.artifacts.model_specs import ImageSpec, target_scale_in
from fedbus.data.tables.schema import Scaling

MODEL_INFO = "model_info.json"


def model_info(manifest: ArtifactManifest, scaling: Scaling | None, outputs: Sequence[int] = ()) -> bytes:
    """Return the content of the file.

    Args:
        scaling: the standardisation of the training data, if any.
        outputs: the index of each class among the trained outputs, if some of these have learned nothing.
    """
    info = {"task_type": manifest.kind, **manifest.model.model_dump(mode="json")}
    if isinstance(manifest.model, ImageSpec):
        info[RESIZING_KEY] = describe_resizing(input_of(manifest).resizing)
    if GREY_RANGE_KEY in manifest.base:
        info[GREY_RANGE_KEY] = manifest.base[GREY_RANGE_KEY]
    if scaling is not None:
        info["scaling"] = scaling.model_dump(mode="json")
    if LAYERS_KEY in manifest.base:
        info[LAYERS_KEY] = manifest.base[LAYERS_KEY]
    if outputs:
        info["outputs"] = list(outputs)
    info["trained"] = [tensor.model_dump(mode="json") for tensor in manifest.trainable]
    return f"{json.dumps(info, indent=1, ensure_ascii=False)}\n".encode()


def describe_info(manifest: ArtifactManifest, scaling: Scaling | None, outputs: Sequence[int] = ()) -> str:
    """Return a section of the README.md that says how to read the file."""
    lines = ["`classes` has the names in the order of the logits. Do not sort them."]
    if target_scale_in(manifest.model):
        # A regression model estimates a number, so the line about classes does not apply.
        lines = ["The weights give (quantity - mean) / deviation, with the numbers in `quantity`."]
    if outputs:
        lines.append("If a file's last layer has more rows than that, `outputs` has the row of each class.")
    if isinstance(manifest.model, ImageSpec):
        lines.append("The model takes (pixel / 255 - `mean`) / `std`, with the channels first.")
    if GREY_RANGE_KEY in manifest.base:
        lines.append(f"In images with more than 8 bits, `{GREY_RANGE_KEY}` has the values that become 0 and 255.")
    if scaling is not None:
        lines.append("The weights take (value - mean) / deviation, with the numbers in `scaling`.")
    if LAYERS_KEY in manifest.base:
        lines.append(f"`{LAYERS_KEY}` lists the modules of the `torch.nn.Sequential` to which the weights belong.")
        lines.append("A module of fedbus's own shows its result for one example `x` as a Python expression.")
    lines.append(
        "`trained` has the name, the shape and the offset of each trained tensor among the raw float32 values."
    )
    return "\n".join([f"## {MODEL_INFO}", "", *(f"- {line}" for line in lines)])
