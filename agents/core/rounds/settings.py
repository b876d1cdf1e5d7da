"""Check that the settings of a run fit each other.

``RunConfig`` validates each value alone. ``check_settings`` adds the rules between them in one pass, and asks the
run's kinds for theirs. The check of the criterion is completed once the data are known.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.encodings import parse_encoding
from fedbus.agents.core.learning.scores import MIN_EXAMPLES, halves_of
from fedbus.agents.core.learning.task_types import check_task_type, traits_of
from fedbus.agents.core.rounds.attacks.hostile_users import check_attack
from fedbus.agents.core.rounds.kinds import kind_conflicts, learning_of, population_of
from fedbus.agents.core.rounds.protected_settings import check_protection
from fedbus.agents.core.schemas.criterion import CRITERIA
from fedbus.agents.core.schemas.run_config import OWN_LABELLER, AsynchronousSpec, Conflict, RunConfig
from fedbus.agents.core.strategies.registry import AnyStrategy, built_in, create_strategy
from fedbus.agents.core.strategies.strategy import attributed_to_strategy, needs_work
from fedbus.artifacts.task_type_names import DEFAULT_TASK_TYPE
from fedbus.bus.errors import FedbusError
from fedbus.data.wording import number_of


class SettingsConflictError(FedbusError):
    """Two settings contradict each other; the message names them.

    Examples: a batch size for misclassified images, augmentation for data other than images, a vision model for data
    without images.
    """

    code = "settings_conflict"


def refuse(conflict: Conflict | None) -> None:
    """Raise SettingsConflictError if there is a conflict."""
    if conflict:
        reason, hint = conflict
        raise SettingsConflictError(reason, hint=hint)


def check_settings(config: RunConfig) -> AnyStrategy:
    """Check the settings of a new run, and return its strategy. Raise as ``check_workable`` does."""
    strategy = check_workable(config)
    refuse(next(_conflicts_of_new_runs(config, strategy), None))
    return strategy


def check_workable(config: RunConfig) -> AnyStrategy:
    """Check that the strategy, the task type and the encoding exist and fit the other settings. Return the strategy.

    This also applies to runs that earlier versions have started or recorded, so it must not become stricter for them.

    Raises:
        SettingsConflictError, ProtectionConflictError: for the first two settings that contradict each other.
        FedbusError: the task type, strategy or encoding does not exist, or the strategy cannot be created.
    """
    strategy = create_strategy(config.strategy, config.strategy_settings)
    refuse(next(kind_conflicts(config), None))
    if learning_of(config).needs_task_type(config):
        check_task_type(config.kind)
    check_protection(config, strategy)
    parse_encoding(config.training.encoding)
    refuse(next(_conflicts(config, strategy), None))
    if config.attack is not None:
        check_attack(config, config.attack)
    return strategy


def _conflicts(config: RunConfig, strategy: AnyStrategy) -> Iterator[Conflict]:
    """Yield the conflicts that a run of any kind can have."""
    if problem := strategy.problem_with(config.round_updates):
        yield f"strategy {config.strategy}: {problem}", "change `users`, `fraction` or the settings of the strategy"
    yield from _conflicts_with_task_type(config)
    yield from _client_method_conflicts(config)
    if config.strategy in built_in():
        yield from _unmet_needs(config, strategy)
    yield from _target_conflicts(config)
    if config.asynchronous is not None:
        yield from _asynchronous_conflicts(config, config.asynchronous)


def _conflicts_of_new_runs(config: RunConfig, strategy: AnyStrategy) -> Iterator[Conflict]:
    """Yield the conflicts with which earlier versions have started runs."""
    if config.strategy not in built_in():
        yield from _unmet_needs(config, strategy)
    for kind in (population_of(config), learning_of(config)):
        if (conflict := kind.conflict_with_steps(config, strategy)) and _needs_steps(config, strategy):
            yield conflict


def _needs_steps(config: RunConfig, strategy: AnyStrategy) -> bool:
    with attributed_to_strategy(config.strategy, "new_accumulator"):
        return needs_work(strategy.new_accumulator(1))


def _unmet_needs(config: RunConfig, strategy: AnyStrategy) -> Iterator[Conflict]:
    """Yield what the strategy declares that it needs and the run lacks, as far as that is known without the model."""
    if strategy.NEEDS_LAYERS and (conflict := learning_of(config).conflict_with_layers(config)):
        yield conflict
    with attributed_to_strategy(config.strategy, "conflict_with_training"):
        conflict = strategy.conflict_with_training(config.training)
    if conflict:
        yield conflict


def _conflicts_with_task_type(config: RunConfig) -> Iterator[Conflict]:
    # ``training`` holds what the operator asked for, and ``steps`` what clients will do. ``steps`` has no batch size if
    # each step trains on one image and its augmented copies.
    if config.training.batch_size is not None and config.steps.batch_size is None:
        yield (
            "with `training.train_on=misclassified`, the batch size is fixed: a batch is one image and its "
            "augmented copies",
            "train on all examples (`training.train_on=all`), or omit the batch size",
        )
    # The default task type is image classification. The labeller "truth" passes on the dataset's own labels.
    suits_own_labeller = config.labelling.provider == OWN_LABELLER and traits_of(config.kind).named_classes
    if config.kind != DEFAULT_TASK_TYPE and config.labelling.provider != "truth" and not suits_own_labeller:
        yield (
            f"the labeller {config.labelling.provider} needs images, and {config.kind} has none",
            "use the labels of the dataset (`labelling.provider=truth`)",
        )


def _target_conflicts(config: RunConfig) -> Iterator[Conflict]:
    """Yield a conflict if the run cannot have its criterion, or cannot reach the value at which it stops."""
    target = config.stop_at
    criterion = config.criterion
    learning = learning_of(config)
    # A criterion has a direction, as in "min:rmse", if it names a measure that no task type has.
    if criterion.direction and learning.needs_task_type(config) and not learning.has_own_scores:
        yield (
            f"`best_by={criterion}` names a mean of own code, and the run has no own code",
            f"use one of {', '.join(CRITERIA)}",
        )
    if target is not None and target > 1 and criterion.is_at_most_one:
        hint = "write a fraction, such as `stop_at=0.8`"
        if target <= 100:
            hint = f"for {target:g} %, write `stop_at={target / 100:g}`"
        if learning.has_own_scores:
            hint += f"; if the code returns percentages, add `best_by=max:{criterion.measure}`"
        yield f"no model reaches `stop_at={target:g}`, because {criterion.name} is at most 1", hint


def _client_method_conflicts(config: RunConfig) -> Iterator[Conflict]:
    """Yield the conflicts of methods that change the training on clients."""
    training = config.training
    with_user_state = (
        ("`strategy=scaffold`", config.has_control),
        ("`training.personal`", training.personal),
        ("`training.ditto`", training.ditto),
    )
    used = [option for option, value in with_user_state if value]
    if len(used) > 1:
        yield (
            f"{' and '.join(used)} exclude each other: a run can keep only one vector for each user",
            f"omit {used[-1]}",
        )
    if used and config.asynchronous is not None:
        yield (
            f"{used[0]} needs rounds that wait for their own tasks, and an asynchronous run has none",
            f"omit {used[0]}, or omit `asynchronous.buffer` and `asynchronous.period_s`",
        )
    stragglers = training.stragglers
    if stragglers is not None and not stragglers.drop and training.epochs == 1:
        yield (
            "stragglers train fewer epochs than other users, and the run has only one",
            "set more epochs (`training.epochs=5`), or leave stragglers out of the rounds (`training.stragglers.drop`)",
        )
    if stragglers is not None and stragglers.drop and stragglers.fraction == 1:
        yield (
            "all users are stragglers and left out of the rounds",
            "use a fraction below 1 (`training.stragglers.fraction=0.5`)",
        )


def _asynchronous_conflicts(config: RunConfig, spec: AsynchronousSpec) -> Iterator[Conflict]:
    if spec.buffer is None and spec.period_s is None:
        yield (
            "an asynchronous run needs to know when to make a new model",
            "set a number of updates (`asynchronous.buffer`), a time (`asynchronous.period_s`) or both",
        )
    if config.quorum.fraction < 1 or config.quorum.grace_s:
        yield (
            "the rounds of an asynchronous run have no quorum and no time for stragglers",
            "omit `quorum.fraction` and `quorum.grace_s`; `asynchronous.buffer` is the number of "
            "updates that closes a round",
        )
    busy = config.selected_users
    if spec.buffer is not None and spec.buffer > busy:
        yield (
            f"a buffer of {number_of(spec.buffer, 'updates')} never fills: {number_of(busy, 'users')} train at a time",
            "use a smaller `asynchronous.buffer`, more `users` or a larger `fraction`",
        )


def check_criterion(config: RunConfig, classes: Sequence[str], labels: NDArray[np.int64] | None) -> None:
    """Check that the held-out examples can measure the run's criterion, and decide when it stops.

    Args:
        classes: the names of the model's classes.
        labels: the class index of each held-out example, or None if these examples stay at sites or in browsers.

    Raises:
        SettingsConflictError: the model has no such measure or class, or there are too few examples for it.
    """
    criterion = config.criterion
    if problem := criterion.problem_with(classes, is_regression=traits_of(config.kind).regression):
        raise SettingsConflictError(f"`best_by={criterion}`: {problem}")
    if labels is None:
        return
    halves = halves_of(len(labels))
    more = "hold out more examples: fedbus data prepare SOURCE --held-out FRACTION"
    if halves is None and config.has_stop_rule:
        raise SettingsConflictError(
            f"stopping early needs {MIN_EXAMPLES} test examples, and there are {len(labels)}: their validation split "
            "decides, and their test split measures the result",
            hint=f"{more}; or omit `stop_after` and `stop_at`",
        )
    # The criterion must be measurable on both halves, and on the whole. The keys are words for the message.
    parts = {"": labels}
    if halves is not None:
        selection, report = halves
        parts |= {"the validation split of ": labels[selection], "the test split of ": labels[report]}
    for part, part_labels in parts.items():
        if criterion.class_name and classes.index(criterion.class_name) not in part_labels:
            problem = f"no example of {criterion.class_name!r}"
        elif criterion.base_measure.key == "auc" and part_labels.min() == part_labels.max():
            problem = "only one class"
        if problem:
            raise SettingsConflictError(
                f"`best_by={criterion}`: there is {problem} in {part}the test examples",
                hint=f"{more}; or use another criterion",
            )
