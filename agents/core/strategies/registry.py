"""Look up the strategy that a run names, and create it with the run's settings."""

from __future__ import annotations

import functools
import importlib
import inspect
import os
import re
import sys
from collections.abc import Mapping
from importlib.abc import SourceLoader
from importlib.util import module_from_spec
from types import ModuleType
from typing import Any, TypeGuard

from pydantic import ValidationError

from fedbus.agents.core.extensions import extension_modules, modules_in, named_classes
from fedbus.agents.core.strategies.strategy import Strategy
from fedbus.bus.errors import FedbusError
from fedbus.bus.schemas.problems import describe_error

AnyStrategy = Strategy[Any]
STRATEGIES_VARIABLE = "FEDBUS_STRATEGIES"
"""Environment variable: a comma-separated list of the modules, or classes as ``module:Class``, that runs may import."""
_SOURCES: dict[str, bytes] = {}
"""The source of each user-defined module as it was imported last, to notice that its file has changed."""
_GIVEN_CLASSES: dict[str, type[AnyStrategy]] = {}
"""The classes that this program has passed to ``register_strategy``, by name. Nothing has to be imported for them."""
_CLIENT_METHODS = {
    "fedprox": "`training.proximal=0.1`",
    "fedper": "`training.personal=NAME`",
    "ditto": "`training.ditto=0.1`",
}
"""Methods that other frameworks list as strategies, with their settings."""
_CLASS_PATH = re.compile(r"([A-Za-z_]\w*(?:\.[A-Za-z_]\w*)*):([A-Za-z_]\w*)", re.ASCII)
_BUILT_IN_PATH = re.compile(r"(?:fedbus\.)?agents\.core\.strategies\.\w+:(\w+)")
"""A built-in strategy as ``module:Class``. Only the class counts, because stored runs name modules that have moved."""


class UnknownStrategyError(FedbusError):
    """No strategy has this name, the module has no such class, or it cannot be imported.

    If Python does not find the module, set `PYTHONPATH` for the command, dispatcher and aggregator. If the run was
    already started, it fails with this reason. A closed round waits until the aggregator restarts with the class.
    """

    code = "strategy_unknown"


class StrategySettingsError(FedbusError):
    """The strategy has no such setting, or rejects its value. The hint lists its settings."""

    code = "strategy_settings"


class StrategyNotAllowedError(FedbusError):
    """A run or recording names a class that fedbus may not import, because importing a module runs it.

    If you trust it, add it to `FEDBUS_STRATEGIES` for the command, dispatcher and aggregator, or pass `fedbus replay
    --strategy module:Class`.
    """

    code = "strategy_not_allowed"


@functools.cache
def built_in() -> Mapping[str, type[AnyStrategy]]:
    """Return the strategies of this package and of the extensions by name: every class with a ``NAME``."""
    modules = [*modules_in("fedbus.agents.core.strategies"), *extension_modules("strategies")]
    return named_classes(Strategy, modules)  # type: ignore[type-abstract]


def class_of(name: str) -> type[AnyStrategy]:
    """Return the class of a strategy, whose constants say what it needs. Raise as ``create_strategy`` does."""
    return built_in().get(name) or _built_in_by_path(name) or _user_class(name)


def _built_in_by_path(name: str) -> type[AnyStrategy] | None:
    path = _BUILT_IN_PATH.fullmatch(name)
    if path is None:
        return None
    return next((strategy for strategy in built_in().values() if strategy.__name__ == path[1]), None)


def create_strategy(name: str, settings: Mapping[str, object]) -> AnyStrategy:
    """Create the strategy ``name``, which is a built-in name or ``module:Class``, with these settings.

    Raises:
        StrategyNotAllowedError: the user-defined class is not listed in ``FEDBUS_STRATEGIES``.
        UnknownStrategyError: no strategy has this name, or the class cannot be imported or is not a valid strategy.
        StrategySettingsError: a setting is unknown or has an invalid value, or the constructor of the class fails.
    """
    strategy_class = class_of(name)
    if not _has_valid_constants(strategy_class):
        raise UnknownStrategyError(
            f"{name} is not a valid strategy", hint="VECTORS is a tuple of different names, CLIPS is True or False"
        )
    hint = f"its settings: {', '.join(strategy_class.model_fields) or 'none'}"
    try:
        return strategy_class(**settings)
    except ValidationError as error:
        raise StrategySettingsError(f"strategy {name}: {describe_error(error, part='setting')}", hint=hint) from None
    except Exception as error:  # the constructor of a user-defined class can raise anything
        raise StrategySettingsError(
            f"strategy {name} cannot be created: {type(error).__name__}: {error}"[:400], hint=hint
        ) from None


