"""A run that is modelled on another keeps all its settings, except those that depend on a changed one."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from fedbus.agents.core.schemas.draft import Draft
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.requests.inheritance import merge_settings, without_derived
from fedbus.requests.resolving import resolve_and_check
from fedbus.requests.sources import RunSources

Tables = dict[str, Any]


def config_of(earlier: RunConfig | None = None, folder: Path = Path(), **settings: Any) -> RunConfig:
    return resolve_and_check(Draft(settings), folder, earlier=earlier).config


def flat(tables: Tables, prefix: str = "") -> Tables:
    """Return the settings that have a value, by their dotted names."""
    settings = {}
    for name, value in tables.items():
        if isinstance(value, dict):
            settings |= flat(value, f"{prefix}{name}.")
        elif value is not None:
            settings[prefix + name] = value
    return settings


@pytest.fixture(scope="module")
def earlier() -> RunConfig:
    config = config_of(
        rounds=7,
        strategy="fedavgm",
        strategy_settings={"server_momentum": 0.7},
        training={"select": "all", "batch_size": 5, "epochs": 3},
        labelling={"error_rate": 0.3},
    )
    return config.model_copy(update={"labelling": config.labelling.model_copy(update={"provider": "model"})})


@pytest.mark.parametrize(
    ("changes", "forgotten"),
    [
        ({}, ()),
        ({"users": 9, "training": {"learning_rate": 0.25}}, ()),
        ({"training": {"epochs": None}}, ("training.epochs",)),
        ({"training": {"select": "all"}}, ()),
        ({"training": {"select": "misclassified"}}, ("training.batch_size", "training.augmentations")),
        ({"strategy": "fedavgm"}, ()),
        ({"strategy": "fedavg"}, ("strategy_settings.",)),
        ({"rounds": 50}, ("training.learning_rate_decay",)),
        ({"sources": {"data": "mine"}}, ("labelling.error_rate",)),
        ({"labelling": {"provider": "model"}}, ()),
        ({"labelling": {"provider": "openai"}}, ("labelling.model",)),
    ],
)
def test_a_change_resets_only_what_depends_on_it(
    earlier: RunConfig, changes: Tables, forgotten: tuple[str, ...]
) -> None:
    before = flat(earlier.model_dump(mode="json"))
    kept = {name: value for name, value in before.items() if not name.startswith(forgotten)}
    assert len(before) - len(kept) >= len(forgotten)
    assert flat(merge_settings(earlier, Draft(changes)).as_tables()) == kept | flat(changes)


def test_none_stands_for_the_default_and_an_api_model_outlasts_the_same_labeller() -> None:
    labelling = {"provider": "openai"}
    earlier = config_of(rounds=7, training={"epochs": 3}, labelling=labelling | {"model": "llava"})
    later = config_of(earlier, rounds=None, training={"epochs": None}, labelling=labelling)
    assert later.model_dump() == config_of(labelling=labelling | {"model": "llava"}).model_dump()


@pytest.mark.parametrize("is_chosen", [False, True])
def test_only_values_that_nobody_has_chosen_count_as_derived(is_chosen: bool) -> None:
    chosen = {"outlier_factor": 7.5, "training": {"learning_rate_decay": 0.6}}
    config = config_of(**chosen if is_chosen else {}).model_copy(update={"earlier_norm": 2.0})
    dump = config.model_dump(mode="json")
    derived = flat(dump).keys() - flat(without_derived(config, dump)).keys()
    assert derived == ({"earlier_norm"} if is_chosen else {"earlier_norm", *flat(chosen)})


@pytest.mark.parametrize(
    ("settings", "has_noise"),
    [
        ({}, True),
        ({"labelling": {"provider": "truth"}}, True),
        ({"labelling": {"provider": "openai"}}, False),
        ({"sources": {"data": "mine"}}, False),
        ({"sources": {"data": "mine"}, "labelling": {"error_rate": 0.3}}, True),
    ],
)
def test_labels_are_falsified_by_default_only_in_the_bundled_sample(settings: Tables, has_noise: bool) -> None:
    assert bool(config_of(**settings).labelling.error_rate) is has_noise


def test_relative_paths_start_at_the_folder_of_the_settings(tmp_path: Path) -> None:
    sources = {"data": "mine", "held_out": "test", "partition": "by-user"}
    run = resolve_and_check(Draft({"sources": sources}), tmp_path)
    assert run.files == RunSources(run.files.artifacts, tmp_path / "mine", tmp_path / "test", "by-user")
    (tmp_path / "net").mkdir()
    for provider, name, model in [
        ("model", "net", tmp_path / "net"),
        ("model", "a/b", "a/b"),
        ("openai", "net", "net"),
    ]:
        config = config_of(folder=tmp_path, labelling={"provider": provider, "model": name})
        assert config.labelling.model == str(model)
