"""The entry of Python in a tab. Each call takes and returns JSON and buffers."""

from __future__ import annotations

from collections.abc import Buffer, Sequence


def call(method: str, arguments_json: str, buffers: Sequence[Buffer]) -> tuple[str, list[bytes]]:
    """Run a method."""
    raise NotImplementedError(method)
