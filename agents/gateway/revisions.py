"""Adapt responses to sites and helpers that run an earlier version of fedbus.

They are upgraded separately from the gateway, and state the *revision* of their messages as ``?revision=``. Those of
the first revision state none, and reject unknown fields. ``client_protocol.vocabulary`` removes what they do not know.
"""

from __future__ import annotations

from pydantic import BaseModel
from starlette.datastructures import QueryParams
from starlette.types import Scope

from fedbus.agents.core.client_protocol.vocabulary import FIRST_REVISION, first_vocabulary, name_of


def has_first_revision(scope: Scope) -> bool:
    """Return whether the site or helper that sent a request rejects all that later versions have added."""
    revision = QueryParams(scope.get("query_string", b"")).get("revision")
    return revision in (None, str(FIRST_REVISION))


def readable_json(message: BaseModel, scope: Scope) -> str:
    """Return the JSON of a response, as far as the site or helper that sent the request can read it."""
    text = message.model_dump_json()
    if not has_first_revision(scope):
        return text
    return first_vocabulary().reduce_json(name_of(type(message)), text) or text
