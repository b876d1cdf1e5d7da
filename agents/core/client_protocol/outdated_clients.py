"""Recognise clients of earlier fedbus versions, which cannot read the current task spec.

They send the same protocol version as current clients, but fail every task, because they need the field ``optimizer``,
which current task specs omit. They never send ``speed``, which current clients always do, and they name one of a few
engines. A third-party client may omit ``speed`` as well, but names its own engine."""

from __future__ import annotations

import re

from fedbus.agents.core.client_protocol.messages import Hello
from fedbus.agents.core.rounds.settings import uses_methods
from fedbus.agents.core.schemas.run_config import RunConfig

_BROWSER = re.compile(r"onnxruntime-web \S* ?wasm, [0-9]+ threads?")
_NATIVE = frozenset({"onnxruntime-training native", "synthetic native"})
_ANY_NATIVE = _NATIVE | {"onnxruntime native", "onnxruntime native, converted"}


def why_outdated(hello: Hello) -> str | None:
    """Return what the user of an outdated client has to do; None for all other clients."""
    if "speed" in hello.model_fields_set:
        return None
    if _BROWSER.fullmatch(hello.engine):
        return "this page is older than its gateway and cannot do the tasks: reload the page"
    if hello.engine in _NATIVE:
        return "this client is older than its gateway and cannot do the tasks: install the gateway's version of fedbus"
    return None


def needs_new_clients(config: RunConfig) -> bool:
    """Return whether clients of earlier versions cannot do the tasks of a run with these settings."""
    return uses_methods(config) or config.training.stragglers is not None


def why_unable(hello: Hello) -> str | None:
    """Return what the user of a client has to do that is too old for ``needs_new_clients``; None for all others.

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
