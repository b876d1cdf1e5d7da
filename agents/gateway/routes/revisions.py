"""Adapt responses to sites and helpers that run an earlier version of fedbus.

Sites and helpers are upgraded separately from the gateway. They state the *revision* of their messages as
``?revision=``. Those of the first revision state none, and reject unknown fields. ``first_vocabulary`` lists the fields
that they know. Later revisions skip unknown fields themselves.
"""

from __future__ import annotations

from pydantic import BaseModel
from starlette.datastructures import QueryParams
from starlette.types import Scope

from fedbus.agents.core.client_protocol.vocabulary import FIRST_REVISION, first_vocabulary, name_of


def has_first_revision(scope: Scope) -> bool:
    """Return whether a request comes from a site or helper of the first revision."""
    revision = QueryParams(scope.get("query_string", b"")).get("revision")
    return revision in (None, str(FIRST_REVISION))


def readable_json(message: BaseModel, scope: Scope) -> str:
    """Return the JSON of a response, as far as the site or helper that sent the request can read it."""
    text = message.model_dump_json()
    if not has_first_revision(scope):
        return text
    # A message that cannot be reduced to the known fields is sent as it is.
    return first_vocabulary().reduce_json(name_of(type(message)), text) or text
