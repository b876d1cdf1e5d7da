"""Write commands that connect to the broker of a running fedbus."""

from __future__ import annotations

import asyncio
import functools
from collections.abc import Callable, Coroutine
from contextlib import AbstractAsyncContextManager
from typing import Any, ParamSpec

from fedbus.agents.runtime.connection import use_running_fedbus
from fedbus.agents.runtime.run_control.run_lookup import CONNECT_S
from fedbus.bus.client import Bus
from fedbus.bus.schemas.payload import OPERATOR

P = ParamSpec("P")


def asynchronous(command: Callable[P, Coroutine[Any, Any, None]]) -> Callable[P, None]:
    """Turn a coroutine function into a command, which typer can call."""

    @functools.wraps(command)
    def run(*arguments: P.args, **options: P.kwargs) -> None:
        asyncio.run(command(*arguments, **options))

    return run


def connected(command: str, *, writes: bool = False, role: str = OPERATOR) -> AbstractAsyncContextManager[Bus]:
    """Connect to the broker that the environment names, or else to that of the fedbus started in this folder.

    Args:
        command: name of the command, for the broker's connection list.
        writes: create missing streams. A command that only reads gets a ``NoStreamsError`` instead.
    """
    return Bus.connect(use_running_fedbus(role=role), name=command, wait_s=CONNECT_S, create_streams=writes)
