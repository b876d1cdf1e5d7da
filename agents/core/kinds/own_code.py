"""Define the learning in which a researcher's own code trains, and fedbus only averages."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from fedbus.agents.core.rounds.kinds import Learning
from fedbus.agents.core.schemas.run_config import DEFAULT_BATCH_SIZE, Conflict, RunConfig
from fedbus.artifacts.task_type_names import OWN_CODE

if TYPE_CHECKING:
    from fedbus.agents.core.strategies.registry import AnyStrategy


class OwnCodeLearning(Learning):
    """The code trains a model that fedbus has built, or its own one. Only its own has the task type ``OWN_CODE``."""

    NAME = "own-code"
    has_own_training = True
    has_own_scores = True

    def conflicts(self, config: RunConfig) -> Iterator[Conflict]:
        """Yield the training settings other than the defaults, which would silently have no effect."""
        training = config.training
        for key, is_set in {
            "`training.train_on`": config.steps.select != "all",
            "`training.epochs`": training.epochs > 1,
            "`training.batch_size`": config.steps.batch_size != DEFAULT_BATCH_SIZE,
            "`training.corrections`": training.corrections != "exact",
            "`training.momentum`": training.momentum,
            "`training.weight_decay`": training.weight_decay,
            "`training.proximal`": training.proximal,
        }.items():
            if is_set:
                yield f"own code would ignore {key}", "apply it in the code, and pass its value with `params`"
        if config.kind == OWN_CODE and config.criterion.class_name:
            yield f"`best_by={config.best_by}` needs counts by class, and own code reports means", "omit the class"

    def conflicts_elsewhere(self, config: RunConfig) -> Iterator[Conflict]:
        if config.params:
            yield "`params` passes values to own code, and the run has none", "add `sources.code`"

    def needs_task_type(self, config: RunConfig) -> bool:
        return config.kind != OWN_CODE

    def conflict_with_layers(self, config: RunConfig) -> Conflict | None:
        return _hidden_training(config) if config.kind == OWN_CODE else None

    def conflict_with_steps(self, config: RunConfig, strategy: AnyStrategy) -> Conflict | None:
        return None if strategy.ACCEPTS_ESTIMATED_STEPS else _hidden_training(config)


def _hidden_training(config: RunConfig) -> Conflict:
    return f"`strategy={config.strategy}` has to know how users train, and own code hides it", "use another one"
