"""The settings that ``fedbus run show`` names only if a run has them."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from fedbus.agents.runtime.run_control.run_file import resolve_settings
from fedbus.agents.tools.cli.run_show import further_settings


@pytest.mark.parametrize(
    ("settings", "rows"),
    [
        ({}, {}),
        ({"seed": 3, "rounds": 4, "training": {"encoding": "int8", "epochs": 2}}, {}),
        ({"attack": "sign-flip,users=0.3,strength=10"}, {"attack": "sign-flip by 30% of the users, strength 10"}),
        ({"attack": "backdoor"}, {"attack": "backdoor by 20% of the users, target 0"}),
        ({"training": {"ditto": 1}, "held_back": 0.2}, {"training.ditto": "1", "held_back": "0.2"}),
        ({"max_update_norm": 2, "norm_action": "clip"}, {"max_update_norm": "2", "norm_action": "clip"}),
        ({"training": {"train_on": "all"}}, {"training.train_on": "all"}),
        ({"training": {"personal": ["head.", "norm."]}}, {"training.personal": "head., norm."}),
        ({"training": {"stragglers": {"fraction": 0.5}}}, {"training.stragglers.fraction": "0.5"}),
        ({"strategy": "fedavgm", "strategy_settings": {"momentum": 0.5}}, {"strategy_settings.momentum": "0.5"}),
    ],
)
def test_settings_that_differ_from_their_defaults_have_a_row(settings: dict[str, Any], rows: dict[str, str]):
    assert further_settings(resolve_settings({"strategy": "fedavg", **settings}, Path()).config) == rows
