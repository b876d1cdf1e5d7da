"""Read from the sources of a Flower app what its ServerApp would do, without running it.

fedbus takes the place of the ServerApp, so a run takes its rounds, strategy and configs as defaults.
This module follows constants, variables with one assignment, and the app's run config. Any other value counts as
computed, so a notice then names the setting without its value.
"""

from __future__ import annotations

import ast
import contextlib
import re
from collections import defaultdict
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any

from fedbus.own_code.source import Source, imports_in

COMPUTED: Any = type("Computed", (), {})()
"""Stands for a value that only running the app would show."""
COUNTERPARTS = {
    "FedAvg": "fedavg",
    "FedProx": "fedavg",
    "FedAvgM": "fedavgm",
    "FedAdam": "fedadam",
    "FedAdagrad": "fedadagrad",
    "FedYogi": "fedyogi",
    "FedMedian": "median",
    "FedTrimmedAvg": "trimmed-mean",
    "Krum": "krum",
    "MultiKrum": "multi-krum",
    "Bulyan": "bulyan",
}
"""The strategy of fedbus for each of Flower. With FedProx, only the client differs from FedAvg."""
ROUND_KEY = "server-round"
_CASTS = {"int": int, "float": float, "str": str, "bool": bool}
_CONFIGS = {
    "train_config": "train",
    "on_fit_config_fn": "train",
    "evaluate_config": "evaluate",
    "on_evaluate_config_fn": "evaluate",
}
"""For each of Flower's arguments that supplies a config, the function of the ClientApp that receives it."""
_ROUNDS_KEY = re.compile(r"(.*\.)?num[-_](server[-_])?rounds")
"""The usual keys for the number of rounds in a run config, such as ``num-server-rounds``."""
_MAX_STEPS = 20
"""Greatest depth to which an expression is followed. This ends a cycle of assignments."""


@dataclass
class ServerSettings:
    """What a ServerApp would do. Each value can be ``COMPUTED``.

    Attributes:
        run_config: the app's config, with the params that override it.
        rounds: the number of rounds, or None if the sources do not name it.
        strategies: the names of the strategies and their wrappers. Those in ``own_strategies`` are the app's classes.
        arguments: the named arguments of these strategies, and of their ``start``.
        configs: the config that ``train`` and ``evaluate`` get. It is ``COMPUTED`` if even its keys are unknown.
    """

    run_config: Mapping[str, Any]
    rounds: Any = None
    strategies: list[str] = field(default_factory=list)
    own_strategies: set[str] = field(default_factory=set)
    arguments: dict[str, Any] = field(default_factory=dict)
    configs: dict[str, Any] = field(default_factory=dict)

    @property
    def counterpart(self) -> str | None:
        """The closest strategy of fedbus, if the app has exactly one."""
        found = {COUNTERPARTS.get(name) for name in self.strategies} - {None}
        return found.pop() if len(found) == 1 else None

    def constants(self) -> dict[str, Any]:
        """Return the values of the configs that params can stand for.

        A param reaches both functions and the run config, so its key must not have another value in any of them.
        """
        configs = [config for config in self.configs.values() if config is not COMPUTED]
        sent = {key: value for config in configs for key, value in config.items() if key != ROUND_KEY}
        everywhere = [*configs, self.run_config]

        def is_constant(key: str, value: Any) -> bool:
            return is_plain(value) and all(config.get(key, value) == value for config in everywhere)

        return {key: value for key, value in sent.items() if isinstance(key, str) and is_constant(key, value)}


def is_plain(value: Any) -> bool:
    """Return whether a param can have this value."""
    return isinstance(value, bool | int | float | str)


def modules_of(source: Source) -> dict[str, ast.Module]:
    """Return the syntax trees of an app by path, without those that need a newer Python."""
    trees = {}
    for path, content in source.files.items():
        with contextlib.suppress(SyntaxError, ValueError):
            if path.endswith(".py"):
                trees[path] = ast.parse(content)
    return trees


