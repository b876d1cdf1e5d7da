"""The settings that ``fedbus run show`` names only if a run has them."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from fedbus.agents.core.schemas.setting_list import all_settings
from fedbus.cli.runs.run_show import further_settings
from tests.support.resolving import resolve_settings


@pytest.mark.parametrize(
    ("settings", "rows"),
    [
        ({}, {}),
        ({"seed": 3, "rounds": 4, "training": {"encoding": "int8", "epochs": 2}}, {}),
        ({"attack": "sign-flip,users=0.3,strength=10"}, {"attack": "sign-flip by 30% of the users, strength 10"}),
        ({"attack": "backdoor"}, {"attack": "backdoor by 20% of the users, target 0"}),
        ({"training": {"ditto": 1}, "held_back": 0.2}, {"train on": "all", "ditto": "1", "held back": "0.2"}),
        ({"max_update_norm": 2, "norm_action": "clip"}, {"max update norm": "2", "norm action": "clip"}),
        ({"training": {"train_on": "all"}}, {"train on": "all"}),
        ({"training": {"personal": ["head.", "norm."]}}, {"train on": "all", "personal": "head., norm."}),
        ({"training": {"stragglers": {"fraction": 0.5}}}, {"stragglers": "0.5"}),
        ({"strategy": "fedavgm", "strategy_settings": {"momentum": 0.5}}, {"strategy settings": "momentum=0.5"}),
        ({"equal_weights": True, "quorum": {"grace_s": 7}}, {"equal weights": "yes", "grace": "7 s"}),
    ],
)
def test_settings_that_differ_from_their_defaults_have_a_row(settings: dict[str, Any], rows: dict[str, str]):
    assert further_settings(resolve_settings({"strategy": "fedavg", **settings}, Path()).config) == rows


def test_no_label_is_a_raw_key() -> None:
    assert not [setting.label for setting in all_settings().values() if set(setting.label) & set("._")]


def test_a_run_with_visitors_has_no_row_for_what_other_rows_say() -> None:
    config = resolve_settings({"strategy": "fedavg"}, Path()).config
    visitors = all_settings()["visitors"].value_type(places=2, has_held_out=True, period_s=5)
    assert further_settings(config.model_copy(update={"visitors": visitors})) == {"period": "5 s"}
