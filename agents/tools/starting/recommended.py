"""Recommend settings with which a model learns better or faster than with the defaults.

The defaults cannot change, because released commands must keep their results. So the demo and runs with a pretrained
model add these settings and say so, and the dashboard's form offers them.
"""

from __future__ import annotations

from pathlib import Path
from typing import NamedTuple, TypeVar

from fedbus.agents.core.rounds.protected_settings import PROTECTION
from fedbus.agents.core.schemas import fields
from fedbus.agents.core.schemas.draft import Draft, SettingField
from fedbus.agents.core.schemas.setting_list import all_settings
from fedbus.agents.core.schemas.setting_tables import nested
from fedbus.agents.core.strategies.fedavg import Anchored
from fedbus.agents.core.strategies.whitened import Whitened
from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS, is_sample
from fedbus.artifacts.manifest import VIT_PREFIX, load_manifest

Text = TypeVar("Text", bound=str)
ENCODING = "topk:0.04"
"""Encoding for a head with the classes of ImageNet, of which a user changes few. docs/examples/vit.md measures it."""


class Recommendation(NamedTuple):
    """The path of a setting, its value, and what this value does, as the end of a sentence."""

    path: str
    value: str
    benefit: str

    @property
    def draft(self) -> Draft:
        """The recommended setting, to add to those of a run."""
        return Draft(nested({self.path: self.value}))

    def sentence(self, subject: str) -> str:
        """Return the note that a subject, such as "the demo", follows the recommendation."""
        return f"{subject} uses `{all_settings()[self.path].key}={self.value}`, which {self.benefit}"


def recommended_strategy(users: Path, artifacts: Path) -> str | None:
    """Return a strategy with which this model forgets less on the users' dataset than with the default, or None."""
    if is_sample(users) and artifacts.resolve() == DEFAULT_ARTIFACTS.resolve():
        return Anchored.NAME
    manifest = load_manifest(artifacts, verify=False)
    fits = not manifest.new_classes and Whitened().fits([tensor.shape for tensor in manifest.trainable])
    return Whitened.NAME if fits else None


def recommended_settings(chosen: Draft, users: Path, artifacts: Path) -> list[Recommendation]:
    """Return recommendations for the settings that are not chosen, for a dataset and the folder of a model."""
    strategy = recommended_strategy(users, artifacts)
    if strategy is None:
        return []
    if chosen.is_on(PROTECTION):
        # A protected run has no single updates, which whitening needs.
        strategy = Anchored.NAME
    found = []

    def recommend(field: SettingField[Text], value: Text, benefit: str) -> None:
        if field not in chosen:
            found.append(Recommendation(field.path, value, benefit))

    recommend(fields.STRATEGY, strategy, "forgets less than fedavg")
    is_overruled = fields.STRATEGY in chosen and chosen.get(fields.STRATEGY) != strategy
    if strategy == Whitened.NAME and not is_overruled:
        manifest = load_manifest(artifacts, verify=False)
        # A row that is cut leaves the directions of the user's features, and whitening magnifies that error.
        encoding = f"{ENCODING}/{manifest.trainable[0].shape[1]}"
        recommend(fields.ENCODING, encoding, "sends only the classes that change most")
        has_copies = chosen.written(fields.AUGMENTED_COPIES) != 0 and chosen.get(fields.TRAIN_ON) != "all"
        if has_copies and VIT_PREFIX in manifest.files:
            recommend(fields.CORRECTIONS, "fast", "skips half the patches of each copy")
    return found