def register_strategy(strategy_class: type[AnyStrategy], name: str = "") -> str:
    """Let ``create_strategy`` use a class in this process, and return its name ``module:Class``.

    ``FEDBUS_STRATEGIES`` need not list it, because the program has its code already. If several classes have the same
    name, such as a cell of a notebook that ran twice, the last one counts. ``name`` is what another process calls it.

    Raises:
        UnknownStrategyError: the class is not a valid strategy.
    """
    name = name or f"{strategy_class.__module__}:{strategy_class.__name__}"
    _check_class(name, strategy_class)
    _GIVEN_CLASSES[name] = strategy_class
    return name


def _is_strategy(value: object) -> TypeGuard[type[AnyStrategy]]:
    """Return whether this is a subclass of ``Strategy`` that implements ``new_accumulator`` and ``step``."""
    return (
        inspect.isclass(value)
        and issubclass(value, Strategy)
        and not inspect.isabstract(value)
        and value.new_accumulator is not Strategy.new_accumulator
    )


def _has_valid_constants(strategy_class: type[AnyStrategy]) -> bool:
    names: object = strategy_class.VECTORS
    return (
        isinstance(names, tuple)
        and all(isinstance(name, str) for name in names)
        and len(set(names)) == len(names)
        and isinstance(strategy_class.CLIPS, bool)
    )


def _import_latest(name: str) -> ModuleType:
    """Import a module, or run its file again if it has changed, so that new strategy objects use the edited class.

    Strategy objects that exist keep their class. Modules that this module imports are not reloaded.
    """
    module = importlib.import_module(name)
    spec = module.__spec__
    if spec is None or spec.origin is None or not isinstance(spec.loader, SourceLoader):
        return module
    source = spec.loader.get_data(spec.origin)
    if _SOURCES.setdefault(name, source) == source:
        return module
    sys.modules[name] = changed = module_from_spec(spec)
    try:
        # The loader could return stale bytecode: it compares only the file's size and modification time in seconds.
        exec(spec.loader.source_to_code(source, spec.origin), vars(changed))
    except BaseException:
        sys.modules[name] = module
        raise
    _SOURCES[name] = source
    return changed


def _user_class(name: str) -> type[AnyStrategy]:
    if name in _GIVEN_CLASSES:
        return _GIVEN_CLASSES[name]
    match = _CLASS_PATH.fullmatch(name)
    if match is None:
        hint = f"use {', '.join(built_in())}, or your own class as module:Class"
        if setting := _CLIENT_METHODS.get(name.lower()):
            hint = f"{name} is a method of the clients: use the strategy fedavg with {setting}"
        raise UnknownStrategyError(f"there is no strategy {name!r}", hint=hint)
    if not {name, match[1]} & {entry.strip() for entry in os.environ.get(STRATEGIES_VARIABLE, "").split(",")}:
        # Importing a module runs its code. The author of a run or a recording must not be able to choose that code.
        raise StrategyNotAllowedError(
            f"strategy {name} may not be imported here",
            hint=f"if you trust it, set {STRATEGIES_VARIABLE}={name}, here and for dispatcher and aggregator",
        )
    try:
        module = _import_latest(match[1])
        strategy_class = getattr(module, match[2], None)
    except Exception as error:  # a user-defined module can raise anything
        raise UnknownStrategyError(
            f"strategy {name} cannot be imported: {type(error).__name__}: {error}",
            hint="add its folder to PYTHONPATH, here and for dispatcher and aggregator",
        ) from None
    if strategy_class is None:
        names = [key for key, value in vars(module).items() if _is_strategy(value)]
        strategies = ", ".join(names) or "none"
        raise UnknownStrategyError(f"module {match[1]} has no class {match[2]}", hint=f"its strategies: {strategies}")
    return _check_class(name, strategy_class)


def _check_class(name: str, strategy_class: object) -> type[AnyStrategy]:
    if not _is_strategy(strategy_class):
        raise UnknownStrategyError(
            f"{name} is not a strategy", hint="subclass fedbus.strategies.Strategy with new_accumulator and step"
        )
    # Such a subclass of a built-in strategy would silently aggregate as its parent does.
    if any("gather" in vars(base) and "new_accumulator" not in vars(base) for base in strategy_class.__mro__):
        raise UnknownStrategyError(f"fedbus never calls the method gather of {name}", hint="name it new_accumulator")
    return strategy_class
