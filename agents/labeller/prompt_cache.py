"""Ask OpenAI to cache the start of a prompt, which lists the classes, and not the images after it.

Since GPT-5.6, a cached prompt matches only at a *breakpoint*, and writing it costs more than other input. By default,
the only breakpoint follows the last image, so that each request is written and none is ever read.
See developers.openai.com/api/docs/guides/prompt-caching. This follows that guide, and was not checked against a bill.

OpenAI caches only 1,024 tokens or more, and promises no hits. If a server rejects the cache's fields, later requests
leave them out.
"""

from __future__ import annotations

from typing import Any

BREAKPOINT = "prompt_cache_breakpoint"
CACHE_OPTIONS = "prompt_cache_options"
CACHE_KEY = "prompt_cache_key"
_EXPLICIT = {"mode": "explicit"}


def cache_parameters(key: str) -> dict[str, Any]:
    """Return the parameters that turn the default breakpoint off. OpenAI matches reliably only among equal keys."""
    return {CACHE_OPTIONS: _EXPLICIT, CACHE_KEY: key}


def with_breakpoint(text: str) -> list[dict[str, Any]]:
    """Return the content of a message with this text, and a breakpoint at its end."""
    return [{"type": "text", "text": text, BREAKPOINT: _EXPLICIT}]
