"""Recommend settings with which a model learns better or faster than with the defaults, which cannot change."""

from __future__ import annotations

from pathlib import Path
from typing import NamedTuple

from fedbus.agents.core.schemas.setting_list import Settings, flat
from fedbus.agents.core.strategies.fedavg import Anchored
from fedbus.agents.core.strategies.whitened import Whitened
from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS, is_sample
from fedbus.artifacts.manifest import VIT_PREFIX, load_manifest

ENCODING = "topk:0.04"
"""Encoding for a head with the classes of ImageNet, of which a user changes few. docs/examples/vit.md measures it."""


class Recommendation(NamedTuple):
    """The path of a setting, its value, and what this value does, as the end of a sentence."""

    path: str
    value: str
    benefit: str


def recommended_strategy(users: Path, artifacts: Path) -> str | None:
    """Return a strategy with which this model forgets less on the users' dataset than with the default, or None."""
    if is_sample(users) and artifacts.resolve() == DEFAULT_ARTIFACTS.resolve():
        return Anchored.NAME
    manifest = load_manifest(artifacts, verify=False)
    fits = not manifest.new_classes and Whitened().fits([tensor.shape for tensor in manifest.trainable])
    return Whitened.NAME if fits else None


def recommended_settings(settings: Settings, users: Path, artifacts: Path) -> list[Recommendation]:
    """Return recommendations for the settings that are not given."""
    given, strategy = dict(flat(settings)), recommended_strategy(users, artifacts)
    if strategy is None:
        return []
    if settings.get("protection"):
        # A protected run has no single updates, which whitening needs.
        strategy = Anchored.NAME
    found = [Recommendation("strategy", strategy, "forgets less than fedavg")]
    if strategy == Whitened.NAME == given.get("strategy", strategy):
        manifest = load_manifest(artifacts, verify=False)
        # A row that is cut leaves the directions of the user's features, and whitening magnifies that error.
        encoding = f"{ENCODING}/{manifest.trainable[0].shape[1]}"
        found.append(Recommendation("training.encoding", encoding, "sends only the classes that change most"))
        has_copies = given.get("training.augmentations") != 0 and given.get("training.select") != "all"
        if has_copies and VIT_PREFIX in manifest.files:
            found.append(Recommendation("training.corrections", "fast", "skips half the patches of each copy"))
    return [each for each in found if each.path not in given]
