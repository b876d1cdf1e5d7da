"""Check that a pretrained model takes the kind of examples that a run's data have: photos or texts."""

from __future__ import annotations

from pathlib import Path

from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.artifacts.manifest import load_manifest
from fedbus.artifacts.model_specs import TextClassifierSpec
from fedbus.artifacts.options import FEW_PHOTOS_MODEL, TEXT_MODEL


def check_input(model: str, folder: Path, *, has_texts: bool) -> None:
    """Raise WrongUsageError if the artifacts of a model are for photos and the data are texts, or the reverse."""
    takes_texts = isinstance(load_manifest(folder, verify=False).model, TextClassifierSpec)
    if has_texts and not takes_texts:
        hint = f"name a text encoder, such as `sources.model={TEXT_MODEL}`"
        raise WrongUsageError(f"{model} takes photos, and the data are texts", hint=hint)
    if takes_texts and not has_texts:
        hint = f"name a model for photos, such as `sources.model={FEW_PHOTOS_MODEL}`"
        raise WrongUsageError(f"{model} takes texts, and the data are not texts with labels", hint=hint)
