"""Decide which cached raw labels of an API are valid for a labelling.

A raw label belongs to what the operator asked for: server, model, classes, descriptions, detail and request parameters.
The prompt's wording is not part of the key, so that it can improve without anybody paying again.
"""

from __future__ import annotations

import hashlib
import json
from contextlib import AbstractContextManager
from urllib.parse import urlsplit

from fedbus.agents.labeller.cache import RawLabelCache, open_cache
from fedbus.agents.labeller.cache_migration import first_key
from fedbus.agents.labeller.prompt import Prompt
from fedbus.agents.labeller.settings import LabellerSettings, is_openai

_DEFAULT_PORTS = {"http": 80, "https": 443}
_THIS_MACHINE = ("localhost", "127.0.0.1", "::1")


def open_raw_labels(prompt: Prompt, model: str, settings: LabellerSettings) -> AbstractContextManager[RawLabelCache]:
    """Open the cache of this model's raw labels for the prompt's question. Raise as ``open_cache``."""
    suffix = _request_suffix(settings)
    question = [prompt.names, sorted(prompt.described.items())]
    key = f"classes-{prompt.detail}-{_digest(question)}{suffix}"
    inherited = [key]
    if first := first_key(prompt, model, settings):
        inherited.append(first + suffix)
    with_server = f"{key}-at-{_server_key(settings.base_url())}"
    return open_cache(settings.cache, model=model, prompt=with_server, inherited=inherited)


def _server_key(base_url: str | None) -> str:
    """Return a digest of an API's host, port and path.

    Login and query are left out, so that a new password costs no labels. The digest hides a secret in the path.
    """
    if is_openai(base_url):
        return "openai"
    url = urlsplit(base_url or "")
    host = "localhost" if url.hostname in _THIS_MACHINE else url.hostname
    port = None if url.port == _DEFAULT_PORTS[url.scheme] else url.port
    return _digest([host, port, url.path.rstrip("/")])


def prompt_version(prompt: Prompt, settings: LabellerSettings) -> str:
    """Return the version that events name. Unlike a key of the cache, it changes with the wording."""
    return prompt.version + _request_suffix(settings)


def _request_suffix(settings: LabellerSettings) -> str:
    if not settings.request:
        return ""
    parameters = json.dumps(settings.request, sort_keys=True)
    return f"-{hashlib.sha256(parameters.encode()).hexdigest()[:8]}"


def _digest(content: object) -> str:
    return hashlib.sha256(json.dumps(content).encode()).hexdigest()[:16]
