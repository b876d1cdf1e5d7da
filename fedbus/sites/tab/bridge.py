"""Connect ``calls`` to Pyodide. ``browser_client/src/site/python/interpreter.ts`` is the other end."""

from __future__ import annotations

import json
import traceback
from collections.abc import Iterable
from typing import Protocol

from fedbus.bus.errors import FedbusError
from fedbus.sites.tab.calls import call
from fedbus.sites.tab.simd_matrices import use_kernels

__all__ = ["answer", "use_kernels"]


class ArrayBuffer(Protocol):
    """Pyodide's view of a buffer of JavaScript."""

    byteLength: int

    def assign_to(self, target: bytearray, /) -> None:
        """Copy the content."""


def answer(method: str, arguments_json: str, buffers: Iterable[ArrayBuffer]) -> tuple[object, ...]:
    """Return whether the method has raised, the JSON of its result or its exception, and the result's buffers."""
    try:
        result_json, results = call(method, arguments_json, [_copied(buffer) for buffer in buffers])
    except Exception as error:
        return True, json.dumps(_described(error))
    return False, result_json, *results


def _copied(buffer: ArrayBuffer) -> bytearray:
    copy = bytearray(buffer.byteLength)
    buffer.assign_to(copy)
    return copy


def _described(error: Exception) -> dict[str, str]:
    kind = type(error).__name__
    if isinstance(error, FedbusError):
        message, hint = error.message, error.hint
    elif isinstance(error, MemoryError):
        message, hint = "the browser has too little memory for these photos", "close other tabs, or choose fewer photos"
    else:
        message, hint = str(error) or kind, ""
    return {"kind": kind, "message": message, "hint": hint, "traceback": "".join(traceback.format_exception(error))}
