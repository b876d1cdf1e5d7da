"""Upgrade the first manifests of artifacts in memory. They have the number 1 too, but list no engines or resizing."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import asdict
from typing import Any

from fedbus.artifacts.model_specs import ImageSpec, ModelFacts
from fedbus.data.errors import PreparationError
from fedbus.data.image_format import Resizing
from fedbus.data.image_processors import image_steps

_WHOLE = ("training_model", "eval_model", "checkpoint", "optimizer_model")
_SPLIT = ("prefix_model", "suffix_training_model", "suffix_eval_model", "suffix_checkpoint", "optimizer_model")
"""The roles that their only engine opens, without and with a frozen backbone."""


def upgraded(fields: object) -> object:
    """Return the fields of a manifest in today's form. Leave anything malformed to the validation."""
    if not isinstance(fields, dict) or not isinstance(fields.get("files"), dict):
        return fields
    # Absent files were listed as null.
    files = {role: file for role, file in fields["files"].items() if file is not None}
    roles = _WHOLE if fields.get("prefix") is None else _SPLIT
    engines = {"ort-training": roles} if files.keys() >= set(roles) else {}
    return {**fields, "files": files, "engines": fields.get("engines") or engines}


def upgraded_base(base: Mapping[str, Any], model: ModelFacts) -> dict[str, Any]:
    """Return a manifest's `base` with the resizing that its image processor implies, if it records none.

    A processor that the training did not follow loses its settings. `upgraded` leaves this to those who prepare or
    export images, because it needs Pillow, and would change the digest of a manifest that is written again.
    """
    processor = base.get("processor")
    if "resizing" in base or not isinstance(processor, dict) or not isinstance(model, ImageSpec):
        return dict(base)
    config = base.get("config")
    try:
        steps, size = image_steps(processor, config if isinstance(config, dict) else {}, model.channels)
    except PreparationError:
        return {**base, "processor": {}}
    resizing = steps.resizing if size == (model.height, model.width) else Resizing()
    # Some processors reverse the colour channels. These artifacts were trained without doing so.
    return {**base, "resizing": asdict(resizing), "processor": {} if steps.swaps_channels else processor}
