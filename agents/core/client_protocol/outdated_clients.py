"""Recognise clients of earlier fedbus versions that cannot do today's tasks, by their first message (``hello``).

All versions send the same protocol version. So the gateway goes by the name of the client's training engine, and by the
fields that its ``hello`` lacks. A *page* is a client in a browser.
"""

from __future__ import annotations

import re

from fedbus.agents.core.client_protocol.messages import Hello

_BROWSER_ENGINE = re.compile(r"onnxruntime-web \S* ?wasm, [0-9]+ threads?")
_NATIVE_ENGINES = frozenset({"onnxruntime-training native", "synthetic native"})
"""These two match the engine names of the clients that ``why_outdated`` looks for."""
_ANY_NATIVE = _NATIVE_ENGINES | {"onnxruntime native", "onnxruntime native, converted"}
"""The engine names by which ``why_unable`` tells fedbus's own native clients from third-party ones."""
_ANY_PAGE = "onnxruntime-web"
"""The start of the engine names of fedbus's own pages."""


def why_outdated(hello: Hello) -> str | None:
    """Return the reason and the remedy if a client is too old for every task, or else None.

    Such clients of earlier fedbus versions send the current protocol version, but fail every task, because they need
    the field ``optimizer``, which current task specs omit. They never send ``speed``, which current clients always do,
    and they name one of a few engines. A third-party client may omit ``speed`` as well, but names its own engine.
    """
    if "speed" in hello.model_fields_set:
        return None
    if _BROWSER_ENGINE.fullmatch(hello.engine):
        return "this page is older than its gateway and cannot do the tasks: reload the page"
    if hello.engine in _NATIVE_ENGINES:
        return "this client is older than its gateway and cannot do the tasks: install the gateway's version of fedbus"
    return None


def why_unable(hello: Hello) -> str | None:
    """Return the reason and the remedy if a client is too old for runs with methods or stragglers, or else None.

    A client that applies methods sets ``hello.methods``. Pages of earlier versions would silently train without them,
    and native clients of earlier versions fail every such task.
    """
    if hello.methods:
        return None
    if hello.engine.startswith(_ANY_PAGE):
        return "this page is older than its gateway and does not know a run's training method: reload the page"
    if hello.engine in _ANY_NATIVE:
        return (
            "this client is older than its gateway and does not know a run's training method: install the gateway's "
            "version of fedbus"
        )
    return None


def lacks_fastest_corrections(hello: Hello) -> bool:
    """Return whether this is a client of fedbus that cannot read a task spec with ``corrections=fastest``.

    The releases without this value are those without class sums. A third-party client need not have these.
    """
    is_own = hello.engine in _ANY_NATIVE or hello.engine.startswith(_ANY_PAGE)
    return is_own and not hello.class_sums
