"""Recognise clients of earlier fedbus versions that cannot do today's tasks, by their first message (``hello``).

All versions send the same protocol version. So the gateway goes by the engine's name, and by the fields that it lacks.
"""

from __future__ import annotations

import re

from fedbus.agents.core.client_protocol.messages import (
    Hello,
)

_BROWSER_ENGINE = re.compile(r"onnxruntime-web \S* ?wasm, [0-9]+ threads?")
_NATIVE_ENGINES = frozenset({"onnxruntime-training native", "synthetic native"})
_ANY_NATIVE = _NATIVE_ENGINES | {"onnxruntime native", "onnxruntime native, converted"}


def why_outdated(hello: Hello) -> str | None:
    """Return what the user of a client has to do that cannot read the current task spec; None for all other clients.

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
    """Return what the user of a client has to do that is too old for ``runs.needs_new_clients``; None for all others.

    Pages of earlier versions ignore the settings of methods such as FedProx, and would train without them. Native
    clients of earlier versions fail every such task.
    """
    if hello.methods:
        return None
    if hello.engine.startswith("onnxruntime-web"):
        return "this page is older than its gateway and does not know a run's training method: reload the page"
    if hello.engine in _ANY_NATIVE:
        return (
            "this client is older than its gateway and does not know a run's training method: install the gateway's "
            "version of fedbus"
        )
    return None
