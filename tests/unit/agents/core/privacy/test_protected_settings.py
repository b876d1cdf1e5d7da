"""Which settings switch protection on, and which ones it refuses."""

import pytest
from pydantic import ValidationError

from fedbus.agents.core.rounds.protected_settings import ProtectionConflictError
from fedbus.agents.core.rounds.settings import check_settings
from fedbus.agents.core.schemas.protection import ProtectionSpec
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.schemas.setting_tables import nested, tables_merged
from fedbus.agents.core.strategies.registry import built_in
from tests.support.builders import config

MEANS = {"fedavg", "anchored", "fedavgm", "fedadagrad", "fedadam", "fedyogi"}


def config_with(settings):
    return RunConfig.model_validate(tables_merged(config(users=100, rounds=10).model_dump(), nested(settings)))


@pytest.mark.parametrize("given", [True, {}, {"enabled": True}, {"epsilon": 8}, ProtectionSpec(epsilon=8)])
def test_any_setting_of_the_table_switches_protection_on(given):
    protected = config_with({"protection": given})
    assert (protected.protection.enabled, protected.encoding, protected.clip_norm) == (True, "masked", 0.3)
    assert RunConfig.model_validate_json(protected.model_dump_json()) == protected


def test_protection_that_is_off_leaves_no_trace_and_takes_no_budget():
    assert config_with({"protection.enabled": False}).model_dump_json() == config_with({}).model_dump_json()
    assert config_with({"protection": ProtectionSpec(enabled=False)}).protection is None
    with pytest.raises(ValidationError, match=r"switched off.*epsilon"):
        config_with({"protection": {"enabled": False, "epsilon": 8}})


@pytest.mark.parametrize("strategy", [name for name in built_in() if name != "class-sums"])
def test_only_strategies_of_the_mean_are_allowed(strategy):
    protected = config_with({"protection": True, "strategy": strategy})
    if strategy in MEANS:
        check_settings(protected)
    else:
        with pytest.raises(ProtectionConflictError, match=f"`strategy={strategy}` .*(single updates|each user)"):
            check_settings(protected)


@pytest.mark.parametrize(
    ("settings", "reason"),
    [
        ({"training.personal": ["head"]}, "`training.personal` keeps each user's personal model"),
        ({"training.ditto": 1}, "`training.ditto` keeps each user's personal model"),
        ({"clip_to_median": 1.5}, "nobody sees it"),
        ({"training.encoding": "int8"}, "a mask hides every bit"),
        ({"attack": "sign-flip"}, "replaces single updates"),
        ({"asynchronous.buffer": 20}, "cannot scale down"),
        ({"asynchronous": {"buffer": 9, "staleness_exponent": 0}}, "a round has 9 updates"),
        ({"fraction": 0.09}, "a round has 9 updates"),
        ({"training.stragglers": {"fraction": 0.95, "drop": True}}, "a round has 5 updates"),
        ({"training.stragglers": {"fraction": 0.906, "drop": True}}, "a round has 9 updates"),
        ({"protection": {"epsilon": 1, "noise": 0.5}}, "one round spends more"),
        ({"protection": {"epsilon": 1, "noise": 0}}, "one round spends more"),
        ({"protection.epsilon": 0.01, "rounds": 10_000}, "needs a noise above"),
        ({"max_update_norm": 0.0009}, "`max_update_norm`"),
        ({"max_update_norm": 65_537}, "`max_update_norm`"),
        ({"max_update_norm": 2_000, "users": 100_000}, "`max_update_norm`"),
    ],
)
def test_what_cannot_work_is_refused_with_its_reason(settings, reason):
    with pytest.raises(ProtectionConflictError) as refused:
        check_settings(config_with(tables_merged({"protection": {}}, nested(settings))))
    assert reason in f"{refused.value.message} {refused.value.hint}"
