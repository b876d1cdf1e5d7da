"""The file that ``fedbus run show --toml`` prints starts a run with the same settings."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from fedbus.data.toml_text import parse_toml
from fedbus.requests.parsing import RunFileError
from fedbus.requests.run_toml import settings_toml
from tests.support.resolving import resolve_choices

CODE = {"sites": ["bern", "lyon"], "users": 2, "code_digest": "0" * 64, "training": {"train_on": "all"}}


@pytest.mark.parametrize(
    "settings",
    [
        {"rounds": 7, "users": 9, "seed": 3, "examples_per_user": 4, "quorum": {"fraction": 0.75}},
        {"strategy": "fedavgm", "strategy_settings": {"server_momentum": 0.7}, "labelling": {"error_rate": 0.0}},
        {"training": {"train_on": "all", "batch_size": 5, "learning_rate": 1e-7, "learning_rate_decay": 0.6}},
        {"users": 30, "masked": True},
        {"users": 30, "protection": {"noise": 0.5}},
    ],
)
def test_settings_come_back_from_their_file(settings: dict[str, Any]) -> None:
    config = resolve_choices(settings).config
    assert resolve_choices(parse_toml(settings_toml(config))).config.model_dump() == config.model_dump()


def test_any_text_comes_back_from_a_file_in_ascii() -> None:
    params = {"a.b": 'say "hi"\\\n\x7f\x1b\x9b\u202e', "größe": "Zoë", "🐈": "a 🐕"}
    text = settings_toml(resolve_choices(CODE | {"params": params}).config)
    assert text.isascii()
    assert parse_toml(text)["params"] == params


def test_the_file_names_other_data_and_their_partition(tmp_path: Path) -> None:
    run = resolve_choices({"sources": {"data": "mine", "partition": "by-user"}}, tmp_path)
    assert resolve_choices(parse_toml(settings_toml(run.config, run.files))).files == run.files


@pytest.mark.parametrize(
    ("settings", "named"),
    [
        ({"epochs": 3}, "training.epochs"),
        ({"epohcs": 3}, "training.epochs"),
        ({"training": {"rounds": 3}}, "rounds outside of"),
        ({"training": {"epoch": 3}}, "epochs?"),
        ({"data": "mine"}, "sources.data"),
        ({"sources": {"dat": "mine"}}, "data?"),
        (CODE | {"momentum": 0.9}, "params.momentum"),
        ({"masked": "no"}, "masked"),
        ({"masked": True, "protection": {"noise": 0.5}}, "masked"),
        ({"masked": True, "protection": {"epsilon": 3}}, "masked"),
    ],
)
def test_a_setting_that_would_have_no_effect_is_refused(settings: dict[str, Any], named: str) -> None:
    with pytest.raises(RunFileError) as refusal:
        resolve_choices(settings)
    assert named in refusal.value.with_hint


def test_masks_keep_the_chosen_limits_and_can_be_switched_off() -> None:
    chosen = {"users": 30, "max_update_norm": 2.5, "protection": {"min_users": 7}}
    config = resolve_choices(chosen | {"masked": True}).config
    assert (config.max_update_norm, config.protection.min_users, config.protection.noise) == (2.5, 7, 0)
    assert resolve_choices({"masked": False}).config.protection is None
