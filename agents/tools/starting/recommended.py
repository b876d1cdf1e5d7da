"""Recommend settings with which a model learns better or faster than with the defaults.

The defaults cannot change, because released commands must keep their results. So the demo and runs with a pretrained
model add these settings and say so, and the dashboard's form offers them.

Two aggregation strategies make a pretrained model forget less than plain averaging does. ``Anchored`` pulls it towards
its initial weights. ``Whitened`` rescales the updates of a linear head by their second moments.
"""

from __future__ import annotations

from pathlib import Path
from typing import NamedTuple, TypeVar

from fedbus.agents.core.rounds.protected_settings import PROTECTION
from fedbus.agents.core.schemas import fields
from fedbus.agents.core.schemas.draft import Draft, SettingField
from fedbus.agents.core.schemas.setting_list import all_settings
from fedbus.agents.core.schemas.setting_tables import nested
from fedbus.agents.core.strategies.fedavg import Anchored, FedAvg
from fedbus.agents.core.strategies.whitened import Whitened
from fedbus.agents.labeller.known_models import traits_of
from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS, is_sample
from fedbus.artifacts.manifest import VIT_PREFIX, load_manifest

Text = TypeVar("Text", bound=str)
ENCODING = "topk:0.04"
"""Sends the 4 % of an update that change most. A user changes few of ImageNet's classes (docs/examples/vit.md)."""


class Recommendation(NamedTuple):
    """The path of a setting, its value, and what this value does, as the end of a sentence."""

    path: str
    value: str
    benefit: str

    @property
    def draft(self) -> Draft:
        """The recommended setting, to add to those of a run."""
        is_number = all_settings()[self.path].value_type is float
        return Draft(nested({self.path: float(self.value) if is_number else self.value}))

    def sentence(self, subject: str) -> str:
        """Return the note that a subject, such as "the demo", follows the recommendation."""
        return f"{subject} uses `{all_settings()[self.path].key}={self.value}`, which {self.benefit}"


def recommended_strategy(users: Path, artifacts: Path) -> str | None:
    """Return the name of the strategy for the folders of a dataset and a model, or None to keep the default."""
    if is_sample(users) and artifacts.resolve() == DEFAULT_ARTIFACTS.resolve():
        return Anchored.NAME
    manifest = load_manifest(artifacts, verify=False)
    # Whitening is for a linear head that has already learned its classes, and has as many as the strategy expects.
    can_whiten = not manifest.new_classes and Whitened().fits([tensor.shape for tensor in manifest.trainable])
    return Whitened.NAME if can_whiten else None


def recommended_settings(chosen: Draft, users: Path, artifacts: Path) -> list[Recommendation]:
    """Return recommendations for a dataset and a model, except for the settings that the requester has ``chosen``."""
    strategy = recommended_strategy(users, artifacts)
    if strategy is None:
        return []
    if chosen.is_on(PROTECTION):
        # With secure aggregation, the server sees only the sum of the updates, but whitening needs each of them.
        strategy = Anchored.NAME
    found = []

    def recommend(field: SettingField[Text] | SettingField[float], value: Text, benefit: str) -> None:
        if field not in chosen:
            found.append(Recommendation(field.path, value, benefit))

    corrects_head = strategy == Whitened.NAME
    # With few wrong labels, plain averaging forgets little, and learns more (docs/examples/vit.md).
    has_good_labels = corrects_head and traits_of(_label_model(chosen)).has_good_labels
    if has_good_labels and chosen.get(fields.STRATEGY) != Whitened.NAME:
        strategy = FedAvg.NAME
    else:
        recommend(fields.STRATEGY, strategy, "forgets less than fedavg")
    is_overruled = fields.STRATEGY in chosen and chosen.get(fields.STRATEGY) != strategy
    if corrects_head and not is_overruled:
        if strategy == FedAvg.NAME:
            recommend(fields.LEARNING_RATE_DECAY, "1", "learns more of the labels")
        manifest = load_manifest(artifacts, verify=False)
        # With "/ROW_LENGTH", the encoding keeps or drops all weights of a class together. A partly sent row would no
        # longer point in the directions of the user's features, and whitening would magnify that error.
        head_weights = manifest.trainable[0]
        encoding = f"{ENCODING}/{head_weights.shape[1]}"
        recommend(fields.ENCODING, encoding, "sends only the classes that change most")
        # Clients that train only on misclassified images add augmented copies of them, unless that is turned off.
        has_copies = chosen.written(fields.AUGMENTED_COPIES) != 0 and chosen.get(fields.TRAIN_ON) != "all"
        has_frozen_vit_layers = VIT_PREFIX in manifest.files
        can_skip_patches = has_copies and has_frozen_vit_layers
        if can_skip_patches and has_good_labels:
            recommend(fields.CORRECTIONS, "fastest", "skips photos without a label, and 3 of 4 patches of each copy")
        elif can_skip_patches:
            recommend(fields.CORRECTIONS, "fast", "skips half the patches of each copy")
    return found


def _label_model(chosen: Draft) -> str:
    """Return the name of the labeller's model, in either of the two ways to write it, or else an empty text."""
    provider = chosen.written(fields.LABELLER)
    if isinstance(provider, str) and provider.startswith("model:"):
        return provider.removeprefix("model:")
    return chosen.get(fields.LABEL_MODEL) or ""
