"""Derive the specification of a round's tasks from the settings of its run."""

from __future__ import annotations

from typing import TYPE_CHECKING

import numpy as np

from fedbus.agents.core.learning.local_method import corrects_steps
from fedbus.agents.core.schemas.events import RunStarted
from fedbus.agents.core.schemas.run_config import LocalMethods, RunConfig
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.bus.schemas.values import Ref

if TYPE_CHECKING:
    from fedbus.agents.core.rounds.intents import PlanRound

MIN_LEARNING_RATE = float(np.finfo(np.float32).tiny)
"""The smallest normal float32: clients compute in float32, where a smaller learning rate could become 0."""


def task_spec(started: RunStarted, intent: PlanRound) -> TaskSpec:
    """Return the settings that all tasks of the planned round share."""
    spec = round_spec(started, intent.started.round, intent.base_model, intent.learning_rate)
    # With SCAFFOLD, the server's state is its control variate, which clients need for their steps.
    control = intent.server_state if spec.has_control else None
    return spec.model_copy(update={"protection": intent.terms.for_clients, "control": control, "sums": intent.sums})


def round_spec(started: RunStarted, number: int, base_model: Ref, learning_rate: float) -> TaskSpec:
    """Return the settings of a round's training, without its protection and the server's control variate."""
    training = started.config.training
    steps = started.config.steps
    spec = TaskSpec(
        run=started.run,
        round=number,
        artifacts=started.artifacts,
        base_model=base_model,
        kind=started.config.kind,
        learning_rate=learning_rate,
        epochs=training.epochs,
        augmentations=steps.augmentations,
        select=steps.select,
        batch_size=steps.batch_size,
        # False omits ``per_image`` from the JSON, so the spec keeps the digest that recordings have. Instead, a special
        # seed in the task tells clients that an image keeps the same augmented copies in all rounds.
        augmentation=training.augmentation.model_copy(update={"per_image": False}),
        time_limit_s=training.time_limit_s,
        corrections=training.corrections,
        skips_unlabelled=started.config.skips_unlabelled,
        encoding=started.config.encoding,
        has_control=started.config.has_control,
        **{name: getattr(training, name) for name in LocalMethods.model_fields},
    )
    if corrects_steps(spec) or spec.ditto:
        # Momentum, weight decay, proximal terms and control variates must skip the running statistics of batch norms,
        # which are the last ``statistics`` parameters. Other specs lack this field, as their recorded digests do.
        return spec.model_copy(update={"statistics": started.statistics})
    return spec


def learning_rate_of(config: RunConfig, number: int) -> float:
    """Return the learning rate of round ``number`` (1, 2, …), with its decay, but at least ``MIN_LEARNING_RATE``."""
    decayed = config.training.learning_rate * config.training.learning_rate_decay ** (number - 1)
    return max(float(decayed), MIN_LEARNING_RATE)
