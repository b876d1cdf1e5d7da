"""Describe the public Python API of whichever fedbus is importable, and compare two such descriptions.

As a program, this file prints the description as JSON. A release runs it once, so it imports nothing of the tests.
"""

from __future__ import annotations

import importlib
import inspect
import json
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from inspect import Parameter
from typing import Any, NamedTuple

_POSITIONAL = (Parameter.POSITIONAL_ONLY, Parameter.POSITIONAL_OR_KEYWORD)
_NAMED = (Parameter.POSITIONAL_OR_KEYWORD, Parameter.KEYWORD_ONLY)
_PROTOCOLS = ("__call__", "__iter__", "__len__", "__getitem__", "__enter__", "__aenter__", "__aiter__")
"""Special methods that programs use without naming them."""


class Call(NamedTuple):
    """The arguments that a function or class takes.

    Attributes:
        positions: the names of the parameters that can be passed by position. A positional-only one has "".
        keywords: the names of those that can be passed by name.
        needed_positions: how many of the first positions have no default.
        needed_keywords: the keywords without a default.
    """

    positions: Sequence[str]
    keywords: Sequence[str]
    needed_positions: int
    needed_keywords: Sequence[str]
    takes_any_positions: bool
    takes_any_keywords: bool
    is_async: bool


Api = Mapping[str, Call | None]
"""Each public name with its full path. A name that cannot be called has None."""


def call_of(function: Any) -> Call | None:
    """Return what a call takes, or None if there is no signature."""
    with suppress(TypeError, ValueError):
        return _call_with(function, inspect.signature(function).parameters.values())
    return None


def _call_with(function: Any, parameters: Collection[Parameter]) -> Call:
    by_position = [one for one in parameters if one.kind in _POSITIONAL]
    by_name = [one for one in parameters if one.kind in _NAMED]
    return Call(
        positions=[one.name if one in by_name else "" for one in by_position],
        keywords=[one.name for one in by_name],
        needed_positions=sum(one.default is Parameter.empty for one in by_position),
        needed_keywords=[one.name for one in by_name if one.default is Parameter.empty],
        takes_any_positions=any(one.kind == Parameter.VAR_POSITIONAL for one in parameters),
        takes_any_keywords=any(one.kind == Parameter.VAR_KEYWORD for one in parameters),
        is_async=inspect.iscoroutinefunction(function),
    )


def call_faults(old: Call, new: Call) -> Iterator[str]:
    """Yield each way in which a call that was valid for ``old`` fails with ``new``, or means something else."""
    for index, name in enumerate(old.positions):
        if index >= len(new.positions):
            if not new.takes_any_positions:
                yield f"takes no argument {index + 1}"
        elif name and new.positions[index] != name:
            yield f"has not {name} as its argument {index + 1}"
    if not new.takes_any_keywords:
        yield from (f"takes no keyword {name}" for name in old.keywords if name not in new.keywords)
    given = {*old.needed_keywords, *new.positions[: old.needed_positions]}
    yield from (f"needs {name}" for name in new.needed_keywords if name not in given)
    unnamed = new.positions[old.needed_positions : new.needed_positions].count("")
    if unnamed:
        yield f"needs {unnamed} more by position"
    if old.takes_any_positions and not new.takes_any_positions:
        yield "takes no further positions"
    if old.takes_any_keywords and not new.takes_any_keywords:
        yield "takes no further keywords"
    if old.is_async != new.is_async:
        yield "must be awaited" if new.is_async else "cannot be awaited"


def api_faults(old: Api, new: Api) -> Iterator[str]:
    """Yield a line for each name or call of ``old`` that does not work with ``new``."""
    for name, old_call in old.items():
        if name not in new:
            owner = name.rpartition(".")[0]
            if owner in new or owner not in old:
                yield f"{name} is gone"
        elif old_call is not None:
            new_call = new[name]
            faults = ["cannot be called"] if new_call is None else call_faults(old_call, new_call)
            yield from (f"{name} {fault}" for fault in faults)


def described(path: str, value: Any) -> Iterator[tuple[str, Call | None]]:
    """Yield a public name, and for a module or a class also its public members."""
    yield path, call_of(value)
    if inspect.ismodule(value):
        for name in _exported(value):
            yield from described(f"{path}.{name}", getattr(value, name))
    elif inspect.isclass(value):
        for name in _members(value):
            member = getattr(value, name, None)
            yield f"{path}.{name}", call_of(member) if inspect.isroutine(member) else None


def _exported(module: Any) -> list[str]:
    """Return the names of ``__all__``, or else the public ones that the module defines itself."""
    if hasattr(module, "__all__"):
        return list(module.__all__)
    defined = (name for name, value in vars(module).items() if getattr(value, "__module__", "") == module.__name__)
    return [name for name in defined if not name.startswith("_")]


def _members(owner: type) -> list[str]:
    """Return the public methods, properties and fields of a class, without those that it inherits from libraries."""
    bases = [base for base in owner.__mro__ if base.__module__.startswith("fedbus.")]
    names = {name for base in bases for name in (*vars(base), *inspect.get_annotations(base))}
    return sorted(name for name in names if not name.startswith(("_", "model_config")) or name in _PROTOCOLS)


def public_api() -> Api:
    """Return all that ``fedbus.__all__`` leads to."""
    return dict(described("fedbus", importlib.import_module("fedbus")))


def parsed(text: str) -> Api:
    """Return the API that this program has printed."""
    return {name: call and Call(*call) for name, call in json.loads(text).items()}


if __name__ == "__main__":
    print(json.dumps(public_api()))
