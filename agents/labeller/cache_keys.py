"""Decide which cached raw labels of an API are valid for a labelling.

A raw label belongs to what the operator asked for: server, model, classes, descriptions, detail and request parameters.
The prompt's wording is not part of the key, so that it can improve without anybody paying again.
"""

from __future__ import annotations

import hashlib
import json
import re
from contextlib import AbstractContextManager
from urllib.parse import urlsplit

from fedbus.agents.labeller.cache import RawLabelCache, open_cache
from fedbus.agents.labeller.costs import read_models
from fedbus.agents.labeller.prompt import Prompt
from fedbus.agents.labeller.settings import LabellerSettings, is_openai

_DEFAULT_PORTS = {"http": 80, "https": 443}
_THIS_MACHINE = ("localhost", "127.0.0.1", "::1")
_SOLD_MODELS = re.compile(r"(?:^|[/:.])(?:(?:chat)?gpt-\d|o\d\b|claude-|gemini-)", re.IGNORECASE)
"""Models without public weights. A local server with such a model is a proxy for a paid API."""
# Released versions hashed their prompt into the key. These are its parts, which must never change.
_FIRST_UNKNOWN = "I don't know"
_FIRST_INSTRUCTIONS = (
    "You label images for training a classifier. For each image choose the one class that names what it shows, and "
    "write the class exactly as given. If no class fits, or you cannot tell, write: I don't know\n"
    "Classes, one a line:\n"
)
_FIRST_MAX_ENUM = 200


def open_raw_labels(prompt: Prompt, model: str, settings: LabellerSettings) -> AbstractContextManager[RawLabelCache]:
    """Open the cache of this model's raw labels for the prompt's question. Raise as ``open_cache``."""
    suffix = _request_suffix(settings)
    question = [prompt.names, sorted(prompt.described.items())]
    key = f"classes-{prompt.detail}-{_digest(question)}{suffix}"
    inherited = [key]
    # The first prompt had no descriptions.
    if not prompt.described and _trusts_earlier_labels(model, settings):
        inherited.append(_first_key(prompt) + suffix)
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


def _trusts_earlier_labels(model: str, settings: LabellerSettings) -> bool:
    """Return whether to use the raw labels of released versions, which sent several images to any server.

    A self-hosted server may have dropped some images, and the cache does not show which. Asking it again is free. Paid
    APIs refuse what does not fit, so any sign of payment keeps the raw labels.
    """
    is_hosted = urlsplit(settings.openai_base_url or "").scheme == "https"
    has_price = bool(read_models(settings.prices).facts(model).input)
    is_sold = _SOLD_MODELS.search(model) is not None
    return settings.server_sees_all or is_hosted or has_price or is_sold


def _first_key(prompt: Prompt) -> str:
    """Return the key under which released versions cached their raw labels."""
    raw_label: dict[str, object] = {"type": "string"}
    if len(prompt.names) <= _FIRST_MAX_ENUM:
        raw_label["enum"] = list(dict.fromkeys((*prompt.names, _FIRST_UNKNOWN)))
    schema = {
        "type": "object",
        "properties": {"image_1": {"$ref": "#/$defs/class"}},
        "required": ["image_1"],
        "additionalProperties": False,
        "$defs": {"class": raw_label},
    }
    system = _FIRST_INSTRUCTIONS + "\n".join(prompt.names)
    return f"1-{prompt.detail}-{_digest([system, schema, prompt.detail])}"


def _request_suffix(settings: LabellerSettings) -> str:
    if not settings.request:
        return ""
    parameters = json.dumps(settings.request, sort_keys=True)
    return f"-{hashlib.sha256(parameters.encode()).hexdigest()[:8]}"


def _digest(content: object) -> str:
    return hashlib.sha256(json.dumps(content).encode()).hexdigest()[:16]
