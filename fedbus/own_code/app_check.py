"""Refuse a Flower app that fedbus cannot run, before any site or user is asked to train with it.

fedbus runs only the app's ClientApp, and averages the arrays itself. This module searches the syntax trees of the
sources for signs that the app depends on its ServerApp.
"""

from __future__ import annotations

import ast
from collections.abc import Iterator

from fedbus.own_code.child.app_limits import NO_TRAINING, SECURE_AGGREGATION, SECURE_MODS
from fedbus.own_code.child.wrong_result import ONLY_ARRAYS
from fedbus.own_code.server_app import last_name, reached_from, read_server
from fedbus.own_code.source import OwnCodeError, Source

_TREE_LIBRARIES = {"xgboost", "catboost", "lightgbm"}
_HANDLERS = ("train", "evaluate", "query")


def check_app(source: Source) -> None:
    """Raise OwnCodeError if the code is a Flower app that works only with its ServerApp."""
    if not source.app:
        return
    if refusal := _refusal(source):
        message, hint = refusal
        raise OwnCodeError(f"{source.name}: {message}", hint=hint)


def _refusal(source: Source) -> tuple[str, str] | None:
    """Return a message and a hint if the app cannot run."""
    nodes = reached_from(source, source.app)
    # Flower's secure aggregation is a protocol between these mods and the ServerApp.
    if any(last_name(mod) in SECURE_MODS for mod in _mods_in(nodes)):
        return SECURE_AGGREGATION
    handlers = list(_handlers_in(nodes))
    # fedbus trains only through ``@app.train()``. An app without any handlers uses Flower's older ``client_fn``.
    if handlers and not any(map(_is_plain_training, handlers)):
        return NO_TRAINING
    # Boosted trees travel as serialised bytes, which a strategy such as FedXgbBagging joins. They cannot be averaged.
    joins_trees = any(name.startswith("FedXgb") for name in read_server(source, {}).strategies)
    if joins_trees or _sends_trees(nodes):
        return "the app sends its model as bytes", f"{ONLY_ARRAYS}; run this app with Flower"
    return None


def _mods_in(nodes: list[ast.AST]) -> Iterator[ast.expr]:
    """Yield the entries of each argument ``mods=[…]``."""
    for node in nodes:
        match node:
            case ast.keyword(arg="mods", value=ast.List(elts=mods)):
                yield from mods


def _handlers_in(nodes: list[ast.AST]) -> Iterator[ast.Call]:
    """Yield the decorators that register a function with the app, such as ``@app.train()``."""
    for node in nodes:
        for decorator in getattr(node, "decorator_list", ()):
            if isinstance(decorator, ast.Call) and last_name(decorator.func) in _HANDLERS:
                yield decorator


def _sends_trees(nodes: list[ast.AST]) -> bool:
    """Return whether the client uses a library of boosted trees, and makes an array of bytes or none at all."""
    modules = {node.module for node in nodes if isinstance(node, ast.ImportFrom)}
    modules |= {node.name for node in nodes if isinstance(node, ast.alias)}
    names = set(map(last_name, nodes))
    # These two classes send arrays. But with ``np.frombuffer``, the array probably only wraps a serialised model.
    has_arrays = "frombuffer" not in names and names & {"ArrayRecord", "NumPyClient"}
    return bool(modules & _TREE_LIBRARIES) and not has_arrays


def _is_plain_training(decorator: ast.Call) -> bool:
    """Return whether a decorator is ``@app.train()``, and not that of a named action such as ``train("tune")``."""
    actions = [*decorator.args, *(keyword.value for keyword in decorator.keywords if keyword.arg == "action")]
    is_named = any(isinstance(action, ast.Constant) and action.value != "default" for action in actions)
    return last_name(decorator.func) == "train" and not is_named
