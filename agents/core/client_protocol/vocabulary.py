"""Reduce a message of a later version to what this one can read, so that a gateway can upgrade before its sites.

A *vocabulary* is the JSON Schema of all messages that one version exchanges with sites and helpers.

For example, ``{"run": "heart", "problem": "new_kind", "new_field": 3}`` becomes ``{"run": "heart", "problem":
"failed"}``.

Objects that events refer to, such as a ``TaskSpec``, are never reduced. They are named by their digest, and a site that
ignored one of their settings would train another model. Digests and signatures stay valid, because sites and helpers
copy ``config_digest`` from the event, and do not compute it from the settings.
"""

from __future__ import annotations

import contextlib
import functools
import json
import operator
import re
from collections.abc import Callable, Mapping
from typing import Any, get_args

from pydantic import BaseModel
from pydantic.json_schema import models_json_schema

from fedbus.agents.core.client_protocol.messages import ClientMessage, ServerMessage, WholeUpdate
from fedbus.agents.core.schemas.events import SiteEvaluation
from fedbus.agents.core.schemas.protection import HelpedRuns
from fedbus.agents.core.schemas.real_users import SiteRuns
from fedbus.bus.schemas.envelope import TYPE_PREFIX
from fedbus.bus.schemas.payload import payloads

REVISION = 4
"""Sites and helpers state it as ``?revision=``. Increase it when earlier ones must not take part any more."""
STAND_INS = ("failed", "metrics", "strategy_failed", "quorum")
"""Codes that replace an unknown value of an enum. The first one that the enum allows is used.

In order, they stand in for a site's problem or a run's status, the code of a rejection, the failure of a round, and the
reason to close a round. Readers treat each like most other codes of its enum. Dropping the field instead would tell
them that there is no problem."""
Schema = Mapping[str, Any]

_TYPES: dict[str, tuple[type, ...]] = {
    "null": (type(None),),
    "boolean": (bool,),
    "integer": (int,),
    "number": (int, float),
    "string": (str,),
    "array": (list,),
    "object": (dict,),
}
_LIMITS: dict[str, Callable[[Any, Any], bool]] = {
    "const": operator.eq,
    "enum": lambda value, allowed: value in allowed,
    "pattern": lambda text, pattern: re.search(pattern, text) is not None,
    "minimum": operator.ge,
    "maximum": operator.le,
    "exclusiveMinimum": operator.gt,
    "exclusiveMaximum": operator.lt,
    **dict.fromkeys(("minLength", "minItems"), lambda value, least: len(value) >= least),
    **dict.fromkeys(("maxLength", "maxItems", "maxProperties"), lambda value, most: len(value) <= most),
}
"""The keywords of JSON Schema that restrict a value. Each function takes the value and the keyword's argument."""


class _Unreadable(Exception):
    """No part of a value fits its schema."""


