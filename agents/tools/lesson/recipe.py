"""Define how the phones of a school class train in ``fedbus lesson``.

The model's classes are called *things*. A *saboteur* is a phone that swaps its labels, and it *shouts* by scaling up
its update.

The class has to see three things: the model learns at once, shouting saboteurs ruin it, and a robust rule repairs it.
Three choices make that hold for any number of phones and earlier rounds:

- Weight decay lets each round forget about a third of the model. So a long honest past does not protect the model, and
  a long attack does not delay its recovery.
- The loss has a high temperature, so an update hardly depends on how wrong the model is. Otherwise, the honest phones
  undo an attack in the next round, and the curve jumps up and down.
- About a fifth of the phones cheat, so that one ``LOUDNESS`` suits all classes.

``python -m benchmarks.bench_lesson`` measures the result.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

from fedbus.agents.core.learning.augment import default_augmentation
from fedbus.agents.core.learning.encodings import clipped_parts
from fedbus.agents.core.schemas.run_config import LabellingSpec, RunConfig, TrainingSpec
from fedbus.agents.core.schemas.visitors import VisitorSpec
from fedbus.agents.core.strategies.krum import MultiKrum
from fedbus.agents.tools.lesson.messages import MAX_PHOTOS

if TYPE_CHECKING:
    from torch import Tensor

FEWEST_TO_CHEAT = 3
"""Fewest phones of which the honest ones are a majority."""
LOUDNESS = 10
"""Factor by which a shouting saboteur multiplies its update."""
_EPOCHS = 3
_LEARNING_RATE = 0.2
_WEIGHT_DECAY = 0.7
_LARGEST_NORM = 20
"""L2 norm to which larger updates are clipped: twice that of a loud shout. It limits a pupil's own script."""


def run_config(phones: int, things: int, *, is_defended: bool) -> RunConfig:
    """Return the settings of one round. Each step of a phone takes all its photos, and all phones count the same.

    Args:
        phones: the number of phones that get a place.
        things: the number of things.
        is_defended: average only the half of the updates that are most alike, instead of all.
    """
    config = RunConfig(
        rounds=1,
        users=phones,
        # A router can give the whole class one address.
        visitors=VisitorSpec(places=phones, per_address=phones),
        images_per_user=things * MAX_PHOTOS,
        labelling=LabellingSpec(error_rate=0),
        equal_weights=True,
        max_update_norm=_LARGEST_NORM,
        over_norm="clip",
        training=TrainingSpec(
            select="all",
            augmentations=0,
            augmentation=default_augmentation(),
            batch_size=things * MAX_PHOTOS,
            epochs=_EPOCHS,
            learning_rate=_LEARNING_RATE,
            learning_rate_decay=1,
            weight_decay=_WEIGHT_DECAY,
        ),
    )
    # By default, Multi-Krum keeps all of up to four updates, also that of a saboteur.
    defence = {"strategy": MultiKrum.NAME, "strategy_settings": {"keep": max(2, phones // 2)}}
    return config.model_copy(update=defence) if is_defended else config


def ignored_users(config: RunConfig, updates: Mapping[str, bytes], parameters: int) -> set[str]:
    """Return whose updates a defended round has left out. No event says that, so this repeats the selection."""
    rule = MultiKrum.model_validate(config.strategy_settings)
    stored = rule.new_accumulator(parameters)
    for user, update in updates.items():
        stored.add(user, clipped_parts(update, config.encoding, parameters, _LARGEST_NORM), 1)
    return set(updates).difference(rule.selected(stored))


def saboteurs_among(phones: int) -> int:
    """Return how many of so many phones cheat: 1 of 3 to 6, 2 of 7 to 11, and 6 of 30."""
    return 0 if phones < FEWEST_TO_CHEAT else (phones + 3) // 5


def head_loss(logits: Tensor, targets: Tensor, *, feature_length: float) -> Tensor:
    """Return the cross-entropy at a high temperature, for logits and class probabilities [photos, things].

    Each thing counts the same, whatever its number of photos. The factor makes the learning rate independent of the
    temperature and of the features' L2 norm. The model's folder contains this loss: see ``model_folder._BUILD``.
    """
    things = logits.shape[1]
    # Weights grow with the temperature. With this one, a phone's bars show a clear answer for a clear photo.
    temperature = 16 * things
    log_probabilities = (logits / temperature).log_softmax(1)
    mean_by_thing = (targets * log_probabilities).sum(0) / targets.sum(0).clamp(min=1)
    return -mean_by_thing.mean() * (temperature / feature_length) ** 2
