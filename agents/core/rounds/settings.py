"""Check that the settings of a run fit each other.

``RunConfig`` validates each value alone. ``check_settings`` adds the rules between them, including those that the
modules beside this one have for each kind of run. The check of the criterion is completed once the data are known.
"""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.encodings import parse_encoding
from fedbus.agents.core.learning.scores import MIN_EXAMPLES, halves_of
from fedbus.agents.core.learning.task_types import check_task_type, traits_of
from fedbus.agents.core.rounds.attacks.hostile_users import check_attack
from fedbus.agents.core.rounds.protected_settings import check_protection
from fedbus.agents.core.rounds.site_settings import site_conflicts
from fedbus.agents.core.schemas.criterion import CRITERIA
from fedbus.agents.core.schemas.run_config import OWN_LABELLER, AsynchronousSpec, Conflict, RunConfig
from fedbus.agents.core.strategies.registry import AnyStrategy, built_in, create_strategy
from fedbus.agents.core.strategies.strategy import attributed_to_strategy, needs_work
from fedbus.artifacts.task_type_names import DEFAULT_TASK_TYPE, OWN_CODE, SURVIVAL
from fedbus.bus.errors import FedbusError
from fedbus.class_sums.settings import class_sum_conflicts
from fedbus.data.wording import number_of
from fedbus.statistics.fit_settings import fit_conflicts
from fedbus.visitors.settings import visitor_conflicts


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


def check_settings(config: RunConfig) -> None:
    """Check the settings of a new run. Raise as ``check_workable`` does."""
    check_workable(config)
    strategy = create_strategy(config.strategy, config.strategy_settings)
    _check_needs(config, strategy)
    _check_reported_steps(config, strategy)


def _check_needs(config: RunConfig, strategy: AnyStrategy) -> None:
    """Check what the strategy declares that it needs, as far as that is possible without the model."""
    if strategy.NEEDS_LAYERS and config.kind == OWN_CODE:
        refuse(_hidden_by_own_code(config))
    with attributed_to_strategy(config.strategy, "conflict_with_training"):
        refuse(strategy.conflict_with_training(config.training))


def _check_reported_steps(config: RunConfig, strategy: AnyStrategy) -> None:
    """Refuse a strategy that uses each user's number of steps, if fedbus cannot know that number."""
    if not (config.population.takes_places or config.learning.has_own_training):
        return
    with attributed_to_strategy(config.strategy, "new_accumulator"):
        if not needs_work(strategy.new_accumulator(1)):
            return
    if config.population.takes_places:
        option = f"`strategy={config.strategy}`"
        reason = f"a run with visitors cannot have {option}: a visitor could report any number of steps"
        raise SettingsConflictError(reason, hint="use another one")
    if not strategy.ACCEPTS_ESTIMATED_STEPS:
        refuse(_hidden_by_own_code(config))


def _hidden_by_own_code(config: RunConfig) -> Conflict:
    return f"`strategy={config.strategy}` has to know how users train, and own code hides it", "use another one"


def check_workable(config: RunConfig) -> None:
    """Check that the task type, the strategy with its settings and the encoding exist, and that they fit together.

    This also applies to runs that earlier versions have started or recorded, so it must not become stricter for them.

    Raises:
        SettingsConflictError, ProtectionConflictError: two settings contradict each other.
        FedbusError: the task type, strategy or encoding does not exist, or the strategy cannot be created.
    """
    # Own code and survival regressions compute their own scores, so ``check_task_type`` would find no class for them.
    is_scored_by_code = config.kind == OWN_CODE and config.code_digest
    is_scored_by_fit = config.kind == SURVIVAL and config.fit
    if config.learning.has_scores and not (is_scored_by_code or is_scored_by_fit):
        check_task_type(config.kind)
    # Only the first conflict is reported.
    for conflicts in (fit_conflicts, class_sum_conflicts, visitor_conflicts, site_conflicts):
        refuse(next(conflicts(config), None))
    check_protection(config)
    strategy = create_strategy(config.strategy, config.strategy_settings)
    if problem := strategy.problem_with(config.round_updates):
        raise SettingsConflictError(
            f"strategy {config.strategy}: {problem}", hint="change `users`, `fraction` or the settings of the strategy"
        )
    parse_encoding(config.training.encoding)
    # ``training`` holds what the operator asked for, and ``steps`` what clients will do. ``steps`` has no batch size if
    # each step trains on one image and its augmented copies.
    if config.training.batch_size is not None and config.steps.batch_size is None:
        raise SettingsConflictError(
            "with `training.train_on=misclassified`, the batch size is fixed: a batch is one image and its "
            "augmented copies",
            hint="train on all examples (`training.train_on=all`), or omit the batch size",
        )
    # The default task type is image classification. The labeller "truth" passes on the dataset's own labels.
    suits_own_labeller = config.labelling.provider == OWN_LABELLER and traits_of(config.kind).named_classes
    if config.kind != DEFAULT_TASK_TYPE and config.labelling.provider != "truth" and not suits_own_labeller:
        raise SettingsConflictError(
            f"the labeller {config.labelling.provider} needs images, and {config.kind} has none",
            hint="use the labels of the dataset (`labelling.provider=truth`)",
        )
    _check_client_methods(config)
    # Earlier versions have started runs without asking a user's class what it needs.
    if config.strategy in built_in():
        _check_needs(config, strategy)
    _check_target(config)
    if config.asynchronous is not None:
        _check_asynchronous(config, config.asynchronous)
    if config.attack is not None:
        check_attack(config, config.attack)