class Vocabulary:
    """The messages that one version can read. Each method returns None for a message that must be left out.

    Args:
        document: has the schema of each message by its name in ``messages``, and their parts in ``$defs``.
    """

    def __init__(self, document: Schema) -> None:
        self.document = document

    def reduce(self, name: str, fields: object) -> Any:
        """Return the readable part of the parsed JSON of the message ``name``."""
        if name not in self.document["messages"]:
            return None
        try:
            return self._reduce(fields, self.document["messages"][name])
        except _Unreadable:
            return None

    def reduce_json(self, name: str, text: str | bytes) -> str | None:
        """Return the readable part of the message ``name``. Raise ValueError if it is not JSON."""
        reduced = self.reduce(name, json.loads(text))
        return None if reduced is None else _as_json(reduced)

    def reduce_event(self, body: bytes) -> str | None:
        """Return the readable part of an event in its envelope. Raise ValueError if it is not JSON."""
        event = json.loads(body)
        if not isinstance(event, dict):
            return None
        name = str(event.get("type")).removeprefix(TYPE_PREFIX)
        data = self.reduce(name, event.get("data"))
        return None if data is None else _as_json(event | {"data": data})

    def reduce_frame(self, frame: str) -> str | None:
        """Return the readable messages of a WebSocket's text frame. Raise ValueError if it is not JSON."""
        parsed = json.loads(frame)
        messages = parsed if isinstance(parsed, list) else [parsed]
        reduced = [self.reduce(str(message.get("type")), message) for message in messages if isinstance(message, dict)]
        readable = [message for message in reduced if message is not None]
        if not readable:
            return None
        return _as_json(readable if isinstance(parsed, list) else readable[0])

    def _reduce(self, value: Any, schema: Schema) -> Any:
        """Return the part of a value that fits the schema. Raise ``_Unreadable`` if there is none."""
        if "$ref" in schema:
            name = schema["$ref"].rpartition("/")[2]
            return self._reduce(value, self.document["$defs"][name])
        if "anyOf" in schema:
            return self._reduce_union(value, schema["anyOf"])
        if "type" in schema and type(value) not in _TYPES[schema["type"]]:
            raise _Unreadable
        if "enum" in schema and value not in schema["enum"]:
            value = next((code for code in STAND_INS if code in schema["enum"]), value)
        if isinstance(value, dict):
            value = self._reduce_object(value, schema)
        if not all(_LIMITS[keyword](value, limit) for keyword, limit in schema.items() if keyword in _LIMITS):
            raise _Unreadable
        if isinstance(value, list) and "prefixItems" in schema:
            return [self._reduce(item, part) for item, part in zip(value, schema["prefixItems"], strict=True)]
        if isinstance(value, list):
            return [self._reduce(item, schema.get("items", {})) for item in value]
        return value

    def _reduce_union(self, value: Any, choices: list[Schema]) -> Any:
        """Reduce a value to the choice of a union that keeps most of it. Raise ``_Unreadable`` if none fits."""
        results = []
        for choice in choices:
            with contextlib.suppress(_Unreadable):
                reduced = self._reduce(value, choice)
                if reduced == value:
                    return reduced
                results.append(reduced)
        if not results:
            raise _Unreadable
        # The first choice that fits may lose data. For example, a ``RefWithin`` fits ``Ref`` without its offset.
        return max(results, key=lambda result: len(_as_json(result)))

    def _reduce_object(self, fields: dict[str, Any], schema: Schema) -> dict[str, Any]:
        """Drop the unreadable fields of an object. Raise ``_Unreadable`` if a required field is missing then."""
        kept = {}
        for name, value in fields.items():
            with contextlib.suppress(_Unreadable):
                kept[name] = self._reduce(value, _schema_of_field(schema, name))
        if any(name not in kept for name in schema.get("required", ())):
            raise _Unreadable
        return kept


def _schema_of_field(schema: Schema, name: str) -> Schema:
    """Return the schema of an object's field. Raise ``_Unreadable`` if the object cannot have this field."""
    field: Schema | None = schema.get("properties", {}).get(name)
    for pattern, matching in schema.get("patternProperties", {}).items():
        if re.search(pattern, name):
            field = matching
    if field is not None:
        return field
    # pydantic rejects the keys of a dictionary that do not match its pattern, although its schema does not say so.
    other = schema.get("additionalProperties", "patternProperties" not in schema)
    if other is False:
        raise _Unreadable
    return {} if other is True else dict(other)


def _as_json(value: object) -> str:
    return json.dumps(value, ensure_ascii=False, separators=(",", ":"))


def name_of(model: type[BaseModel]) -> str:
    """Return the name of a message in vocabularies: its type, or else the name of its class."""
    if "type" in model.model_fields:
        return str(model.model_fields["type"].default)
    return str(getattr(model, "TYPE", model.__name__))


@functools.cache
def own_vocabulary() -> Vocabulary:
    """Return the vocabulary of this version."""
    # Both types have the form ``Annotated[A | B | ..., discriminator]``, so the models are two levels down.
    frames = [model for union in (ClientMessage, ServerMessage) for model in get_args(get_args(union)[0])]
    models = [*payloads(), *frames, WholeUpdate, SiteEvaluation, SiteRuns, HelpedRuns]
    references, document = models_json_schema([(model, "validation") for model in models])
    return Vocabulary(document | {"messages": {name_of(model): references[model, "validation"] for model in models}})
