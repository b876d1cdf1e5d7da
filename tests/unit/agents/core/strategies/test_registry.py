"""Strategies are found by name, or by module and class. Unknown names and settings are rejected."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

import fedbus
import fedbus.agents.core.strategies as package
from fedbus.agents.core.strategies.median import Median
from fedbus.agents.core.strategies.registry import (
    StrategyNotAllowedError,
    StrategySettingsError,
    UnknownStrategyError,
    built_in,
    create_strategy,
    register_strategy,
)

SOURCE = '''
"""A strategy that never changes the model."""
from pydantic import Field
from fedbus.strategies import RunningMean, Strategy


class Standstill(Strategy[RunningMean]):
    NAME = {name!r}
    patience: int = Field(default=1, ge=0)

    def new_accumulator(self, parameters):
        return RunningMean(parameters)

    def step(self, mean, step):
        step.model[:] = step.parent


class WithoutStep(Strategy[RunningMean]):
    def new_accumulator(self, parameters):
        return RunningMean(parameters)


class WithoutAccumulator(Strategy[RunningMean]):
    def step(self, mean, step):
        step.model[:] = step.parent
'''


@pytest.fixture
def cleared_cache() -> Iterator[None]:
    built_in.cache_clear()
    yield
    built_in.cache_clear()


def test_a_new_run_uses_the_edited_file_of_a_strategy(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    file = tmp_path / "edited_strategy.py"
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setenv("FEDBUS_STRATEGIES", "edited_strategy")
    file.write_text(SOURCE.format(name=""))
    before = create_strategy("edited_strategy:Standstill", {})
    assert type(create_strategy("edited_strategy:Standstill", {})) is type(before)
    # The file has the same size and, in seconds, the same modification time.
    file.write_text(SOURCE.format(name="").replace("default=1", "default=2"))
    assert create_strategy("edited_strategy:Standstill", {}).model_dump() == {"patience": 2}
    assert before.model_dump() == {"patience": 1}
    file.write_text("no Python")
    with pytest.raises(UnknownStrategyError, match="SyntaxError"):
        create_strategy("edited_strategy:Standstill", {})


def test_every_strategy_of_the_package_is_found_by_its_own_name() -> None:
    paths = [*Path(package.__path__[0]).glob("*.py"), *Path(fedbus.__path__[0]).glob("*/strategies.py")]
    files = [file.read_text() for file in paths]
    assert len(built_in()) == sum(text.count("\n    NAME = ") for text in files)
    assert {"fedavg", "median", "fedadam"} <= set(built_in())


@pytest.mark.parametrize("prefix", ["", "fedbus."])
@pytest.mark.parametrize(
    ("stored", "name"),
    [
        ("anchored:Anchored", "anchored"),
        ("bulyan:Bulyan", "bulyan"),
        ("class_sums:FromClassSums", "class-sums"),
        ("fedadagrad:FedAdagrad", "fedadagrad"),
        ("fedadam:FedAdam", "fedadam"),
        ("fedavg:FedAvg", "fedavg"),
        ("fedavgm:FedAvgM", "fedavgm"),
        ("fedyogi:FedYogi", "fedyogi"),
        ("multi_krum:MultiKrum", "multi-krum"),
        ("trimmed_mean:TrimmedMean", "trimmed-mean"),
    ],
)
def test_a_stored_run_may_name_the_earlier_module_of_a_class(prefix: str, stored: str, name: str) -> None:
    assert type(create_strategy(f"{prefix}agents.core.strategies.{stored}", {})) is built_in()[name]


def test_a_strategy_is_added_with_one_file(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, cleared_cache: None
) -> None:
    (tmp_path / "added_standstill.py").write_text(SOURCE.format(name="standstill"))
    monkeypatch.setattr(package, "__path__", [*package.__path__, str(tmp_path)])
    assert create_strategy("standstill", {"patience": 3}).model_dump() == {"patience": 3}


@pytest.fixture
def user_module(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> str:
    (tmp_path / "user_standstill.py").write_text(SOURCE.format(name=""))
    (tmp_path / "user_broken.py").write_text("raise RuntimeError('no')")
    monkeypatch.syspath_prepend(tmp_path)
    user_defined = "user_broken,user_standstill,user_raising:Standstill"
    allowed = f"os:system,pathlib, no_such_module:Class,{user_defined},fedbus.agents.core.strategies.strategy"
    monkeypatch.setenv("FEDBUS_STRATEGIES", allowed)
    return "user_standstill"


@pytest.mark.parametrize("allowed", ["", ",", "standstill", "user_standstill:Other", "other:Standstill"])
def test_a_class_that_is_not_allowed_is_not_imported(
    user_module: str, monkeypatch: pytest.MonkeyPatch, allowed: str
) -> None:
    monkeypatch.setenv("FEDBUS_STRATEGIES", allowed)
    sys.modules.pop(user_module, None)
    with pytest.raises(StrategyNotAllowedError, match="may not be imported") as rejected:
        create_strategy(f"{user_module}:Standstill", {})
    assert f"FEDBUS_STRATEGIES={user_module}:Standstill" in rejected.value.hint
    assert user_module not in sys.modules


def test_a_class_that_the_program_has_needs_no_permission(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("FEDBUS_STRATEGIES", raising=False)
    for patience in (1, 2):
        # A cell of a notebook that runs again defines another class of the same name.
        namespace: dict[str, Any] = {"__name__": "cell"}
        exec(SOURCE.format(name="").replace("default=1", f"default={patience}"), namespace)
        assert register_strategy(namespace["Standstill"]) == "cell:Standstill"
        assert create_strategy("cell:Standstill", {}).model_dump() == {"patience": patience}
    with pytest.raises(StrategyNotAllowedError):
        create_strategy("cell:WithoutStep", {})
    with pytest.raises(UnknownStrategyError, match=r"cell:WithoutStep.*not a strategy"):
        register_strategy(namespace["WithoutStep"])


def test_a_misspelt_class_is_rejected_with_the_strategies_of_its_module(user_module: str) -> None:
    with pytest.raises(UnknownStrategyError, match="has no class StandStill") as rejected:
        create_strategy(f"{user_module}:StandStill", {})
    assert rejected.value.hint == "its strategies: Standstill"


def test_an_exception_of_the_constructor_becomes_a_typed_error(user_module: str, tmp_path: Path) -> None:
    raising = "    def __init__(self, **settings):\n        1 / 0\n\n    patience: int"
    text = SOURCE.format(name="").replace("    patience: int", raising)
    (tmp_path / "user_raising.py").write_text(text)
    with pytest.raises(StrategySettingsError, match="ZeroDivisionError"):
        create_strategy("user_raising:Standstill", {})


@pytest.mark.parametrize(
    ("name", "message"),
    [
        ("fedprox", "no strategy 'fedprox'"),
        ("", "no strategy"),
        ("FedAvg", "no strategy"),
        ("os;system:x", "no strategy"),
        ("os:system", "is not a strategy"),
        ("pathlib:Path", "is not a strategy"),
        ("no_such_module:Class", "cannot be imported"),
        ("pathlib:NoSuchClass", "has no class NoSuchClass"),
        ("user_broken:Class", "RuntimeError: no"),
        ("user_standstill:WithoutStep", "is not a strategy"),
        ("user_standstill:WithoutAccumulator", "is not a strategy"),
        ("fedbus.agents.core.strategies.strategy:Strategy", "is not a strategy"),
    ],
)
def test_an_unknown_name_is_rejected(user_module: str, name: str, message: str) -> None:
    with pytest.raises(UnknownStrategyError, match=message) as rejected:
        create_strategy(name, {})
    assert rejected.value.hint


@pytest.mark.parametrize(
    ("name", "settings"),
    [
        ("fedavg", {"server_learning_rate": 0.1}),
        ("fedadam", {"learning_rate": 0.1}),
        ("fedadam", {"tau": 0}),
        ("fedadam", {"beta1": float("nan")}),
        ("fedadam", {"beta1": "much"}),
        ("median", {"NAME": "mean"}),
    ],
)
def test_an_unknown_or_invalid_setting_is_rejected(name: str, settings: dict[str, object]) -> None:
    with pytest.raises(StrategySettingsError, match=f"strategy {name}: ") as rejected:
        create_strategy(name, settings)
    assert "its settings: " in rejected.value.hint


def test_strategies_with_the_same_settings_are_equal() -> None:
    assert create_strategy("fedadam", {"tau": 0.5}) == create_strategy("fedadam", {"tau": 0.5})
    assert isinstance(create_strategy("median", {}), Median)