def reached_from(source: Source, entry: str) -> list[ast.AST]:
    """Return all nodes of the module of ``module:attribute``, and of the app's modules that it imports."""
    trees = modules_of(source)
    names = {path.removesuffix(".py").removesuffix("/__init__").replace("/", "."): path for path in trees}
    reached = [entry.partition(":")[0]]
    nodes: list[ast.AST] = []
    # The list grows during the loop.
    for name in reached:
        if path := names.get(name):
            nodes += ast.walk(trees[path])
            package = path.rpartition("/")[0].replace("/", ".")
            reached += sorted(imports_in(source.files[path], package) - set(reached))
    return nodes


def last_name(node: ast.AST) -> str:
    """Return ``FedAvg`` for both ``FedAvg`` and ``flwr.server.strategy.FedAvg``, or else an empty text."""
    if isinstance(node, ast.Attribute):
        return node.attr
    return node.id if isinstance(node, ast.Name) else ""


def read_server(source: Source, params: Mapping[str, Any]) -> ServerSettings:
    """Return what the app's ServerApp would do if ``params`` overrode its run config."""
    nodes = reached_from(source, source.server_app)
    values = _Values(nodes, {**source.config, **params})
    flower_names, own_names = _strategy_names(nodes)
    server = ServerSettings(values.config)
    # Three kinds of calls have settings: a strategy's constructor, ``strategy.start(…)``, and ``ServerConfig(…)`` in
    # Flower's older API. Positional arguments of the last two get their names from Flower's signatures.
    for call in (node for node in nodes if isinstance(node, ast.Call)):
        name = last_name(call.func)
        from_strategies = name in flower_names or name in own_names or ".strategy." in ast.unparse(call.func)
        # The capital letter tells a class from a function of the same module.
        is_strategy = from_strategies and name[:1].isupper()
        named = {keyword.arg: keyword.value for keyword in call.keywords if keyword.arg}
        if is_strategy:
            server.strategies.append(flower_names.get(name, name))
            if name in own_names:
                server.own_strategies.add(name)
        elif name == "start" and (call.args or named):
            named = dict(zip(("grid", "initial_arrays", "num_rounds"), call.args, strict=False)) | named
        elif name == "ServerConfig":
            named = dict(zip(("num_rounds",), call.args, strict=False)) | named
        else:
            continue
        for argument, node in named.items():
            _note_argument(server, argument, values.of(node))
    if server.rounds is None or server.rounds is COMPUTED:
        configured = [value for key, value in values.config.items() if _ROUNDS_KEY.fullmatch(key)]
        if configured:
            server.rounds = configured[0]
    if "proximal_mu" in server.arguments and server.configs.get("train") is not COMPUTED:
        # FedProx adds its argument to the config, under a key that depends on the API.
        key = "proximal-mu" if any(b"proximal-mu" in text for text in source.files.values()) else "proximal_mu"
        server.configs["train"] = {key: server.arguments.pop("proximal_mu"), **server.configs.get("train", {})}
    return server


def _note_argument(server: ServerSettings, name: str, value: Any) -> None:
    if value is None:
        return
    if name == "num_rounds":
        server.rounds = value
    elif name in _CONFIGS:
        server.configs[_CONFIGS[name]] = value if isinstance(value, dict) else COMPUTED
    else:
        server.arguments[name] = value


def _strategy_names(nodes: list[ast.AST]) -> tuple[dict[str, str], set[str]]:
    """Return Flower's strategies by the names under which they are imported, and the app's subclasses of them."""
    flower: dict[str, str] = {}
    for node in nodes:
        if isinstance(node, ast.ImportFrom) and re.match(r"flwr\..*strategy", node.module or ""):
            flower |= {alias.asname or alias.name: alias.name for alias in node.names}
    # The same module has the class of a strategy's result.
    flower.pop("Result", None)
    subclasses: set[str] = set()
    classes = [node for node in nodes if isinstance(node, ast.ClassDef)]
    # Each pass finds one more level of subclasses.
    for _ in classes:
        for node in classes:
            if any(
                last_name(base) in {*flower, *subclasses} or ".strategy." in ast.unparse(base) for base in node.bases
            ):
                subclasses.add(node.name)
    return flower, subclasses


