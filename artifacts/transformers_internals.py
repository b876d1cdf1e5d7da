"""Reach the private parts of transformers, without importing it: builds of other models would wait for that."""

from __future__ import annotations

from typing import Any


def use_plain_attention(config: Any) -> None:
    """Make the model of this config compute its attention without a fused operator."""
    config._attn_implementation = "eager"


def revision_of(config: object) -> str | None:
    """Return the hub's commit from which a model's config was loaded, or None for a local one."""
    return getattr(config, "_commit_hash", None)
