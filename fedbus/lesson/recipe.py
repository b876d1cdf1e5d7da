"""Define how the phones of a school class train in ``fedbus lesson``.

The pupils have to see three effects: the model learns at once, shouting saboteurs ruin it, and robust aggregation
(Multi-Krum) repairs it. Three choices make that hold for any number of phones and earlier rounds:

- Weight decay lets each round forget about a third of the model. So a long honest past does not protect the model, and
  a long attack does not delay its recovery.
- The loss has a high temperature, so an update hardly depends on how wrong the model is. Otherwise, the honest phones
  undo an attack in the next round, and the curve jumps up and down.
- About a fifth of the phones are saboteurs, so that one ``LOUDNESS`` suits any number of pupils.

``python -m benchmarks.bench_lesson`` measures the result.
"""

from __future__ import annotations

from collections.abc import Mapping

from fedbus.agents.core.learning.augment import default_augmentation
from fedbus.agents.core.learning.encodings import clipped_parts
from fedbus.agents.core.schemas.run_config import LabellingSpec, RunConfig, TrainingSpec
from fedbus.agents.core.schemas.visitors import VisitorSpec
from fedbus.agents.core.strategies.krum import MultiKrum
from fedbus.lesson.messages import MAX_PHOTOS

FEWEST_TO_CHEAT = 3
"""Fewest phones for a round with a saboteur. With fewer, the honest phones would be no majority."""
LOUDNESS = 10
"""Factor by which a shouting saboteur multiplies its update."""
_EPOCHS = 3
_LEARNING_RATE = 0.2
_WEIGHT_DECAY = 0.7
"""Each epoch is one step, so a round keeps (1 - 0.2 * 0.7)³ = 64 % of the weights."""
_LARGEST_NORM = 20
"""L2 norm to which larger updates are clipped. It is twice that of a shouting saboteur's update, so it only limits a
pupil who sends updates with a script."""


def run_config(phones: int, things: int, *, is_defended: bool) -> RunConfig:
    """Return the settings of one round. Each step of a phone takes all its photos, and all phones count the same.

    Args:
        phones: the number of phones that train in this round.
        things: the number of things.
        is_defended: average only the half of the updates that are most alike, instead of all.
    """
    config = RunConfig(
        rounds=1,
        users=phones,
        # A router can give all phones one IP address, so that address may take all places.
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
    # With up to four phones, Multi-Krum's default would keep every update, including the saboteur's.
    defence = {"strategy": MultiKrum.NAME, "strategy_settings": {"keep": max(2, phones // 2)}}
    return config.model_copy(update=defence) if is_defended else config


def ignored_users(config: RunConfig, updates: Mapping[str, bytes], parameters: int) -> set[str]:
    """Return whose updates a defended round has left out. No event says that, so this repeats the selection.

    Args:
        updates: the encoded update of each user.
        parameters: the number of trainable parameters.
    """
    rule = MultiKrum.model_validate(config.strategy_settings)
    stored = rule.new_accumulator(parameters)
    for user, update in updates.items():
        parts = clipped_parts(update, config.encoding, parameters, clip_norm=_LARGEST_NORM)
        weight = 1
        stored.add(user, parts, weight)
    return set(updates).difference(rule.selected(stored))


def saboteurs_among(phones: int) -> int:
    """Return how many of this many phones cheat: 1 of 3 to 6, 2 of 7 to 11, and 6 of 30."""
    return 0 if phones < FEWEST_TO_CHEAT else (phones + 3) // 5