def _check_target(config: RunConfig) -> None:
    """Check that the run can have its criterion, and can reach the value at which it stops."""
    target = config.stop_at
    criterion = config.criterion
    # A criterion has a direction, as in "min:rmse", if it names a measure that is not built in.
    if criterion.direction and not (config.learning.has_own_scores or config.kind == SURVIVAL):
        raise SettingsConflictError(
            f"`best_by={criterion}` names a mean of own code, and the run has no own code",
            hint=f"use one of {', '.join(CRITERIA)}",
        )
    if target is not None and target > 1 and criterion.is_at_most_one:
        hint = "write a fraction, such as `stop_at=0.8`"
        if target <= 100:
            hint = f"for {target:g} %, write `stop_at={target / 100:g}`"
        if config.learning.has_own_scores:
            hint += f"; if the code returns percentages, add `best_by=max:{criterion.measure}`"
        raise SettingsConflictError(
            f"no model reaches `stop_at={target:g}`, because {criterion.name} is at most 1", hint=hint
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
            f"stopping early needs {MIN_EXAMPLES} held-out examples, and there are {len(labels)}: one half of them "
            "decides, and the other measures the result",
            hint=f"{more}; or omit `stop_after` and `stop_at`",
        )
    # The criterion must be measurable on both halves, and on the whole. The keys are words for the message.
    parts = {"": labels}
    if halves is not None:
        selection, report = halves
        parts |= {"the selection half of ": labels[selection], "the report half of ": labels[report]}
    for part, part_labels in parts.items():
        if criterion.class_name and classes.index(criterion.class_name) not in part_labels:
            problem = f"no example of {criterion.class_name!r}"
        elif criterion.base_measure.key == "auc" and part_labels.min() == part_labels.max():
            problem = "only one class"
        if problem:
            raise SettingsConflictError(
                f"`best_by={criterion}`: there is {problem} in {part}the held-out examples",
                hint=f"{more}; or use another criterion",
            )


def _check_client_methods(config: RunConfig) -> None:
    """Check the settings of methods that change the training on clients."""
    training = config.training
    with_user_state = (
        ("`strategy=scaffold`", config.has_control),
        ("`training.personal`", training.personal),
        ("`training.ditto`", training.ditto),
    )
    used = [option for option, value in with_user_state if value]
    if len(used) > 1:
        raise SettingsConflictError(
            f"{' and '.join(used)} exclude each other: a run can keep only one vector for each user",
            hint=f"omit {used[-1]}",
        )
    if used and config.asynchronous is not None:
        raise SettingsConflictError(
            f"{used[0]} needs rounds that wait for their own tasks, and an asynchronous run has none",
            hint=f"omit {used[0]}, or omit `asynchronous.buffer` and `asynchronous.period_s`",
        )
    stragglers = training.stragglers
    if stragglers is not None and not stragglers.drop and training.epochs == 1:
        raise SettingsConflictError(
            "stragglers train fewer epochs than other users, and the run has only one",
            hint="set more epochs (`training.epochs=5`), or leave stragglers out of the rounds "
            "(`training.stragglers.drop`)",
        )
    if stragglers is not None and stragglers.drop and stragglers.fraction == 1:
        raise SettingsConflictError(
            "all users are stragglers and left out of the rounds",
            hint="use a fraction below 1 (`training.stragglers.fraction=0.5`)",
        )


def _check_asynchronous(config: RunConfig, spec: AsynchronousSpec) -> None:
    if spec.buffer is None and spec.period_s is None:
        raise SettingsConflictError(
            "an asynchronous run needs to know when to make a new model",
            hint="set a number of updates (`asynchronous.buffer`), a time (`asynchronous.period_s`) or both",
        )
    if config.quorum.fraction < 1 or config.quorum.grace_s:
        raise SettingsConflictError(
            "the rounds of an asynchronous run have no quorum and no time for stragglers",
            hint="omit `quorum.fraction` and `quorum.grace_s`; `asynchronous.buffer` is the number of "
            "updates that closes a round",
        )
    busy = config.selected_users
    if spec.buffer is not None and spec.buffer > busy:
        raise SettingsConflictError(
            f"a buffer of {number_of(spec.buffer, 'updates')} never fills: {number_of(busy, 'users')} train at a time",
            hint="use a smaller `asynchronous.buffer`, more `users` or a larger `fraction`",
        )
