"""Give a head that knows ImageNet's classes the default settings with which it learns better and faster."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import NamedTuple

from fedbus.agents.core.rounds.protected_settings import PROTECTION
from fedbus.agents.core.schemas import fields
from fedbus.agents.core.schemas.draft import Draft
from fedbus.agents.core.schemas.name_value import parse_settings
from fedbus.agents.core.schemas.setting_list import all_settings
from fedbus.agents.core.schemas.setting_tables import nested
from fedbus.agents.core.strategies.fedavg import Anchored, FedAvg
from fedbus.agents.core.strategies.whitened import Whitened
from fedbus.artifacts.manifest import VIT_PREFIX, ArtifactManifest, load_manifest
from fedbus.data.wording import Note
from fedbus.requests.parsing import with_masks_expanded
from fedbus.requests.request import RunRequest

ENCODING = "topk:0.04"
"""Sends the 4 % of an update that change most. A user changes few of ImageNet's classes (docs/browsers/vit.md)."""
WHITENING = {"damping": 6, "reach": 0.1}
"""Settings of ``Whitened`` that suit users with the same few classes, and users with different ones."""
AVERAGED_RATE = 0.015
"""Learning rate for plain averaging. With the model's own, round 1 overshoots if users correct the same classes."""


class Recommendation(NamedTuple):
    """The path of a setting, its value as an option takes it, and what this value does, as the end of a sentence."""

    path: str
    value: str
    benefit: str

    @property
    def draft(self) -> Draft:
        """The recommended setting, to add to those of a run."""
        setting = all_settings()[self.path]
        if setting.is_repeated:
            return Draft(nested({self.path: parse_settings(self.value.split(), setting.key)}))
        is_number = setting.value_type is float
        return Draft(nested({self.path: float(self.value) if is_number else self.value}))

    def sentence(self, subject: str) -> str:
        """Return the note that a subject, such as "this model", follows the recommendation."""
        setting = all_settings()[self.path]
        joiner = "." if setting.is_repeated else "="
        mentions = " ".join(f"`{setting.key}{joiner}{entry}`" for entry in self.value.split())
        return f"{subject} uses {mentions}, which {self.benefit}"


_FAST = Recommendation(fields.CORRECTIONS.path, "fast", "skips half the patches of each copy")
_FASTEST = Recommendation(
    fields.CORRECTIONS.path, "fastest", "skips photos without a label, and 3 of 4 patches of each copy"
)


def recommended_settings(chosen: Draft, artifacts: Path) -> list[Recommendation]:
    """Return the recommendations for a model, except for the settings that the requester has ``chosen``."""
    manifest = load_manifest(artifacts, verify=False)
    if not _knows_imagenet(manifest):
        return []
    # With secure aggregation, the server sees only the sum of the updates, but whitening needs each of them.
    if _is_protected(chosen):
        return list(_strategy(chosen, Anchored.NAME))
    if _allows_whitening(chosen):
        return [*_strategy(chosen, Whitened.NAME), *_whitening(chosen), *_savings(chosen, manifest, _FASTEST)]
    if chosen.get(fields.STRATEGY) in (None, FedAvg.NAME):
        return [*_averaged_rate(chosen), *_savings(chosen, manifest, _FASTEST)]
    return []


def recommended_for_visitors(chosen: Draft, artifacts: Path) -> list[Recommendation]:
    """Return recommendations that keep the strategy. With the few examples of a round, FedAvg learns the most."""
    manifest = load_manifest(artifacts, verify=False)
    has_other_strategy = chosen.get(fields.STRATEGY) not in (None, Whitened.NAME)
    if has_other_strategy or _is_protected(chosen) or not _knows_imagenet(manifest):
        return []
    return list(_savings(chosen, manifest, _FAST))


def with_recommendations(request: RunRequest, recommendations: Iterable[Recommendation], note: Note) -> RunRequest:
    """Return the request with these settings, and report each to the requester."""
    for recommendation in recommendations:
        note(recommendation.sentence("this model"))
        request = request.changed(recommendation.draft)
    return request


def _knows_imagenet(manifest: ArtifactManifest) -> bool:
    """Return whether the model trains only a linear head, which has learned as many classes as ImageNet has."""
    return not manifest.new_classes and Whitened().fits([tensor.shape for tensor in manifest.trainable])


def _is_protected(chosen: Draft) -> bool:
    return with_masks_expanded(chosen).is_on(PROTECTION)


def _allows_whitening(chosen: Draft) -> bool:
    if fields.STRATEGY in chosen:
        return chosen.get(fields.STRATEGY) == Whitened.NAME
    # Whitening would ignore this setting.
    return not chosen.is_on(fields.CLIP_TO_MEDIAN)


def _strategy(chosen: Draft, name: str) -> Iterator[Recommendation]:
    if fields.STRATEGY not in chosen:
        yield Recommendation(fields.STRATEGY.path, name, "forgets less than fedavg")


def _whitening(chosen: Draft) -> Iterator[Recommendation]:
    own_settings = chosen.table(fields.STRATEGY_SETTINGS)
    entries = [f"{name}={value}" for name, value in WHITENING.items() if name not in own_settings]
    if entries:
        yield Recommendation(fields.STRATEGY_SETTINGS.path, " ".join(entries), "keeps a round from overshooting")


def _averaged_rate(chosen: Draft) -> Iterator[Recommendation]:
    if fields.LEARNING_RATE not in chosen:
        yield Recommendation(fields.LEARNING_RATE.path, str(AVERAGED_RATE), "keeps fedavg from overshooting")


def _savings(chosen: Draft, manifest: ArtifactManifest, corrections: Recommendation) -> Iterator[Recommendation]:
    """Yield the settings that make updates small, and copies cheap."""
    if fields.ENCODING not in chosen:
        # With "/ROW_LENGTH", the encoding keeps or drops all weights of a class together. A partly sent row would no
        # longer point in the directions of the user's features, and whitening would magnify that error.
        head_weights = manifest.trainable[0]
        encoding = f"{ENCODING}/{head_weights.shape[1]}"
        yield Recommendation(fields.ENCODING.path, encoding, "sends only the classes that change most")
    has_copies = chosen.written(fields.AUGMENTED_COPIES) != 0 and chosen.get(fields.TRAIN_ON) != "all"
    can_skip_patches = has_copies and VIT_PREFIX in manifest.files
    if can_skip_patches and fields.CORRECTIONS not in chosen:
        yield corrections