class _Values:
    """Finds the values of expressions in the server's modules."""

    def __init__(self, nodes: list[ast.AST], config: Mapping[str, Any]) -> None:
        self.config = config
        self._functions = {node.name: node for node in nodes if isinstance(node, ast.FunctionDef)}
        self._assigned = defaultdict[str, list[ast.expr | None]](list)
        """All that is assigned to each name, in any scope. None stands for an unknown value, as after ``+=``."""
        for node in nodes:
            for target, value in _assignments(node):
                if isinstance(target, ast.Name):
                    self._assigned[target.id].append(value)

    def of(self, node: ast.AST | None, steps: int = _MAX_STEPS) -> Any:
        """Return the value of an expression, or ``COMPUTED``. ``steps`` is the remaining depth of the recursion."""
        if not steps:
            return COMPUTED
        steps -= 1
        match node:
            case ast.Constant():
                return node.value
            # A function is passed as a callback, as in ``on_fit_config_fn=fit_config``. It stands for its result.
            case ast.Name() if node.id in self._functions:
                return _config_of(self._functions[node.id])
            # A variable is known only if the app assigns to its name exactly once.
            case ast.Name() if len(self._assigned[node.id]) == 1:
                return self.of(self._assigned[node.id][0], steps)
            case ast.Attribute(attr="run_config"):
                return dict(self.config)
            case ast.Dict() if all(isinstance(key, ast.Constant) for key in node.keys):
                pairs = zip(node.keys, node.values, strict=True)
                return {self.of(key): self.of(value, steps) for key, value in pairs}
            # This is a look-up such as ``context.run_config["lr"]``.
            case ast.Subscript(slice=ast.Constant(value=key)):
                table = self.of(node.value, steps)
                if isinstance(table, dict):
                    return table.get(key, COMPUTED)
            # A callback such as ``lambda round: {"lr": 0.1}`` also stands for its result.
            case ast.Lambda():
                return self.of(node.body, steps)
            case ast.Call():
                return self._result(node, steps)
        return COMPUTED

    def _result(self, call: ast.Call, steps: int) -> Any:
        """Return the value of a call of an app's function, of a cast such as ``int``, or of a dict's ``get``."""
        name = last_name(call.func)
        arguments = [self.of(argument, steps) for argument in call.args]
        if name in self._functions:
            return _config_of(self._functions[name])
        if not arguments or arguments[0] is COMPUTED:
            return COMPUTED
        if name in ("ConfigRecord", "dict"):
            return arguments[0]
        with contextlib.suppress(TypeError, ValueError, OverflowError):
            if name in _CASTS:
                return _CASTS[name](arguments[0])
            if isinstance(call.func, ast.Attribute) and name == "get":
                table = self.of(call.func.value, steps)
                return table.get(*arguments) if isinstance(table, dict) else COMPUTED
        return COMPUTED


def _assignments(node: ast.AST) -> Iterator[tuple[ast.expr, ast.expr | None]]:
    """Yield each target of a statement with its expression, which is None if the statement changes a variable."""
    if isinstance(node, ast.Assign):
        yield from ((target, node.value) for target in node.targets)
    elif isinstance(node, ast.AnnAssign):
        yield node.target, node.value
    elif isinstance(node, ast.AugAssign):
        yield node.target, None
    elif isinstance(node, ast.Subscript) and isinstance(node.ctx, ast.Store):
        yield node.value, None


def _config_of(function: ast.FunctionDef) -> Any:
    """Guess the config that a function returns: the constant keys of all dicts in it, or ``COMPUTED`` without any.

    Each value is ``COMPUTED``, because it can depend on the round.
    """
    keys: list[ast.expr | None] = []
    for node in ast.walk(function):
        if isinstance(node, ast.Dict):
            keys += node.keys
        elif isinstance(node, ast.Subscript) and isinstance(node.ctx, ast.Store):
            keys.append(node.slice)
    names = [key.value for key in keys if isinstance(key, ast.Constant)]
    return dict.fromkeys(names, COMPUTED) if names else COMPUTED
