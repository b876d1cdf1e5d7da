"""Methods that exclude each other or do not fit the model are refused before a run starts."""

from __future__ import annotations

from typing import Any

import pytest

from fedbus.agents.core.learning.augment import default_augmentation
from fedbus.agents.core.rounds.model_requirements import check_methods, depends_on_model
from fedbus.agents.core.rounds.settings import SettingsConflictError, check_settings, check_workable
from fedbus.agents.core.schemas.run_config import AsynchronousSpec, RunConfig, TrainingSpec
from fedbus.agents.core.strategies.fednova import FedNova, NormalisedMean
from fedbus.agents.core.strategies.registry import register_strategy
from fedbus.agents.core.strategies.strategy import Step, Strategy
from fedbus.agents.core.strategies.whitened import Whitened
from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS
from fedbus.artifacts.manifest import load_manifest

MANIFEST = load_manifest(DEFAULT_ARTIFACTS, verify=False)


def new_config(training: dict[str, Any], **settings: Any) -> RunConfig:
    return RunConfig(training=TrainingSpec(augmentation=default_augmentation(), **training), **settings)


@pytest.mark.parametrize(
    ("training", "settings", "words"),
    [
        ({"personal": ("head",), "ditto": 0.1}, {}, r"`training.personal`.*`training.ditto`"),
        ({"ditto": 0.1}, {"asynchronous": AsynchronousSpec(buffer=2)}, r"`training.ditto`.*wait"),
        (
            {"proximal": 20, "learning_rate": 0.05},
            {"strategy": "fednova"},
            r"fednova`.*`training.proximal` below",
        ),
        ({"proximal": 1, "momentum": 0.5}, {"strategy": "fednova"}, "but not for both"),
        ({"stragglers": {"fraction": 0.5}}, {}, "the run has only one"),
        ({"stragglers": {"fraction": 1, "drop": True}}, {}, "all users are stragglers"),
    ],
)
def test_settings_that_contradict_each_other_are_refused(
    training: dict[str, Any], settings: dict[str, Any], words: str
) -> None:
    with pytest.raises(SettingsConflictError, match=words):
        check_settings(new_config(training, **settings))


@pytest.mark.parametrize("training", [{"momentum": 0.9}, {"weight_decay": 0.1}, {"proximal": 1}, {"ditto": 1}])
@pytest.mark.parametrize(
    ("optimizer", "words"), [({"kind": "adamw"}, "the optimizer adamw"), ({"proximal": 0.5}, "a proximal term")]
)
def test_methods_need_a_model_with_plain_sgd(training: dict[str, Any], optimizer: dict[str, Any], words: str) -> None:
    other = MANIFEST.model_copy(update={"optimizer": MANIFEST.optimizer.model_copy(update=optimizer)})
    check_methods(new_config(training), MANIFEST)
    check_methods(new_config({}), other)
    check_methods(new_config({"personal": ("classifier.",)}), other)
    with pytest.raises(SettingsConflictError, match=words):
        check_methods(new_config({}, strategy="fednova"), other)
    with pytest.raises(SettingsConflictError, match=words) as refused:
        check_methods(new_config(training), other)
    assert "--optimizer sgd" in refused.value.hint


@pytest.mark.parametrize(
    ("names", "words"), [(("classifier.", "hat"), "begins with 'hat'"), (("vit", "classifier"), "all are personal")]
)
def test_personal_parameters_are_some_of_the_trained_ones(names: tuple[str, ...], words: str) -> None:
    check_methods(new_config({"personal": ("classifier.",)}), MANIFEST)
    with pytest.raises(SettingsConflictError, match=words) as refused:
        check_methods(new_config({"personal": names}), MANIFEST)
    assert "classifier.weight, classifier.bias and others" in refused.value.hint


class StepWeighted(Strategy[NormalisedMean]):
    """Uses the users' steps under another name than FedNova, and is no subclass of it."""

    def new_accumulator(self, parameters: int) -> NormalisedMean:
        return NormalisedMean(parameters)

    def step(self, mean: NormalisedMean, step: Step, /) -> None:
        mean.write(step.model)
        step.model[:] += step.parent


@pytest.mark.parametrize(
    ("users", "words"),
    [
        (
            {"visitors": {"places": 3}, "users": 3, "labelling": {"error_rate": 0}},
            r"visitor.*steps",
        ),
        ({"code_digest": "0" * 64}, "own code hides it"),
    ],
)
def test_visitors_and_own_code_refuse_each_strategy_that_trusts_reported_steps(users: dict, words: str) -> None:
    check_settings(new_config({"select": "all", "augmentations": 0}, strategy="median", **users))
    for strategy in ("fednova", register_strategy(StepWeighted)):
        check_settings(new_config({"select": "all", "augmentations": 0}, strategy=strategy))
        config = new_config({"select": "all", "augmentations": 0}, strategy=strategy, **users)
        with pytest.raises(SettingsConflictError, match=words):
            check_settings(config)
        # A run that an earlier version has started goes on, and replays.
        check_workable(config)


class OwnNova(FedNova):
    """Has the needs of FedNova under another name."""


class OwnWhitened(Whitened):
    """Has the needs of whitened averaging under another name."""


@pytest.mark.parametrize(
    ("strategy", "training", "settings", "words"),
    [
        (OwnNova, {"proximal": 1, "momentum": 0.5}, {}, "but not for both"),
        (OwnWhitened, {}, {"kind": "code", "code_digest": "0" * 64}, "own code hides it"),
    ],
)
def test_the_needs_of_an_own_strategy_refuse_only_new_runs(
    strategy: type[Strategy], training: dict, settings: dict, words: str
) -> None:
    config = new_config(training, strategy=register_strategy(strategy), **settings)
    check_workable(config)
    with pytest.raises(SettingsConflictError, match=words):
        check_settings(config)
    with pytest.raises(SettingsConflictError, match=words):
        check_workable(new_config(training, strategy=strategy.NAME, **settings))


@pytest.mark.parametrize(("strategy", "words"), [(OwnNova, "plain SGD"), (OwnWhitened, "only a linear head")])
def test_an_own_strategy_refuses_a_model_that_lacks_what_it_needs(strategy: type[Strategy], words: str) -> None:
    with_adamw = MANIFEST.model_copy(update={"optimizer": MANIFEST.optimizer.model_copy(update={"kind": "adamw"})})
    config = new_config({}, strategy=register_strategy(strategy))
    assert depends_on_model(config)
    with pytest.raises(SettingsConflictError, match=words):
        check_methods(config, with_adamw)


def test_own_code_takes_a_strategy_that_accepts_estimated_steps() -> None:
    check_settings(new_config({"select": "all", "augmentations": 0}, strategy="scaffold", code_digest="0" * 64))
