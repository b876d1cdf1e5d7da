"""Defaults that depend on the task type and the selection of examples, and settings that contradict each other."""

from __future__ import annotations

from typing import Any

import pytest

from fedbus.agents.core.learning.augment import default_augmentation
from fedbus.agents.core.learning.limits import LARGEST_VALUE
from fedbus.agents.core.rounds.intents import PlanRound
from fedbus.agents.core.rounds.settings import SettingsConflictError, check_settings
from fedbus.agents.core.rounds.task_specs import task_spec
from fedbus.agents.core.schemas.events import RoundStarted
from fedbus.agents.core.schemas.run_config import LabellingSpec, RunConfig, Steps, TrainingSpec
from fedbus.artifacts.task_type_names import DEFAULT_TASK_TYPE
from fedbus.requests.resolving import with_defaults
from tests.support.builders import BASE_REF, RUN, run_started


def new_config(kind: str = DEFAULT_TASK_TYPE, *, labelling: dict[str, Any] | None = None, **training: Any) -> RunConfig:
    return RunConfig(
        kind=kind,
        training=TrainingSpec(augmentation=default_augmentation(), **training),
        labelling=LabellingSpec.model_validate(labelling or {}),
    )


@pytest.mark.parametrize(
    ("config", "steps"),
    [
        (new_config(), Steps("mismatched", None, 6)),
        (new_config(augmentations=2, select="mismatched"), Steps("mismatched", None, 2)),
        (new_config(select="all"), Steps("all", 10, 0)),
        (new_config(select="all", batch_size=32), Steps("all", 32, 0)),
        (new_config("vectors"), Steps("all", 10, 0)),
        (new_config("text", select="mismatched", batch_size=1), Steps("mismatched", 1, 0)),
    ],
)
def test_the_steps_depend_on_task_type_and_selection_and_are_in_the_spec_of_each_round(
    config: RunConfig, steps: Steps
) -> None:
    check_settings(config)
    assert config.steps == with_defaults(config, sample=True).steps == steps
    assert RunConfig.model_validate_json(with_defaults(config, sample=True).model_dump_json()).steps == steps
    plan = PlanRound(
        started=RoundStarted(run=RUN, round=1),
        base_model=BASE_REF,
        users=("u0",),
        quorum=1,
        learning_rate=0.1,
        deadline_s=60,
        server_state=None,
        largest_value=LARGEST_VALUE,
    )
    assert task_spec(run_started(config), plan).steps == steps


@pytest.mark.parametrize("config", [new_config(), new_config(augmentations=3, labelling={"error_rate": 0.5})])
def test_a_run_on_mismatched_images_needs_no_defaults(config: RunConfig) -> None:
    assert with_defaults(config, sample=True) is config
    written = config.model_dump_json()
    assert "select" not in written
    assert "batch_size" not in written


@pytest.mark.parametrize(
    ("config", "sample", "rate"),
    [
        (new_config(), True, 0.05),
        (new_config(select="all"), True, 0.05),
        (new_config(), False, 0.0),
        (new_config("text"), False, 0.0),
        (new_config("vectors", labelling={"provider": "truth"}), False, 0.0),
        (new_config(labelling={"error_rate": 0.05}), False, 0.05),
    ],
)
def test_labelling_errors_are_simulated_for_the_sample_or_on_request(
    config: RunConfig, sample: bool, rate: float
) -> None:
    assert with_defaults(config, sample=sample).labelling.error_rate == rate


@pytest.mark.parametrize(
    "config",
    [
        new_config(batch_size=10),
        new_config("text", labelling={"provider": "openai"}),
        new_config("vectors", labelling={"provider": "recorded"}),
    ],
)
def test_contradicting_settings_are_rejected(config: RunConfig) -> None:
    with pytest.raises(SettingsConflictError):
        check_settings(config)


@pytest.mark.parametrize("config", [new_config("text", augmentations=6), new_config(select="all", augmentations=1)])
def test_augmentations_are_rejected_if_the_run_would_not_use_them(config: RunConfig) -> None:
    with pytest.raises(SettingsConflictError, match="copies"):
        with_defaults(config, sample=True)


@pytest.mark.parametrize(
    ("strategy", "settings", "fraction", "message"),
    [
        ("krum", {"hostile": 4}, 1.0, r"hostile=4.* 11 updates.* 10"),
        ("bulyan", {"hostile": 1}, 0.6, r"hostile=1.* 7 updates.* 6"),
        ("multi-krum", {}, 1.0, r"1000 updates.* 2000"),
    ],
)
def test_a_strategy_rejects_rounds_whose_updates_it_cannot_combine(
    strategy: str, settings: dict[str, int], fraction: float, message: str
) -> None:
    users = 10 if settings else 2_000
    changes = {"strategy": strategy, "strategy_settings": settings, "users": users, "fraction": fraction}
    with pytest.raises(SettingsConflictError, match=message):
        check_settings(new_config().model_copy(update=changes))
    check_settings(new_config().model_copy(update=changes | {"strategy_settings": {}, "users": 20}))
